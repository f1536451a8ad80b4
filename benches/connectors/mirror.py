"""Compares tidelog's MirrorSourceConnector with MirrorMaker 2: one task copies a topic between two tidelog brokers.

Each worker first copies a smaller topic, which warms up the JVM. Time and CPU count from the first record in the
target, so the start of the worker and of its task is excluded. CPU and memory are those of the worker alone.
"""

import argparse
import contextlib
import random
import time
from collections.abc import Callable
from dataclasses import dataclass

from confluent_kafka import Consumer, TopicPartition
from harness import TIMEOUT, Broker, Settings, Worker
from harness.kafka import MIRROR_MAKER, JavaWorker

PARTITIONS = 4
BYTE_ARRAYS = "org.apache.kafka.connect.converters.ByteArrayConverter"
WORKER: Settings = {"offset.flush.interval.ms": 1000}
#: The sizes that tidelog uses by default, and socket buffers that the kernel sizes.
TUNING: Settings = {
    "producer.override.batch.size": 524_288,
    "producer.override.send.buffer.bytes": -1,
    "source.consumer.max.poll.records": 2000,
    "source.consumer.receive.buffer.bytes": -1,
}


@dataclass
class Result:
    records_per_second: float
    cpu_per_record: float
    memory: int


def fill(source: Broker, topic: str, records: int, size: int) -> None:
    source.create_topic(topic, PARTITIONS)
    value = random.Random(0).randbytes(size)
    rows = ({"key": nth.to_bytes(8), "value": value, "partition": nth % PARTITIONS} for nth in range(records))
    source.produce_records(topic, rows)


def copy(worker: Worker, target: Broker, config: Settings, topic: str, records: int) -> Result:
    name = f"source.{topic}"
    target.create_topic(name, PARTITIONS)
    with contextlib.closing(Consumer({**target.client_settings(), "group.id": "bench"})) as consumer:

        def wait_for(count: int) -> tuple[int, float, float]:
            deadline = time.monotonic() + 900
            # The timestamp -1 asks for the end offset.
            ends = [TopicPartition(name, nth, -1) for nth in range(PARTITIONS)]
            while (copied := sum(it.offset for it in consumer.offsets_for_times(ends, TIMEOUT))) < count:
                assert time.monotonic() < deadline, worker.log()[-2000:]
                time.sleep(0.01)
            return copied, time.monotonic(), worker.cpu_seconds()

        wait_for(0)
        worker.create(topic, {**config, "name": topic, "topics": topic})
        start, end = wait_for(1), wait_for(records)
    worker.delete(topic)
    assert target.count(name) == records, "the target has duplicates"
    measured, seconds, cpu = (after - before for before, after in zip(start, end, strict=True))
    assert measured > 0, "the copy was too short to measure: raise --records"
    return Result(measured / seconds, cpu / measured, worker.peak_memory())


def measure(source: Broker, start: Callable[[str], Worker], tuning: Settings, topics: dict[str, int]) -> Result:
    with Broker() as target, start(target.address) as worker:
        config = {
            "connector.class": "org.apache.kafka.connect.mirror.MirrorSourceConnector",
            "source.cluster.alias": "source",
            "source.cluster.bootstrap.servers": source.address,
            "target.cluster.bootstrap.servers": target.address,
            "replication.factor": 1,
            "offset-syncs.topic.replication.factor": 1,
            "key.converter": BYTE_ARRAYS,
            "value.converter": BYTE_ARRAYS,
            **tuning,
        }
        return [copy(worker, target, config, topic, records) for topic, records in topics.items()][-1]


def java_worker(bootstrap: str) -> Worker:
    return JavaWorker(bootstrap, [MIRROR_MAKER], WORKER, fast_start=False)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=3_000_000)
    parser.add_argument("--value-bytes", type=int, default=200)
    arguments = parser.parse_args()
    topics = {"warm-up": arguments.records // 3, "measured": arguments.records}
    with Broker() as source:
        for topic, records in topics.items():
            fill(source, topic, records, arguments.value_bytes)
        ours = measure(source, lambda bootstrap: Worker(bootstrap, WORKER), {}, topics)
        theirs = {
            "MirrorMaker 2": measure(source, java_worker, {}, topics),
            "MirrorMaker 2, tuned": measure(source, java_worker, TUNING, topics),
        }
    print(f"{arguments.records:,} records of {arguments.value_bytes} bytes in {PARTITIONS} partitions")
    print(f"{'':22}{'records/s':>12}{'CPU µs/record':>15}{'peak MiB':>10}")
    for name, it in {"tidelog": ours, **theirs}.items():
        print(f"{name:22}{it.records_per_second:12,.0f}{it.cpu_per_record * 1e6:15.2f}{it.memory >> 20:10}")
    for name, it in theirs.items():
        speed, cpu = ours.records_per_second / it.records_per_second, ours.cpu_per_record / it.cpu_per_record
        print(f"against {name}: {speed:.2f} times the throughput, {cpu:.2f} times the CPU per record")


if __name__ == "__main__":
    main()
