"""Produces and consumes whole batches, so that batch sizes are exact and the client does no work for each record."""

import collections
import select
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from harness import ROOT
from harness.wire import batches

from . import BenchmarkError, disk
from .cluster import Cluster
from .protocol import KIB, MIB, TIMEOUT, Assignment, Batch, Connection, RetriableError, retry

#: The most requests that an idempotent producer may have in flight on a connection.
IN_FLIGHT = 5
#: Kafka's controller writes at most 10,000 records for a request, and one of them is for the topic.
CREATED_PARTITIONS_MAX = 9_999


class Topic:
    """A new topic with a replica on every broker, unless it has an assignment."""

    def __init__(self, cluster: Cluster, partitions: int, assignment: Assignment = (),
                 configs: Sequence[tuple[str, int]] = ()) -> None:
        self.cluster, self.name = cluster, f"bench-{uuid.uuid4().hex[:8]}"
        self.partitions = range(partitions)
        #: The number of records that the brokers have acknowledged.
        self.records = 0
        with cluster.connect() as connection:
            first = min(partitions, CREATED_PARTITIONS_MAX)
            retry(lambda: connection.create_topic(self.name, first, len(cluster.ports), assignment, configs))
            if first < partitions and not assignment:
                retry(lambda: connection.add_partitions(self.name, partitions))
        self.verify()

    def leaders(self) -> dict[int, list[int]]:
        """Returns the partitions by the port of their leader."""
        with self.cluster.connect() as connection:
            ports = {it: leader.port for it, leader in retry(lambda: connection.metadata(self.name)[1]).items()}
        if len(ports) < len(self.partitions):
            raise RetriableError(f"the broker knows only {len(ports)} of {len(self.partitions)} partitions")
        return {port: [it for it in self.partitions if ports[it] == port] for port in set(ports.values())}

    def leader_epochs(self) -> int:
        """Returns a sum that grows with every election."""
        with self.cluster.connect() as connection:
            return sum(leader.epoch for leader in retry(lambda: connection.metadata(self.name)[1]).values())

    def end_offsets(self) -> dict[int, int]:
        offsets: dict[int, int] = {}
        for port, partitions in self.leaders().items():
            with Connection.to(port) as connection:
                offsets |= {it: connection.list_offset(self.name, it)[0] for it in partitions}
        return offsets

    def verify(self) -> None:
        """Waits until all partitions are available, and checks the number of their records."""
        if (stored := sum(retry(self.end_offsets).values())) != self.records:
            raise BenchmarkError(f"{self.records} records were acknowledged, but the topic has {stored}")

    def delete(self) -> None:
        with self.cluster.connect() as connection:
            retry(lambda: connection.delete_topic(self.name))


def delete_topics(topics: list[Topic]) -> None:
    """Deletes topics on one file system, and waits until the brokers have freed no more space for a while."""
    for topic in topics:
        topic.delete()
    if topics:
        disk.wait_until_freed(topics[0].cluster.directory)


