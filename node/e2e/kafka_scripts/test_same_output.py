"""Runs Kafka's tools and tidelog's scripts against the same broker, and compares their output and exit status."""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import Consumer
from harness import ROOT, TIDELOG, TIMEOUT, Broker, attempt, jars, java, scratch_directory

CLASSES = {
    "kafka-broker-api-versions.sh": "BrokerApiVersionsCommand",
    "kafka-cluster.sh": "ClusterTool",
    "kafka-configs.sh": "ConfigCommand",
    "kafka-console-consumer.sh": "consumer.ConsoleConsumer",
    "kafka-console-producer.sh": "ConsoleProducer",
    "kafka-consumer-groups.sh": "consumer.group.ConsumerGroupCommand",
    "kafka-get-offsets.sh": "GetOffsetShell",
    "kafka-topics.sh": "TopicCommand",
}
Result = tuple[int, list[str]]


def normalize(result: subprocess.CompletedProcess[str]) -> Result:
    """Drops trailing spaces and the APIs that neither side of tidelog knows. Sorts configs, which Kafka hashes."""
    lines = []
    for line in result.stdout.splitlines():
        line = re.sub(r"(?<=Configs: ).*", lambda configs: ",".join(sorted(configs[0].split(","))), line)
        # Kafka's last APIs are among the dropped ones.
        line = re.sub(r"(?<=\]),$", "", line)
        if "UNSUPPORTED" not in line:
            lines.append(line.rstrip(" "))
    return result.returncode, lines


class Tools:
    def __init__(self, node: Broker) -> None:
        self.node = node
        self.bin = scratch_directory()
        (self.bin / "tidelog").symlink_to(TIDELOG)

    def ours(self, command: str, stdin: str = "") -> Result:
        script, *flags = command.split()
        path = f"PATH={self.bin}:{os.environ['PATH']}"
        program = ROOT / "node/deploy/kafka/bin" / script
        return normalize(attempt("env", path, program, *flags, "--bootstrap-server", self.node.address, stdin=stdin))

    def kafkas(self, command: str, stdin: str = "") -> Result:
        script, *flags = command.split()
        program = [*java(jars("tools.xml")), f"org.apache.kafka.tools.{CLASSES[script]}"]
        return normalize(attempt(*program, *flags, "--bootstrap-server", self.node.address, stdin=stdin))

    def same_change(self, command: str, stdin: str = "") -> None:
        """Runs a command that changes something, with `NAME` replaced by another name for each side."""
        status, lines = self.ours(command.replace("NAME", "ours"), stdin)
        assert status == 0, lines
        expected = self.kafkas(command.replace("NAME", "java"), stdin)
        assert (status, [line.replace("ours", "java") for line in lines]) == expected


