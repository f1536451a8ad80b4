"""Runs aiokafka for test_libraries.py and test_groups.py of node/e2e/clients."""

import asyncio
import sys

import aiokafka
from aiokafka.admin import AIOKafkaAdminClient, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from answering import as_read, encoded, headers_of, main, say, say_read, told_to_end


class Client:
    def __init__(self, address):
        self.address = address
        self.loop = asyncio.new_event_loop()
        self.run = self.loop.run_until_complete
        self.run(self.start())

    async def start(self):
        self.admin = AIOKafkaAdminClient(bootstrap_servers=self.address)
        self.consumer = aiokafka.AIOKafkaConsumer(bootstrap_servers=self.address, enable_auto_commit=False, auto_offset_reset="none")
        await self.admin.start()
        await self.consumer.start()

    def about(self):
        return {"version": aiokafka.__version__, "codecs": ["none", "gzip", "snappy", "lz4", "zstd"], "idempotent": True}

    def create(self, topic, partitions, configs):
        answer = self.run(self.admin.create_topics([NewTopic(topic, partitions, 1, topic_configs=configs)]))
        raise_errors(answer.topic_errors)

    def topics(self):
        return {it["topic"]: len(it["partitions"]) for it in self.run(self.admin.describe_topics())}

    def configs(self, topic):
        (answer,) = self.run(self.admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, topic)]))
        return {it[0]: it[1] for it in answer.resources[0][4]}

    def delete(self, topic):
        raise_errors(self.run(self.admin.delete_topics([topic])).topic_error_codes)

    def produce(self, topic, codec, records):
        self.run(self.produced(topic, codec, records))

    async def produced(self, topic, codec, records):
        compression = None if codec == "none" else codec
        async with aiokafka.AIOKafkaProducer(
            bootstrap_servers=self.address, acks="all", enable_idempotence=True, compression_type=compression, linger_ms=2
        ) as producer:
            sent = []
            for at, it in enumerate(records):
                sent.append(await producer.send(
                    topic, encoded(it["value"]), encoded(it["key"]), it["partition"], it["timestamp"], headers_of(it)))
                if at == 300:
                    await sent[0]
                    say({"some": True})
            await asyncio.gather(*sent)

    def read(self, topic, partition, offset, count):
        return self.run(self.reading(aiokafka.TopicPartition(topic, partition), offset, count))

    async def reading(self, at, offset, count):
        self.consumer.assign([at])
        self.consumer.seek(at, offset)
        return [as_read(await self.consumer.getone()) for _ in range(count)]

    def offset(self, topic, partition, at):
        place = aiokafka.TopicPartition(topic, partition)
        if at == "earliest":
            return self.run(self.consumer.beginning_offsets([place]))[place]
        if at == "latest":
            return self.run(self.consumer.end_offsets([place]))[place]
        found = self.run(self.consumer.offsets_for_times({place: at}))[place]
        return found and found.offset

    def follow(self, topic, group):
        self.run(self.following(topic, group))

    async def following(self, topic, group):
        async with aiokafka.AIOKafkaConsumer(
            topic, bootstrap_servers=self.address, group_id=group, enable_auto_commit=False, auto_offset_reset="earliest",
            session_timeout_ms=6000, heartbeat_interval_ms=1000) as consumer:
            while not told_to_end():
                found = [it for some in (await consumer.getmany(timeout_ms=200)).values() for it in some]
                if found:
                    say_read(found)
                    try:
                        await consumer.commit()
                    except aiokafka.errors.KafkaError as error:
                        print(f"not committed: {error!r}", file=sys.stderr)


def raise_errors(topics):
    """The library leaves the codes to its user."""
    for topic, code, *more in topics:
        if code:
            raise aiokafka.errors.for_code(code)(topic, *more)


main(Client(sys.argv[1]))
