// kafkajs for security.py, which defines the arguments and the output.
/* global require, process */
"use strict";
const { readFileSync } = require("node:fs");
const { Kafka, logLevel } = require("kafkajs");

async function main() {
  const [topic, count, ...pairs] = process.argv.slice(2);
  const settings = Object.fromEntries(pairs.map((pair) => pair.split(/=(.*)/)));
  const kafka = new Kafka({
    brokers: [settings["bootstrap.servers"]],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30_000,
    ssl: { ca: readFileSync(settings["ssl.ca.location"]) },
    sasl: {
      mechanism: settings["sasl.mechanism"],
      username: settings["sasl.username"],
      password: settings["sasl.password"],
    },
  });
  const messages = Array.from({ length: Number(count) }, (_, number) => ({ value: String(number) }));
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages });
  await producer.disconnect();

  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  let read = 0;
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, (event) => reject(event.payload.error));
    consumer.on(consumer.events.COMMIT_OFFSETS, () => read >= messages.length && resolve(null));
    consumer.run({
      eachMessage: async ({ message }) => {
        console.log(String(message.value));
        read += 1;
      },
    });
  });
  await consumer.disconnect();
}

main().catch((error) => {
  console.error(`${error.name}: ${error.message}`);
  process.exit(1);
});