@pytest.fixture(scope="module")
def tools() -> Iterator[Tools]:
    """The group `idle` has read three records of `tides`, and the group `busy` has a member."""
    with Broker(settings={"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}) as node:
        node.cli("topic", "create", "tides")
        node.cli("topic", "create", "a-topic-with-a-long-name", "--partitions=2", "--config=retention.ms=100000000")
        node.produce("tides", range(5))
        node.cli("consume", "tides", "--group=idle", "--from-beginning", "--max-messages=3")
        own = {"group.id": "busy", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        member = Consumer({**node.client_settings(), **own, "max.poll.interval.ms": 3_600_000})
        member.subscribe(["tides"])
        member.commit(message=member.consume(1, TIMEOUT)[0], asynchronous=False)
        yield Tools(node)
        member.close()


RESET = "kafka-consumer-groups.sh --reset-offsets --dry-run --group idle"
READ = "kafka-console-consumer.sh --topic tides"


@pytest.mark.parametrize("command", [
    "kafka-broker-api-versions.sh",
    "kafka-cluster.sh api-versions",
    "kafka-cluster.sh cluster-id",
    "kafka-configs.sh --describe --entity-type topics --entity-name a-topic-with-a-long-name",
    "kafka-configs.sh --describe --broker 1 --all",
    "kafka-configs.sh --describe --broker-defaults",
    "kafka-configs.sh --describe --broker-logger 1",
    "kafka-configs.sh --describe --group idle --all",
    "kafka-configs.sh --alter --broker-logger 1 --add-config root=INFO",
    "kafka-configs.sh --alter --broker-logger 1 --add-config missing=INFO",
    "kafka-configs.sh --alter --entity-type brokers --entity-default --delete-config log.roll.ms",
    "kafka-get-offsets.sh --topic-partitions tides,a-.*:1-",
    "kafka-get-offsets.sh --topic tides --time earliest-local",
    "kafka-get-offsets.sh --topic tides --time latest-tiered",
    "kafka-topics.sh --list",
    "kafka-topics.sh --list --exclude-internal",
    "kafka-topics.sh --list --topic none.*",
    "kafka-topics.sh --describe --topic a-.*",
    "kafka-topics.sh --describe --topic tides",
    "kafka-topics.sh --describe --topic a-.*,tides --topics-with-overrides",
    "kafka-topics.sh --describe --topic tides --at-min-isr-partitions",
    "kafka-topics.sh --describe --under-replicated-partitions",
    "kafka-topics.sh --describe --topic missing",
    "kafka-topics.sh --create --topic tides",
    "kafka-topics.sh --create --topic tides --if-not-exists",
    "kafka-topics.sh --delete --topic missing --if-exists",
    "kafka-topics.sh --list --describe",
    f"{READ} --from-beginning --max-messages 2",
    f"{READ} --partition 0 --offset 3 --timeout-ms 3000 --formatter-property print.timestamp=true",
    "kafka-console-consumer.sh --include ti.* --from-beginning --max-messages 5",
    "kafka-consumer-groups.sh --describe --all-groups",
    "kafka-consumer-groups.sh --describe --all-groups --members --verbose",
    "kafka-consumer-groups.sh --describe --all-groups --state",
    "kafka-consumer-groups.sh --list --state stable --type",
    f"{RESET} --all-topics --to-earliest",
    f"{RESET} --all-topics --to-current",
    f"{RESET} --topic tides:0 --shift-by -1 --export",
    f"{RESET} --topic tides --to-offset 99",
    f"{RESET} --topic tides --by-duration P1D",
    f"{RESET} --topic a-topic-with-a-long-name:1 --to-latest",
    "kafka-consumer-groups.sh --reset-offsets --execute --group busy --all-topics --to-latest",
])
def test_command_prints_the_same(tools: Tools, command: str) -> None:
    assert tools.ours(command) == tools.kafkas(command)


def test_changes_print_the_same_and_have_the_same_effect(tools: Tools, tmp_path: Path) -> None:
    tools.same_change("kafka-topics.sh --create --topic NAME")
    tools.same_change("kafka-configs.sh --alter --topic NAME --add-config cleanup.policy=[delete],retention.ms=-1")
    tools.same_change("kafka-configs.sh --describe --topic NAME")
    reader = ["parse.key=true", "parse.headers=true", "null.marker=nil", "ignore.error=true"]
    lines = "a:1,b:nil\tkey\tvalue\twith a tab\nnil\tnil\tnil\nno separators\n\n"
    flags = "".join(f" --reader-property {it}" for it in reader)
    tools.same_change(f"kafka-console-producer.sh --topic NAME{flags}", lines)
    flags = "".join(f" --formatter-property print.{it}=true" for it in ("key", "headers", "offset", "partition"))
    tools.same_change(f"kafka-console-consumer.sh --topic NAME --group NAME --from-beginning --max-messages 4{flags}")

    groups = "kafka-consumer-groups.sh --group NAME"
    for name in ("ours", "java"):
        (tmp_path / f"{name}.csv").write_text("tides,0,2\n")
    tools.same_change(f"{groups} --reset-offsets --from-file {tmp_path}/NAME.csv --execute")
    tools.same_change(f"{groups} --delete-offsets --topic NAME")
    tools.same_change(f"{groups} --describe")
    tools.same_change(f"{groups} --delete")
    tools.same_change("kafka-topics.sh --alter --topic NAME --partitions 2")
    tools.same_change("kafka-topics.sh --delete --topic NAME")
    assert tools.ours("kafka-topics.sh --list --topic ours,java") == (0, [""])
