"""The records that Java's share consumer rejects or keeps releasing reach the group's dead letter topic."""

import pytest
from confluent_kafka import Consumer, TopicPartition
from harness import TIMEOUT, Broker

from .workers import SETTINGS, Queue


@pytest.mark.quick
def test_rejected_and_exhausted_records_reach_the_dead_letter_topic() -> None:
    settings = {**SETTINGS, "errors.deadletterqueue.auto.create.topics.enable": "true"}
    with Broker(settings=settings) as broker, Queue(broker, broker.address, "jobs", "--partitions=1") as queue:
        queue.configure("errors.deadletterqueue.topic.name", "dlq.jobs")
        queue.configure("errors.deadletterqueue.copy.record.enable", "true")
        queue.add(3, ("accept", "reject", "poison"))
        queue.start_worker("java")
        queue.await_empty()

        consumer = Consumer({**broker.client_settings(), "bootstrap.servers": broker.address, "group.id": "reader"})
        assert consumer.get_watermark_offsets(TopicPartition("dlq.jobs", 0), TIMEOUT) == (0, 2)
        consumer.assign([TopicPartition("dlq.jobs", 0, 0)])
        letters = consumer.consume(2, TIMEOUT)
        consumer.close()
        broker.assert_healthy()

    def letter(value: bytes, offset: bytes, count: bytes, message: bytes) -> object:
        names = ("topic", "partition", "offset", "group", "delivery.count", "message")
        values = (b"jobs", b"0", offset, b"jobs", count, message)
        return value, value, [(f"__dlq.errors.{name}", it) for name, it in zip(names, values, strict=True)]

    assert [(it.key(), it.value(), it.headers()) for it in letters] == [
        letter(b"reject-1", b"1", b"1", b"Offset rejected by client."),
        letter(b"poison-2", b"2", b"5", b"Offset delivery count exceeded the threshold."),
    ]
