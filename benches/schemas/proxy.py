"""Compares producing through the REST proxy with producing through librdkafka."""

import argparse
import base64
import contextlib
import itertools
import json
import os
import time
from collections.abc import Callable

from confluent_kafka import KafkaError, Producer
from harness import TIMEOUT, Broker, Proxy
from harness.report import print_table

from benches.common import Figures
from benches.common.rounds import medians

from . import load

BATCH_RECORDS, RECORD_BYTES = 100, 1024
#: The number of partitions, and of HTTP connections.
PARTITIONS = 5
_topic_numbers = itertools.count()


def through_proxy(proxy: Proxy, topic: str, batches: int) -> float:
    """Returns the seconds for `batches`, after one more for each partition."""
    records = [{"value": base64.b64encode(os.urandom(RECORD_BYTES)).decode()} for _ in range(BATCH_RECORDS)]
    body, content_type = json.dumps({"records": records}), "application/vnd.kafka.binary.v2+json"
    requests = [load.encode("POST", f"/topics/{topic}/partitions/{it}", body, content_type) for it in range(PARTITIONS)]
    load.send(proxy.port, iter(requests), PARTITIONS, TIMEOUT)
    return load.send(proxy.port, itertools.islice(itertools.cycle(requests), batches), PARTITIONS, float("inf"))[1]


def through_librdkafka(broker: Broker, topic: str, batches: int) -> float:
    """Like `through_proxy`."""
    errors: list[KafkaError] = []
    value = os.urandom(RECORD_BYTES)
    producer = Producer({
        **broker.client_settings(), "enable.idempotence": True, "batch.num.messages": BATCH_RECORDS,
        "socket.nagle.disable": True, "queue.buffering.max.kbytes": 32768, "delivery.report.only.error": True,
        "on_delivery": lambda error, _: errors.append(error),
    })
    for count in PARTITIONS, batches:
        started, sent = time.monotonic(), 0
        while sent < count * BATCH_RECORDS:
            try:
                producer.produce(topic, value, partition=sent // BATCH_RECORDS % PARTITIONS)
                sent += 1
            except BufferError:
                producer.poll(0.002)
        assert producer.flush(TIMEOUT) == 0 and not errors, errors[:3]
    return time.monotonic() - started


def measure(broker: Broker, produce: Callable[[str, int], float], megabytes: float) -> Figures:
    topic, batches = f"records{next(_topic_numbers)}", max(1, round(megabytes * 1e6 / RECORD_BYTES / BATCH_RECORDS))
    broker.create_topic(topic, PARTITIONS)
    seconds = produce(topic, batches)
    stored, sent = broker.count(topic), (batches + PARTITIONS) * BATCH_RECORDS
    assert stored == sent, f"{sent} records were acknowledged, but the topic has {stored}"
    broker.cli("topic", "delete", topic)
    return {"MB/s": batches * BATCH_RECORDS * RECORD_BYTES / 1e6 / seconds}


def run(options: argparse.Namespace) -> None:
    with contextlib.ExitStack() as stack:
        broker = stack.enter_context(Broker())
        proxy = stack.enter_context(Proxy(broker.address))
        columns = medians({
            "Proxy": lambda: measure(broker, lambda *it: through_proxy(proxy, *it), options.mb),
            "librdkafka": lambda: measure(broker, lambda *it: through_librdkafka(broker, *it), options.mb),
        }, options.rounds)
        columns["Proxy"]["Peak memory, MiB"] = proxy.peak_memory() / 2**20
    print_table("Batches of 100 records of 1 KiB", columns, ("Proxy", "librdkafka"))
