"""librdkafka or aiokafka for `transactions.py`, which defines the requests: `transactional.py LIBRARY SERVERS`."""

import asyncio
import contextlib
import sys
import time
import traceback
from collections.abc import Iterable

import aiokafka  # type: ignore[import-untyped]
import confluent_kafka

PARTITIONS = 3
#: How long a read waits for records beyond the expected ones, in seconds.
LINGER = 0.5


class Librdkafka:
    def __init__(self, servers: str) -> None:
        self.settings: dict[str, str | int] = {"bootstrap.servers": servers, "reconnect.backoff.max.ms": 500}

    async def version(self) -> list[str]:
        return [confluent_kafka.libversion()[0]]

    async def init(self, transactional_id: str, timeout_ms: str) -> None:
        more = {"transactional.id": transactional_id, "transaction.timeout.ms": timeout_ms}
        self.producer = confluent_kafka.Producer({**self.settings, **more})
        self.producer.init_transactions()

    async def begin(self) -> None:
        self.producer.begin_transaction()

    async def commit(self) -> None:
        self.producer.commit_transaction()

    async def abort(self) -> None:
        self.producer.abort_transaction()

    async def produce(self, topic: str, *values: str) -> None:
        errors: list[confluent_kafka.KafkaError | None] = []
        for value in values:
            partition = int(value) % PARTITIONS
            self.producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
        self.producer.flush()
        if any(errors):
            raise confluent_kafka.KafkaException({str(error) for error in errors})

    def consumer(self, group: str, isolation: str) -> contextlib.closing[confluent_kafka.Consumer]:
        more = {"group.id": group, "isolation.level": isolation, "auto.offset.reset": "earliest"}
        return contextlib.closing(confluent_kafka.Consumer({**self.settings, **more, "enable.auto.commit": False}))

    @staticmethod
    def values(messages: Iterable[confluent_kafka.Message]) -> list[str]:
        values = []
        for message in messages:
            if error := message.error():
                raise confluent_kafka.KafkaException(error)
            values.append((message.value() or b"").decode())
        return values

    async def copy(self, group: str, source: str, target: str, count: str) -> None:
        with self.consumer(group, "read_committed") as consumer:
            consumer.subscribe([source])
            values = self.values(consumer.consume(int(count)))
            await self.begin()
            await self.produce(target, *values)
            offsets = consumer.position(consumer.assignment())
            self.producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())

    async def read(self, topic: str, isolation: str, count: str) -> list[str]:
        with self.consumer("unused", isolation) as consumer:
            consumer.assign([confluent_kafka.TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
            return self.values(consumer.consume(int(count)) + consumer.consume(1000, LINGER))


class Aiokafka:
    def __init__(self, servers: str) -> None:
        self.servers = servers
        self.producers: list[aiokafka.AIOKafkaProducer] = []

    async def version(self) -> list[str]:
        return [aiokafka.__version__]

    async def init(self, transactional_id: str, timeout_ms: str) -> None:
        self.producer = aiokafka.AIOKafkaProducer(
            bootstrap_servers=self.servers, transactional_id=transactional_id, transaction_timeout_ms=int(timeout_ms)
        )
        # Stopping a producer that has failed can block, so earlier ones stay open.
        self.producers.append(self.producer)
        await self.producer.start()

    async def begin(self) -> None:
        await self.producer.begin_transaction()

    async def commit(self) -> None:
        await self.producer.commit_transaction()

    async def abort(self) -> None:
        await self.producer.abort_transaction()

    async def produce(self, topic: str, *values: str) -> None:
        sent = [await self.producer.send(topic, value.encode(), partition=int(value) % PARTITIONS) for value in values]
        await asyncio.gather(*sent)

    def consumer(self, topic: str, group: str | None, isolation: str) -> aiokafka.AIOKafkaConsumer:
        return aiokafka.AIOKafkaConsumer(
            topic,
            bootstrap_servers=self.servers,
            group_id=group,
            isolation_level=isolation,
            auto_offset_reset="earliest",
            enable_auto_commit=False,
        )

    async def copy(self, group: str, source: str, target: str, count: str) -> None:
        async with self.consumer(source, group, "read_committed") as consumer:
            records = [await consumer.getone() for _ in range(int(count))]
            await self.begin()
            await self.produce(target, *(record.value.decode() for record in records))
            offsets = {aiokafka.TopicPartition(source, 0): records[-1].offset + 1}
            await self.producer.send_offsets_to_transaction(offsets, group)

    async def read(self, topic: str, isolation: str, count: str) -> list[str]:
        async with self.consumer(topic, None, isolation) as consumer:
            records = [await consumer.getone() for _ in range(int(count))]
            deadline = time.monotonic() + LINGER
            while time.monotonic() < deadline:
                records += [record for batch in (await consumer.getmany(timeout_ms=100)).values() for record in batch]
            return [record.value.decode() for record in records]


async def main(library: str, servers: str) -> None:
    client = {"librdkafka": Librdkafka, "aiokafka": Aiokafka}[library](servers)
    while line := await asyncio.to_thread(sys.stdin.readline):
        request, *arguments = line.split()
        try:
            print("ok", *(await getattr(client, request)(*arguments) or []), flush=True)
        except (confluent_kafka.KafkaException, aiokafka.errors.KafkaError) as error:
            traceback.print_exc()
            print("error", *f"{error!r} {error.__cause__ or ''}".split(), flush=True)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
