// kafkajs for transactions.py, which defines the requests.
"use strict";
const { randomUUID } = require("node:crypto");
const readline = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { Kafka, logLevel } = require("kafkajs");

const PARTITIONS = 3;
const LINGER_MS = 500;

const retry = { retries: 50, maxRetryTime: 500 };
const kafka = new Kafka({
  brokers: process.argv[2].split(","),
  retry,
  logLevel: logLevel.WARN,
  // The default logger writes to standard output, which carries the responses.
  logCreator: () => (entry) => console.error(JSON.stringify(entry.log)),
});
let producer, transaction;

// Subscribes to a topic, and returns the consumer once `messages` has at least `count` records.
async function consume(options, topic, count, messages) {
  const consumer = kafka.consumer({ ...options, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await consumer.run({ autoCommit: false, eachMessage: async ({ message }) => void messages.push(message) });
  while (messages.length < count) await sleep(20);
  return consumer;
}

const requests = {
  version: () => [require("kafkajs/package.json").version],

  async connect(transactionalId, timeoutMs) {
    await producer?.disconnect();
    const transactionTimeout = Number(timeoutMs);
    producer = kafka.producer({ transactionalId, transactionTimeout, idempotent: true, maxInFlightRequests: 1, retry });
    await producer.connect();
  },

  async init(transactionalId, timeoutMs) {
    await requests.connect(transactionalId, timeoutMs);
    // kafkajs sends InitProducerId when the first transaction begins.
    await (await producer.transaction()).abort();
  },

  async begin() {
    transaction = await producer.transaction();
  },

  async commit() {
    await transaction.commit();
  },

  async abort() {
    await transaction.abort();
  },

  async produce(topic, ...values) {
    // If one broker of a send() fails, kafkajs also resends the other brokers' batches, with new sequence numbers.
    for (let partition = 0; partition < PARTITIONS; partition++) {
      const own = values.filter((value) => value % PARTITIONS === partition);
      if (own.length > 0) await transaction.send({ topic, messages: own.map((value) => ({ value, partition })) });
    }
  },

  async copy(groupId, source, target, count) {
    const messages = [];
    const consumer = await consume({ groupId }, source, count, messages);
    const copied = messages.slice(0, count);
    await requests.begin();
    await requests.produce(target, ...copied.map((message) => String(message.value)));
    const partitions = [{ partition: 0, offset: String(Number(copied.at(-1).offset) + 1) }];
    await transaction.sendOffsets({ consumerGroupId: groupId, topics: [{ topic: source, partitions }] });
    await consumer.disconnect();
  },

  async read(topic, isolation, count) {
    const messages = [];
    const options = { groupId: randomUUID(), readUncommitted: isolation === "read_uncommitted" };
    const consumer = await consume(options, topic, count, messages);
    await sleep(LINGER_MS);
    await consumer.disconnect();
    return messages.map((message) => String(message.value));
  },
};

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [request, ...args] = line.split(" ");
    try {
      console.log(["ok", ...((await requests[request](...args)) ?? [])].join(" "));
    } catch (error) {
      console.error(error);
      console.log(`error ${error.type ?? error.name}: ${error.message}`.replace(/\s+/g, " "));
    }
  }
  process.exit(0);
}

main();