class Producer:
    """Sends about `size` bytes of values, divided equally among the partitions, with idempotence and acks=all."""

    def __init__(self, topic: Topic, batch: Batch, size: float) -> None:
        self.topic, self.batch = topic, batch
        self.batches = max(1, round(size / len(topic.partitions) / batch.value_bytes))
        self.acknowledged = [0] * len(topic.partitions)
        self.attempts, self.failed = 0, threading.Event()
        with topic.cluster.connect() as connection:
            self.id = retry(connection.init_producer_id)

    def run(self) -> int:
        """Returns the number of records once all are acknowledged."""
        while min(self.acknowledged) < self.batches:
            retry(self.attempt)
        return sum(self.acknowledged) * self.batch.count

    def attempt(self) -> None:
        self.attempts += 1
        self.failed.clear()
        leaders, before = self.topic.leaders(), sum(self.acknowledged)
        try:
            with ThreadPoolExecutor(len(leaders)) as pool:
                list(pool.map(self.send_to_leader, leaders.keys(), leaders.values()))
        except (RetriableError, ConnectionError):
            # Only attempts without progress count toward the timeout.
            if sum(self.acknowledged) == before:
                raise

    def send_to_leader(self, port: int, partitions: list[int]) -> None:
        """Like Kafka's Java producer, fills each request with one batch per partition, up to about 1 MiB."""
        ready = collections.deque((it, self.acknowledged[it]) for it in partitions
                                  if self.acknowledged[it] < self.batches)
        in_flight: collections.deque[list[tuple[int, int]]] = collections.deque()
        try:
            with Connection.to(port) as connection:
                while (ready or in_flight) and not self.failed.is_set():
                    if ready and len(in_flight) < IN_FLIGHT:
                        request = [ready.popleft() for _ in range(min(len(ready), round(MIB / self.batch.size)))]
                        encoded = [self.batch.encode(it, self.id, number) for it, number in request]
                        connection.send_produce(self.topic.name, encoded)
                        in_flight.append(request)
                        ready.extend((it, number + 1) for it, number in request if number + 1 < self.batches)
                    else:
                        connection.receive_produce()
                        for partition, number in in_flight.popleft():
                            self.acknowledged[partition] = number + 1
        except (BenchmarkError, OSError):
            self.failed.set()
            raise


class LibrdkafkaProducer:
    """The producer of librdkafka.py, which sends 1 KiB records with librdkafka's default batching."""

    def __init__(self, topic: Topic, size: float) -> None:
        arguments = [f"127.0.0.1:{topic.cluster.ports[0]}", topic.name, str(len(topic.partitions)), str(int(size))]
        self.process = subprocess.Popen([sys.executable, "-m", "benches.common.librdkafka", *arguments], cwd=ROOT,
                                        text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.read_line()
        topic.records += len(topic.partitions)  # It has sent one record to each partition to connect.

    def read_line(self) -> str:
        if not self.process.stdout or not (line := self.process.stdout.readline()):
            raise BenchmarkError("the librdkafka producer failed; see its error above")
        return str(line)

    def run(self) -> int:
        print(file=self.process.stdin, flush=True)
        return int(self.read_line())


def consume(topic: Topic, ranges: dict[int, range]) -> int:
    """Reads these offsets of each partition from a single broker. Returns the number of records in their batches."""
    offsets, records = {partition: it.start for partition, it in ranges.items()}, 0
    deadline = time.monotonic() + TIMEOUT
    with topic.cluster.connect() as connection:
        while offsets := {partition: at for partition, at in offsets.items() if at in ranges[partition]}:
            if time.monotonic() > deadline:
                raise BenchmarkError(f"the consumer received no records at offsets {offsets}")
            for partition, data in connection.fetch(topic.name, offsets).items():
                for found, _ in batches(data):
                    if offsets[partition] not in found:
                        raise BenchmarkError(f"expected offset {offsets[partition]}, but received {found}")
                    # Like the Java consumer, puts the partition last, so that all take turns in full responses.
                    del offsets[partition]
                    offsets[partition], deadline = found.stop, time.monotonic() + TIMEOUT
                    records += len(found)
    return records


def produce_latencies(topic: Topic, rate: int, seconds: float) -> list[float]:
    """Sends single 1 KiB records on a schedule. Returns the seconds from each scheduled send to its response."""
    batch, total, sent = Batch(KIB, KIB), max(2, int(rate * seconds)), 0
    latencies: list[float] = []
    with topic.cluster.connect() as connection:
        producer_id = retry(connection.init_producer_id)
        started = time.monotonic()
        while len(latencies) < total:
            wait = max(0, started + sent / rate - time.monotonic())
            if sent == total or select.select([connection.socket], [], [], wait)[0]:
                connection.receive_produce()
                latencies.append(time.monotonic() - started - len(latencies) / rate)
            else:
                connection.send_produce(topic.name, [batch.encode(0, producer_id, sent)])
                sent += 1
    topic.records += total
    topic.verify()
    return latencies
