"""Sends bursts over a produce quota with librdkafka."""

import pytest
from confluent_kafka import Producer
from harness import Broker, wait_until

pytestmark = pytest.mark.quick

PRODUCERS, RECORDS = 3, 400


def await_records(broker: Broker, count: int) -> None:
    wait_until(lambda: broker.count("t") >= count, f"{count} records")


def test_burst_without_acknowledgements_is_stored() -> None:
    assert_burst_is_stored({"acks": 0})


def test_burst_without_retries_is_stored() -> None:
    assert_burst_is_stored({"retries": 0})


def assert_burst_is_stored(settings: dict[str, int]) -> None:
    with Broker() as broker:
        broker.create_topic("t")
        # Each producer's records are worth 40 seconds of the quota.
        broker.cli("quota", "set", "--client-id=limited", "--producer-byte-rate=10000")
        producers = []
        for number in range(1, PRODUCERS + 1):
            producer = Producer(broker.client_settings() | settings | {"client.id": "limited", "linger.ms": 200})
            producers.append(producer)
            for _ in range(RECORDS):
                producer.produce("t", b"x" * 1000)
            # The first request of a connection is stored at once, however far ahead of the quota the others are.
            await_records(broker, (number - 1) * RECORDS + 1)
        broker.cli("quota", "remove", "--client-id=limited", "--producer-byte-rate")
        assert [producer.flush(30) for producer in producers] == [0] * PRODUCERS
        await_records(broker, PRODUCERS * RECORDS)
        assert broker.count("t") == PRODUCERS * RECORDS
