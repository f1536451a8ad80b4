"""A group member in librdkafka. node/e2e/consumer_protocol/member.py describes its arguments and its output."""

import os
import select
import sys
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Message, Producer, TopicPartition

TIMEOUT = 120


def report(kind: str, partitions: list[TopicPartition]) -> None:
    for partition in partitions:
        print(f"{kind} {partition.topic}:{partition.partition}", flush=True)


def commit(consumer: Consumer, producer: Producer | None, target: str, message: Message) -> bool:
    """Commits one record, and returns whether that succeeded."""
    if producer is None:
        try:
            return not any(it.error for it in consumer.commit(message=message, asynchronous=False) or [])
        except KafkaException:
            return False
    position = TopicPartition(message.topic() or "", message.partition() or 0, (message.offset() or 0) + 1)
    producer.begin_transaction()
    try:
        producer.produce(target, message.value())
        producer.send_offsets_to_transaction([position], consumer.consumer_group_metadata(), TIMEOUT)
        producer.commit_transaction(TIMEOUT)
    except KafkaException:
        producer.abort_transaction(TIMEOUT)
        for partition in consumer.committed(consumer.assignment(), TIMEOUT):
            partition.offset = partition.offset if partition.offset >= 0 else OFFSET_BEGINNING
            consumer.seek(partition)
        return False
    return True


def main(bootstrap: str, group: str, protocol: str, subscription: str, instance: str, target: str) -> None:
    common: dict[str, Any] = {"bootstrap.servers": bootstrap, "log_level": 0, "reconnect.backoff.max.ms": 500}
    settings = {"group.id": group, "group.protocol": protocol, "enable.auto.commit": False}
    settings |= {"auto.offset.reset": "earliest", "fetch.wait.max.ms": 100}
    settings |= {"group.instance.id": instance} if instance else {}
    settings |= {"heartbeat.interval.ms": 1000} if protocol == "classic" else {}
    consumer = Consumer({**common, **settings})
    producer = Producer({**common, "transactional.id": f"{group}-{os.getpid()}", "linger.ms": 0}) if target else None
    if producer is not None:
        producer.init_transactions(TIMEOUT)
    consumer.subscribe(
        [subscription],
        on_assign=lambda _, partitions: report("assigned", partitions),
        on_revoke=lambda _, partitions: report("revoked", partitions),
    )
    while not select.select([sys.stdin], [], [], 0)[0]:
        message = consumer.poll(0.1)
        if message is not None and not message.error():
            kind = "committed" if commit(consumer, producer, target, message) else "uncommitted"
            print(kind, (message.value() or b"").decode(), flush=True)
    consumer.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
