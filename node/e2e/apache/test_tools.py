"""Runs Kafka's console consumer, its tools for groups and configs, and its standalone Connect worker."""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest
from harness import Cluster, JavaWorker, jars, java, run, wait_until, write_properties

from .files import Files

RECORDS = 300
GROUPS = "consumer.group.ConsumerGroupCommand"
CONSOLE = "consumer.ConsoleConsumer"
#: In seconds.
TIMEOUT = 60


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as cluster:
        cluster.cli("topic", "create", "tides", "--partitions", 3, "--replication-factor", 3)
        yield cluster
        cluster.assert_healthy()


def tool(cluster: Cluster, name: str, arguments: str) -> str:
    command = [*java(jars("tools.xml")), f"org.apache.kafka.tools.{name}", "--bootstrap-server", cluster.bootstrap]
    output = run(*command, *arguments.split(), timeout=TIMEOUT)
    assert "Error" not in output
    return output


def offsets(cluster: Cluster) -> dict[int, tuple[int, ...]]:
    """Returns the group's offset, the end offset and the lag of each partition."""
    rows = [line.split() for line in tool(cluster, GROUPS, "--describe --group sailors").splitlines()]
    return {int(row[2]): tuple(map(int, row[3:6])) for row in rows if row and row[0] == "sailors"}


def group_records(cluster: Cluster, formatter: str) -> Iterator[Any]:
    """Yields the group's records in `__consumer_offsets`. A formatter prints JSON objects without separators."""
    flags = f"--from-beginning --timeout-ms 5000 --formatter org.apache.kafka.tools.consumer.{formatter}"
    text = tool(cluster, CONSOLE, f"--topic __consumer_offsets {flags}")
    while text := text.strip():
        record, end = json.JSONDecoder().raw_decode(text)
        if record["key"]["data"]["group"] == "sailors":
            yield record
        text = text[end:]


def test_group_consumes_and_is_reset_exported_and_deleted(cluster: Cluster) -> None:
    for partition in range(3):
        lines = "".join(f"{number}\n" for number in range(partition, RECORDS, 3))
        cluster.cli("produce", "tides", "--partition", partition, stdin=lines)
    read = tool(cluster, CONSOLE, f"--topic tides --group sailors --from-beginning --max-messages {RECORDS}")
    assert sorted(map(int, read.split())) == list(range(RECORDS))

    assert "sailors" in tool(cluster, GROUPS, "--list --state Empty")
    assert offsets(cluster) == dict.fromkeys(range(3), (100, 100, 0))
    tool(cluster, GROUPS, "--reset-offsets --group sailors --topic tides --to-offset 7 --execute")
    tool(cluster, GROUPS, "--reset-offsets --group sailors --topic tides:2 --shift-by -2 --execute")
    tool(cluster, GROUPS, "--delete-offsets --group sailors --topic tides:1")
    assert offsets(cluster) == {0: (7, 100, 93), 2: (5, 100, 95)}

    commits = group_records(cluster, "OffsetsMessageFormatter")
    latest = {it["key"]["data"]["partition"]: it["value"] and it["value"]["data"]["offset"] for it in commits}
    assert latest == {0: 7, 1: None, 2: 5}
    group = list(group_records(cluster, "GroupMetadataMessageFormatter"))[-1]["value"]["data"]
    assert (group["protocolType"], group["members"]) == ("consumer", [])

    tool(cluster, GROUPS, "--delete --group sailors")
    assert "sailors" not in tool(cluster, GROUPS, "--list")


def alter_defaults(cluster: Cluster, change: str) -> None:
    tool(cluster, "ConfigCommand", f"--entity-type brokers --entity-default --alter {change}")


def test_cluster_defaults_apply_to_an_existing_topic(cluster: Cluster) -> None:
    alter_defaults(cluster, "--add-config compression.type=zstd,log.retention.ms=3600000")
    alter_defaults(cluster, "--delete-config log.retention.ms")
    described = tool(cluster, "ConfigCommand", "--entity-type brokers --describe")
    assert "compression.type=zstd" in described and "log.retention.ms" not in described
    described = tool(cluster, "ConfigCommand", "--entity-type topics --entity-name tides --describe --all")
    assert "DYNAMIC_DEFAULT_BROKER_CONFIG:compression.type=zstd" in described


class StandaloneWorker(JavaWorker):
    """Reads its connectors from files."""

    def __init__(self, cluster: Cluster, files: Files) -> None:
        super().__init__(cluster.bootstrap, [jars("connect.xml")], {"offset.flush.interval.ms": 1000})
        self.files = files

    def command(self) -> Sequence[object]:
        paths = [
            write_properties(self.directory / f"{name}.properties", {"name": name, **config})
            for name, config in self.files.connectors().items()
        ]
        return [*super().command(), *paths]

    def await_lines(self) -> None:
        def are_copied() -> bool:
            self.assert_running()
            return self.files.are_copied()

        wait_until(are_copied, f"{len(self.files.written)} lines", TIMEOUT)


def test_standalone_worker_loses_no_line_when_it_and_each_broker_are_killed(cluster: Cluster, tmp_path: Path) -> None:
    # The sink must read what the brokers have recompressed.
    alter_defaults(cluster, "--add-config compression.type=zstd")
    files = Files(tmp_path)
    with StandaloneWorker(cluster, files) as worker:
        files.write(200)
        worker.await_lines()
        for node in cluster.brokers:
            files.write(200)
            node.kill()
            files.write(200)
            worker.await_lines()
            node.start()
            files.write(200)
            worker.kill()
            files.write(200)
            worker.start()
            worker.await_lines()
    assert files.copied() == set(files.written)
