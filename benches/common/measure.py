"""Single measurements of one cluster. Each returns figures under the keys of `storage.report.METRICS`."""

import contextlib
import dataclasses
import os
import statistics
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.wire import batches

from . import BenchmarkError, Figures, disk
from .client import LibrdkafkaProducer, Producer, Topic, consume
from .cluster import Cluster
from .protocol import KIB, MIB, TIMEOUT, Batch, Connection, retry

#: The timestamp with which ListOffsets returns the start of a partition.
EARLIEST = -2


@dataclasses.dataclass(frozen=True)
class Load:
    partitions: int
    #: `None` uses librdkafka, which chooses its own batch sizes.
    batch_kib: int | None = 1024
    record_bytes: int = KIB
    producers: int = 1
    consumer: bool = False
    #: The `retention.bytes` of the topic. 0 keeps all records.
    retention_bytes: int = 0

    @property
    def segment_bytes(self) -> int:
        return max(MIB, min(self.retention_bytes // 4, 1024 * MIB))

    def create_topic(self, cluster: Cluster) -> Topic:
        configs = [("retention.bytes", self.retention_bytes), ("segment.bytes", self.segment_bytes)]
        return Topic(cluster, self.partitions, configs=configs if self.retention_bytes else ())

    def __str__(self) -> str:
        return ", ".join(filter(None, [
            f"{self.partitions} partition{'s' * (self.partitions > 1)}",
            f"{self.batch_kib} KiB batches".replace("1024 KiB", "1 MiB") if self.batch_kib else "librdkafka",
            f"{self.record_bytes}-byte records" * (self.record_bytes != KIB),
            f"{self.producers} producers" * (self.producers > 1),
            "with a consumer" * self.consumer,
            f"{self.retention_bytes // MIB} MiB of retention" * bool(self.retention_bytes),
        ]))


def machine_cpu_seconds() -> float:
    user, nice, system, _idle, _iowait, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")


def await_retention(topic: Topic, load: Load) -> None:
    """Waits until the brokers have deleted the excess. It polls one partition, because that costs them CPU time."""
    port, (*_, partition) = topic.leaders().popitem()
    deadline = time.monotonic() + TIMEOUT
    with Connection.to(port) as connection:
        end = connection.list_offset(topic.name, partition)[0]
        records_max = (load.retention_bytes + load.segment_bytes) / load.record_bytes
        while end - connection.list_offset(topic.name, partition, EARLIEST)[0] > records_max:
            if time.monotonic() > deadline:
                raise BenchmarkError(f"retention has not caught up in {TIMEOUT} s; lower its check interval")
            time.sleep(0.25)
    disk.wait_until_freed(topic.cluster.directory)


def produce(topic: Topic, load: Load, size: float) -> Figures:
    """Writes about `size` bytes of values. A load with a consumer needs an empty topic."""
    cluster, kind, figures = topic.cluster, topic.cluster.system.kind, {}
    producers = [Producer(topic, Batch(load.record_bytes, load.batch_kib * KIB), size / load.producers)
                 for _ in range(load.producers) if load.batch_kib]
    runs = [it.run for it in producers] or [LibrdkafkaProducer(topic, size).run]
    disk.sync(cluster.directory)
    snapshots, epochs, written = cluster.snapshots(), topic.leader_epochs(), disk.device_bytes(cluster.directory)

    def follow() -> float:
        offsets = range(sum(it.batches * it.batch.count for it in producers))
        records = consume(topic, dict.fromkeys(topic.partitions, offsets))
        return records * load.record_bytes / 1e6 / (time.monotonic() - started)

    deletes = load.retention_bytes and kind != "sink"
    sampling = disk.space_samples(cluster.directory) if deletes else contextlib.nullcontext([0])
    with sampling as space, ThreadPoolExecutor(len(runs) + 1) as pool:
        cpu, machine_cpu, started = cluster.cpu_seconds(), machine_cpu_seconds(), time.monotonic()
        consumer = pool.submit(follow) if load.consumer else None
        with cluster.background_writeback():
            records = sum(pool.map(lambda run: run(), runs))
            acknowledged = time.monotonic()
        synced = acknowledged if kind == "sink" else cluster.finish_writes()
        if consumer:
            figures["follow"] = consumer.result()
    if deletes:
        await_retention(topic, load)
        figures["space"] = max(space) / (load.retention_bytes * load.partitions * len(cluster.ports))
    gb = records * load.record_bytes / 1e9
    figures |= {"write": gb * 1000 / (synced - started), "machine_cpu": (machine_cpu_seconds() - machine_cpu) / gb}
    if kind != "sink":
        figures |= {
            "acknowledged": gb * 1000 / (acknowledged - started),
            "cpu": (cluster.cpu_seconds() - cpu) / gb,
            "device": (disk.device_bytes(cluster.directory) - written) / 1e9 / gb,
        }
    if kind == "tidelog" and len(cluster.ports) > 1:
        figures["snapshots"] = cluster.snapshots() - snapshots
    if len(cluster.ports) > 1:
        figures["elections"] = topic.leader_epochs() - epochs
    if retries := sum(it.attempts - 1 for it in producers):
        figures["retries"] = retries
    topic.records += records
    topic.verify()
    return figures


def older_offsets(topic: Topic) -> range:
    """tidelog would serve the newest records from its own memory, even after a restart."""
    return range(topic.records // len(topic.partitions) * 4 // 5)


def cold_read(topic: Topic, partitions: Sequence[int], ranges: list[range]) -> Figures:
    """Reads ranges of 1 KiB records, each from all these partitions at once."""
    cluster = topic.cluster
    disk.evict(cluster.directory)
    operations = disk.device_reads(cluster.directory)
    cpu = cluster.cpu_seconds()
    read, started = cluster.counter("io", "read_bytes"), time.monotonic()
    size = KIB * sum(consume(topic, dict.fromkeys(partitions, offsets)) for offsets in ranges)
    return {"read": size / 1e6 / (time.monotonic() - started),
            "read_cpu": (cluster.cpu_seconds() - cpu) / size * 1e9,
            "read_bytes": (cluster.counter("io", "read_bytes") - read) / size,
            "read_operations": (disk.device_reads(cluster.directory) - operations) / size * 1e6}


def lagging_read(topic: Topic, seconds: float) -> Figures:
    """Writes 50 MB/s to partition 0 of a topic without records there, and reads each batch 100 ms after it."""
    batch = Batch(KIB, 256 * KIB)
    interval = batch.value_bytes / 50e6
    behind = round(0.1 / interval)
    count = max(2 * behind, round(seconds / interval))
    cluster = topic.cluster
    with cluster.connect() as connection:
        producer_id = retry(connection.init_producer_id)
        before = cluster.counter("io", "rchar")
        started = time.monotonic()
        for number in range(count):
            time.sleep(max(0, started + number * interval - time.monotonic()))
            connection.send_produce(topic.name, [batch.encode(0, producer_id, number)])
            connection.receive_produce()
            if number >= behind and not connection.fetch(topic.name, {0: (number - behind) * batch.count}, 1)[0]:
                raise BenchmarkError("the consumer received no records")
    topic.records += count * batch.count
    return {"file_reads": (cluster.counter("io", "rchar") - before) / ((count - behind) * batch.value_bytes)}


def cold_seeks(topic: Topic, offsets: range) -> Figures:
    """Fetches each offset of partition 0. After a restart, it looks up the timestamp that each Fetch returned."""
    cluster, by_offset, by_time, timestamps = topic.cluster, [], [], {}
    with cluster.connect() as connection:
        for offset in offsets:
            disk.evict(cluster.directory)
            started = time.monotonic()
            data = connection.fetch(topic.name, {0: offset})[0]
            by_offset.append(time.monotonic() - started)
            found, timestamps[offset] = next(batches(data), (range(0), 0))
            if offset not in found:
                raise BenchmarkError(f"expected offset {offset}, but received {found}")
    if cluster.system.kind == "tidelog":
        restart(topic, cold=False)  # tidelog caches indexes in its own memory.
    with cluster.connect() as connection:
        for offset, timestamp in timestamps.items():
            disk.evict(cluster.directory)
            started = time.monotonic()
            first, its_timestamp = connection.list_offset(topic.name, 0, timestamp)
            by_time.append(time.monotonic() - started)
            if first > offset or its_timestamp != timestamp:
                raise BenchmarkError(f"the timestamp of offset {offset} was found at offset {first}")
    return {"seek_offset": statistics.median(by_offset) * 1000, "seek_time": statistics.median(by_time) * 1000}


def restart(topic: Topic, cold: bool) -> Figures:
    """Kills the broker. Measures from its start until it has all records and returns the last one of partition 0."""
    end = topic.end_offsets()[0]
    topic.cluster.kill()
    if cold:
        disk.evict(topic.cluster.directory)
    started = time.monotonic()
    topic.cluster.start()
    topic.verify()
    retry(lambda: consume(topic, {0: range(end - 1, end)}))
    seconds = time.monotonic() - started
    topic.cluster.finish_writes()
    return {"restart": seconds}


def crash(topic: Topic, size: float, cold: bool) -> Figures:
    """Measures a restart right after the last acknowledgement of `size` more bytes."""
    topic.records += Producer(topic, Batch(KIB, 1024 * KIB), size).run()
    return restart(topic, cold)


def percentiles(seconds: list[float]) -> Figures:
    cuts = statistics.quantiles(seconds, n=100, method="inclusive")
    return {"p50": cuts[49] * 1000, "p99": cuts[98] * 1000}
