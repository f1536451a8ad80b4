// Runs kafkajs for test_libraries.py and test_groups.py of node/e2e/clients.
"use strict";
const readline = require("node:readline");
const { CompressionCodecs, CompressionTypes, ConfigResourceTypes, Kafka, logLevel } = require("kafkajs");

CompressionCodecs[CompressionTypes.Snappy] = require("kafkajs-snappy");
const CODECS = { none: CompressionTypes.None, gzip: CompressionTypes.GZIP, snappy: CompressionTypes.Snappy };
const HEAD = 300;

const kafka = new Kafka({ brokers: process.argv[2].split(","), logLevel: logLevel.WARN, retry: { retries: 50, maxRetryTime: 500 } });
const admin = kafka.admin();
// It reads only as member of a group: here the part below that reads one partition.
const [inner] = Object.getOwnPropertySymbols(kafka).filter((it) => String(it).includes("createCluster"));
const cluster = kafka[inner]({ metadataMaxAge: 1000, allowAutoTopicCreation: false });
const say = (answer) => console.log(JSON.stringify(answer));

const client = {
  about: () => ({ version: require("kafkajs/package.json").version, codecs: Object.keys(CODECS), idempotent: true }),

  async create({ topic, partitions, configs }) {
    const configEntries = Object.entries(configs).map(([name, value]) => ({ name, value }));
    const made = await admin.createTopics({ topics: [{ topic, numPartitions: partitions, replicationFactor: 1, configEntries }] });
    if (!made) throw new Error("the topic exists already");
  },

  async topics() {
    const { topics } = await admin.fetchTopicMetadata();
    return Object.fromEntries(topics.map((it) => [it.name, it.partitions.length]));
  },

  async configs({ topic }) {
    const { resources } = await admin.describeConfigs({ includeSynonyms: false, resources: [{ type: ConfigResourceTypes.TOPIC, name: topic }] });
    return Object.fromEntries(resources[0].configEntries.map((it) => [it.configName, it.configValue]));
  },

  delete: ({ topic }) => admin.deleteTopics({ topics: [topic] }),

  async produce({ topic, codec, records }) {
    const producer = kafka.producer({ idempotent: true, maxInFlightRequests: 1, allowAutoTopicCreation: false });
    await producer.connect();
    for (let at = 0; at < records.length; at += HEAD) {
      const messages = records.slice(at, at + HEAD).map(({ partition, key, value, headers, timestamp }) => ({
        partition, key, value, headers: Object.fromEntries(headers), timestamp: String(timestamp) }));
      await producer.send({ topic, acks: -1, compression: CODECS[codec], messages });
      if (at === 0 && records.length > 10 * HEAD) say({ some: true });
    }
    await producer.disconnect();
  },

  async read({ topic, partition, offset, count }) {
    await cluster.addTargetTopic(topic);
    await cluster.refreshMetadata();
    const [leader] = Object.keys(cluster.findLeaderForPartitions(topic, [partition]));
    const broker = await cluster.findBroker({ nodeId: leader });
    const found = [];
    while (found.length < count) {
      const partitions = [{ partition, fetchOffset: String(offset + found.length), maxBytes: 1 << 20 }];
      const { responses } = await broker.fetch({ isolationLevel: 1, maxWaitTime: 500, topics: [{ topic, partitions }] });
      for (const it of responses[0].partitions[0].messages) {
        // A batch comes whole, from before the offset, too.
        if (Number(it.offset) === offset + found.length && found.length < count) found.push(it);
      }
    }
    return found.map((it) => ({
      partition, offset: Number(it.offset), key: it.key && String(it.key), value: it.value && String(it.value),
      headers: Object.entries(it.headers).map(([name, value]) => [name, String(value)]), timestamp: Number(it.timestamp) }));
  },

  async offset({ topic, partition, at }) {
    const of = (all) => all.find((it) => it.partition === partition);
    const ends = of(await admin.fetchTopicOffsets(topic));
    if (at === "earliest") return Number(ends.low);
    if (at === "latest") return Number(ends.high);
    const found = Number(of(await admin.fetchTopicOffsetsByTimestamp(topic, at)).offset);
    return found < Number(ends.high) ? found : null;
  },
};

async function follow(topic, groupId) {
  const consumer = kafka.consumer({ groupId, sessionTimeout: 6000, heartbeatInterval: 1000, maxWaitTimeInMs: 200 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({
    // What it has read it commits after each batch.
    autoCommitThreshold: 1,
    eachBatch: async ({ batch }) => say({ read: batch.messages.map((it) => [batch.partition, Number(it.value)]) }),
  });
  process.stdin.resume();
  await new Promise((ended) => process.stdin.on("end", ended));
  await consumer.disconnect();
  process.exit(0);
}

async function main() {
  if (process.argv[3] === "follow") return follow(...process.argv.slice(4));
  await admin.connect();
  await cluster.connect();
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const asked = JSON.parse(line);
    try {
      say({ done: (await client[asked.do](asked)) ?? null });
    } catch (error) {
      console.error(error);
      say({ error: `${error.name}: ${error.message}` });
    }
  }
  process.exit(0);
}

main();
