"""kcat and the Python libraries for security.py: `secure.py CLIENT TOPIC COUNT SETTING=VALUE...`."""

import asyncio
import logging
import re
import ssl
import subprocess
import sys
import time
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition


class Statistics(logging.Handler):
    """Collects a librdkafka client's throttle times, and counts its completed re-authentications in its debug log."""

    def __init__(self, role: str) -> None:
        super().__init__()
        self.role, self.throttle_ms, self.reauthentications = role, 0, 0
        self.reauthenticating: set[str] = set()
        logger = logging.getLogger(role)
        logger.setLevel(logging.DEBUG)
        logger.addHandler(self)
        self.settings: dict[str, Any] = {"debug": "broker", "logger": logger, "throttle_cb": self.throttled}

    def throttled(self, event: Any) -> None:
        self.throttle_ms = max(self.throttle_ms, round(event.throttle_time * 1000))

    def emit(self, record: logging.LogRecord) -> None:
        if change := re.search(r"\[thrd:(.*?)\].*changed state \w+ -> (REAUTH|UP|DOWN)$", record.getMessage()):
            connection, state = change.groups()
            self.reauthentications += state == "UP" and connection in self.reauthenticating
            (self.reauthenticating.add if state == "REAUTH" else self.reauthenticating.discard)(connection)

    def report(self) -> None:
        print(f"{self.role}.throttle.ms={self.throttle_ms}\n{self.role}.reauthentications={self.reauthentications}")


def raise_error(error: KafkaError | None, _message: object = None) -> None:
    if error is not None:
        raise KafkaException(error)


def raise_if_rejected(error: KafkaError) -> None:
    if error.name() in ("_AUTHENTICATION", "_SSL") or "alert" in error.str():
        raise_error(error)


def librdkafka(topic: str, count: int, settings: dict[str, Any]) -> None:
    key, pause = "k" * int(settings.pop("test.key.bytes", 1)), int(settings.pop("test.pause.ms", 0)) / 1000
    produced, consumed = Statistics("producer"), Statistics("consumer")
    settings["error_cb"] = raise_if_rejected
    producer = Producer({**settings, **produced.settings, "enable.idempotence": True, "batch.size": 16384})
    consumer = Consumer({"group.id": topic, **settings, **consumed.settings, "auto.offset.reset": "earliest",
                         "enable.auto.commit": False, "fetch.wait.max.ms": 100})

    def poll(timeout: float) -> int:
        messages = consumer.consume(count, timeout)
        for message in messages:
            raise_error(message.error())
            print((message.value() or b"").decode())
        return len(messages)

    if transactional := "transactional.id" in settings:
        producer.init_transactions()
        producer.begin_transaction()
    else:
        consumer.subscribe([topic])
    read = 0
    for number in range(count):
        producer.produce(topic, str(number).encode(), key.encode(), on_delivery=raise_error)
        if pause:
            time.sleep(pause)
            read += poll(0)
    while len(producer):
        producer.poll(0.1)
    if transactional:
        producer.send_offsets_to_transaction([TopicPartition(topic, 0, 0)], consumer.consumer_group_metadata())
        producer.commit_transaction()
        consumer.subscribe([topic])
    while read < count:
        read += poll(0.1)
    consumer.commit(asynchronous=False)
    consumer.poll(0)
    consumer.close()
    produced.report()
    consumed.report()


def kcat(topic: str, count: int, settings: dict[str, str]) -> None:
    command = ["kcat", *(f"-X{key}={value}" for key, value in settings.items())]
    subprocess.run([*command, "-P", "-t", topic], input=b"".join(b"%d\n" % it for it in range(count)), check=True)
    subprocess.run([*command, "-Xauto.offset.reset=earliest", "-c", str(count), "-G", topic, topic], check=True)


def keywords(settings: dict[str, str]) -> dict[str, Any]:
    """Translates the settings for kafka-python and aiokafka."""
    return {
        **{key.replace(".", "_"): settings[key] for key in ("bootstrap.servers", "security.protocol")},
        "ssl_context": ssl.create_default_context(cafile=settings["ssl.ca.location"]),
        "sasl_mechanism": settings["sasl.mechanism"],
        "sasl_plain_username": settings["sasl.username"],
        "sasl_plain_password": settings["sasl.password"],
    }


def kafka_python(topic: str, count: int, settings: dict[str, str]) -> None:
    import kafka  # type: ignore[import-untyped]

    logging.basicConfig(level=logging.ERROR)
    producer = kafka.KafkaProducer(**keywords(settings))
    for result in [producer.send(topic, b"%d" % number) for number in range(count)]:
        result.get()
    producer.close()
    consumer = kafka.KafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **keywords(settings))
    for _ in range(count):
        print(next(consumer).value.decode())
    consumer.commit()
    consumer.close()


async def aiokafka(topic: str, count: int, settings: dict[str, str]) -> None:
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer  # type: ignore[import-untyped]

    async with AIOKafkaProducer(**keywords(settings)) as producer:
        await asyncio.gather(*[await producer.send(topic, b"%d" % number) for number in range(count)])
    async with AIOKafkaConsumer(topic, group_id=topic, auto_offset_reset="earliest", **keywords(settings)) as consumer:
        for _ in range(count):
            print((await consumer.getone()).value.decode())
        await consumer.commit()


def main() -> None:
    client, topic, count, *pairs = sys.argv[1:]
    job = topic, int(count), dict(pair.split("=", 1) for pair in pairs)
    if client == "aiokafka":
        asyncio.run(aiokafka(*job))
    else:
        {"librdkafka": librdkafka, "kcat": kcat, "kafka-python": kafka_python}[client](*job)


if __name__ == "__main__":
    main()
