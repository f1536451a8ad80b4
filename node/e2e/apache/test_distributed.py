"""Runs three of Kafka's distributed Connect workers against brokers that compact their logs all the time."""

import contextlib
import functools
from collections.abc import Callable
from pathlib import Path

from harness import Cluster, JavaWorker, as_text, jars, wait_until

from .files import Files

TOPICS = {"config": "connect-configs", "offset": "connect-offsets", "status": "connect-status"}
SETTINGS = {
    "group.id": "connect",
    **{f"{kind}.storage.topic": topic for kind, topic in TOPICS.items()},
    **{f"{kind}.storage.replication.factor": 3 for kind in TOPICS},
    "offset.storage.partitions": 2,
    "status.storage.partitions": 1,
    "offset.flush.interval.ms": 500,
    "session.timeout.ms": 6000,
    "heartbeat.interval.ms": 1000,
    "scheduled.rebalance.max.delay.ms": 2000,
}


def until[T](what: str, attempt: Callable[[], T]) -> T:
    return wait_until(attempt, what, retry_on=(OSError, AssertionError))


def source_worker_id(worker: JavaWorker) -> str:
    tasks = until("the source's task", lambda: worker.call("GET", "/connectors/source/status")["tasks"])
    return str(tasks[0]["worker_id"])


def assert_compacted(cluster: Cluster, topic: str) -> None:
    records = cluster.cli("consume", topic, "--from-beginning", "--exit-at-end", "--format", r"%p %o\n").splitlines()
    keys = cluster.cli("consume", topic, "--table", "--format", r"%k\n").splitlines()
    ends = {partition: int(offset) + 1 for partition, offset in map(str.split, records)}
    # Few keys of the config topic are written twice.
    assert len(keys) <= len(records) < sum(ends.values()) or topic == TOPICS["config"], topic


def test_no_line_is_lost_when_workers_and_brokers_are_killed(compacting_cluster: Cluster, tmp_path: Path) -> None:
    cluster = compacting_cluster
    files = Files(tmp_path)
    workers = [JavaWorker(cluster.bootstrap, [jars("connect.xml")], SETTINGS) for _ in range(3)]
    with contextlib.ExitStack() as stack:
        for worker in workers:
            stack.push(worker).spawn()
        for name, config in files.connectors().items():
            until(name, functools.partial(workers[0].call, "PUT", f"/connectors/{name}/config", as_text(config)))
        files.write(300)
        until("the first lines", files.are_copied)
        for worker, node in zip(workers, cluster.brokers, strict=True):
            worker_id = source_worker_id(worker)
            victim = next(it for it in workers if worker_id.endswith(f":{it.port}"))
            files.write(300)
            victim.kill()
            files.write(300)
            until("the lines after a worker was killed", files.are_copied)
            victim.spawn()
            node.kill()
            files.write(300)
            until("the lines after a broker was killed", files.are_copied)
            node.start()
        assert files.copied() == set(files.written)
        for topic in TOPICS.values():
            assert_compacted(cluster, topic)
