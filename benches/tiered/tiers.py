"""Starts brokers with a store, and fills tiered topics."""

import contextlib
import dataclasses
import http.client
import json
import re
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import Server, Settings, as_text

from benches.common import BenchmarkError
from benches.common.admin import alter_configs
from benches.common.client import Topic
from benches.common.cluster import Cluster, System, running
from benches.common.protocol import MIB, TIMEOUT, TIMEOUT_MS, Connection, check, only, retry

EARLIEST_LOCAL, LATEST_TIERED = -4, -5
#: As many as a tidelog broker runs.
PARALLEL_GETS = 16
#: The configs with which a topic keeps no segment on the disk.
ALL_REMOTE = {"remote.storage.enable": True, "retention.ms": -1, "local.retention.ms": 1}


class Store(Server):
    """The process of s3.py."""

    delay = 0.0

    def command(self) -> Sequence[object]:
        return [sys.executable, Path(__file__).absolute().with_name("s3.py"), self.port]

    def request(self, method: str, path: str, headers: dict[str, str] | None = None) -> bytes:
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=TIMEOUT)) as connection:
            connection.request(method, path, headers=headers or {})
            return connection.getresponse().read()

    def set_delay(self, seconds: float) -> None:
        self.delay = seconds
        self.downloads()

    def downloads(self) -> tuple[int, int]:
        """Returns the number and the bytes of the GET requests for segments so far."""
        counters = json.loads(self.request("POST", f"/{self.delay}"))
        return counters.get("requests", 0), counters.get("bytes", 0)

    def settled_downloads(self) -> tuple[int, int]:
        """Like `downloads`, once any read-ahead has ended."""
        while True:
            before = self.downloads()
            time.sleep(0.2 + 2 * self.delay)
            if self.downloads() == before:
                return before

    def read_directly(self) -> float:
        """Downloads the chunks of the listing's first page in the requests of a broker. Returns the MB/s."""
        chunks = re.findall(r"<Key>([^<]*\.chunk)</Key><Size>(\d+)", self.request("GET", "/bench").decode())
        blocks = [(name, at) for name, size in chunks for at in range(0, int(size), MIB)]

        def read(block: tuple[str, int]) -> int:
            name, at = block
            return len(self.request("GET", f"/bench/{name}", {"Range": f"bytes={at}-{at + MIB - 1}"}))

        started = time.monotonic()
        with ThreadPoolExecutor(PARALLEL_GETS) as pool:
            return sum(pool.map(read, blocks)) / 1e6 / (time.monotonic() - started)


def store_settings(system: System, store: Store) -> Settings:
    common = {"remote.log.storage.system.enable": True, "log.retention.check.interval.ms": 1000}
    if system.kind == "tidelog":
        s3 = {
            "s3.bucket.name": "bench", "s3.region": "us-east-1", "s3.endpoint.url": f"http://{store.address}",
            "s3.path.style.access.enabled": True, "aws.access.key.id": "bench", "aws.secret.access.key": "bench",
        }
        return common | {f"rsm.config.storage.{key}": value for key, value in s3.items()}
    return common | {
        "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        "rsm.config.dir": str(store.directory),
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor": 1,
        "rlmm.config.remote.log.metadata.topic.min.isr": 1,
        "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
        "remote.log.manager.task.interval.ms": 1000,
    }


@contextlib.contextmanager
def tiered(system: System, parent: Path, size: int = 1) -> Iterator[tuple[Cluster, Store]]:
    """Kafka uses only the store's directory, so it has no delay and no counters."""
    with tempfile.TemporaryDirectory(dir=parent) as directory, Store(Path(directory)) as store:
        settings = tuple(f"{key}={value}" for key, value in as_text(store_settings(system, store)).items())
        with running(dataclasses.replace(system, settings=settings), parent, size) as cluster:
            yield cluster, store


def configure(topic: Topic, configs: Settings) -> None:
    alter_configs(topic.cluster, {("TOPIC", topic.name): configs})


def tier_offsets(topic: Topic, timestamp: int) -> int:
    """Returns the sum of an offset of each partition, with version 11 of ListOffsets."""
    total = 0
    for port, partitions in topic.leaders().items():
        wanted = [{"PartitionIndex": it, "Timestamp": timestamp} for it in partitions]
        request = {"ReplicaId": -1, "Topics": [{"Name": topic.name, "Partitions": wanted}], "TimeoutMs": TIMEOUT_MS}
        with Connection.to(port) as connection:
            response = connection.call("ListOffsets", 11, request)
        for found in only(response["Topics"])["Partitions"]:
            check(found["ErrorCode"])
            total += max(found["Offset"], 0)
    return total


def await_offsets(topic: Topic, timestamp: int, wanted: float) -> None:
    """Waits until `tier_offsets` has reached `wanted`, as long as it keeps growing."""
    reached, deadline = -1, 0.0
    while (now := retry(lambda: tier_offsets(topic, timestamp))) < wanted:
        if now > reached:
            reached, deadline = now, time.monotonic() + TIMEOUT
        elif time.monotonic() > deadline:
            raise BenchmarkError(f"tiering has stopped at {now} of {wanted:.0f} records")
        time.sleep(0.25)


def restart(topic: Topic) -> None:
    """Empties the cache of a topic that has only remote records."""
    topic.cluster.kill()
    topic.cluster.start()
    topic.verify()
    await_offsets(topic, EARLIEST_LOCAL, topic.records)
