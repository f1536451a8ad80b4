"""Manages topics and groups, produces and consumes with tidelog's own commands."""

import json
import re
import subprocess

import pytest
from harness import Broker, Program, attempt, wait_until

pytestmark = pytest.mark.quick

LINES = [f"{number} of three thousand\n" for number in range(1, 3001)]
EVERYTHING = ("--from-beginning", "--exit-at-end")


@pytest.fixture(autouse=True)
def topics(node: Broker) -> None:
    created = node.cli("topic", "create", "a", "--partitions", 3, "--config", "max.message.bytes=65536")
    assert created == "created topic a\n"
    assert node.cli("topic", "create", "b", "--partitions", 1) == "created topic b\n"


def failure(node: Broker, *arguments: object, stdin: str = "") -> str:
    result = attempt(node.program, "--log", "warn", *arguments, "--bootstrap-server", node.address, stdin=stdin)
    assert result.returncode != 0, result
    return result.stderr


def consumer(node: Broker, *flags: object) -> Program:
    return Program(node.program, "--log", "warn", "consume", "b", "--bootstrap-server", node.address, *flags)


def fill(node: Broker) -> None:
    """Writes the lines to topic `b`, and kills the broker."""
    assert node.cli("produce", "b", "-v", stdin="".join(LINES)) == "".join(f"b/0@{n}\n" for n in range(len(LINES)))
    node.kill_and_restart()


def test_topics_are_listed_and_described(node: Broker) -> None:
    assert node.cli("topic", "list") == "a\nb\n"
    text = node.cli("topic", "describe", "a")
    assert re.search(r"(?m)^topic a  id [\w-]+  partitions 3$", text)
    assert len(re.findall(r"(?m)^partition [0-2]  leader 1  epoch \d+  replicas 1  in sync 1$", text)) == 3
    assert "config max.message.bytes=65536" in text.splitlines()
    topic = json.loads(node.cli("topic", "describe", "a", "--json"))
    assert len(topic["partitions"]) == 3
    assert {"name": "max.message.bytes", "value": "65536", "is_default": False} in topic["configs"]


def test_invalid_topic_commands_name_the_mistake_and_change_nothing(node: Broker) -> None:
    assert "already exists" in failure(node, "topic", "create", "a")
    assert "compression.type" in failure(node, "topic", "create", "c", "--config", "compression.type=brotli")
    assert "nonsense" in failure(node, "topic", "create", "c", "--config", "nonsense=1")
    assert "replication" in failure(node, "topic", "create", "c", "--replication-factor", 3)
    assert "not there" in failure(node, "topic", "describe", "not there")
    assert "missing" in failure(node, "topic", "delete", "missing")
    assert node.cli("topic", "list") == "a\nb\n"


def test_consume_starts_at_an_offset_or_a_timestamp(node: Broker) -> None:
    fill(node)
    assert node.cli("consume", "b", *EVERYTHING) == "".join(LINES)
    assert node.cli("consume", "b", "--offset", 2990, "--exit-at-end") == "".join(LINES[2990:])
    assert node.cli("consume", "b", "--offset", 100, "--max-messages", 5) == "".join(LINES[100:105])
    assert node.cli("consume", "b", "--offset", "end", "--exit-at-end") == ""
    rows = [line.split() for line in node.cli("consume", "b", *EVERYTHING, "--format", r"%T %o\n").splitlines()]
    middle = int(rows[1499][0])
    first = next(offset for time, offset in rows if int(time) >= middle)
    assert node.cli("consume", "b", "--from-timestamp", middle, "--max-messages", 1, "--format", "%o") == first


def test_produce_explains_a_timestamp_that_is_out_of_range(node: Broker) -> None:
    limits = [f"--config=message.timestamp.{side}.max.ms=0" for side in ("before", "after")]
    assert node.cli("topic", "create", "narrow", *limits) == "created topic narrow\n"
    # The record is appended some milliseconds after it got its timestamp.
    message = failure(node, "produce", "narrow", stdin="late\n")
    assert re.search("INVALID_TIMESTAMP, .* is out of range.*raise message.timestamp.after.max.ms", message)


def test_records_are_printed_as_json_until_they_are_deleted_from_an_altered_topic(node: Broker) -> None:
    node.cli("produce", "a", "--partition", 2, "--key-separator", "=", stdin="k1=v1\nno key\nk3=\n")
    records = map(json.loads, node.cli("consume", "a", *EVERYTHING, "--json").splitlines())
    fields = [(it["topic"], it["partition"], it["offset"], it["key"], it["value"]) for it in records]
    assert fields == [("a", 2, 0, "k1", "v1"), ("a", 2, 1, None, "no key"), ("a", 2, 2, "k3", "")]
    node.cli("topic", "alter", "a", "--partitions", 4, "--config", "retention.ms=3600000")
    text = node.cli("topic", "describe", "a")
    assert text.count("\npartition ") == 4 and "config retention.ms=3600000" in text.splitlines()
    refusal = failure(node, "topic", "alter", "a", "--partitions", 2, "--config=retention.ms=1", "--accept-data-loss")
    assert "would not be an increase" in refusal
    assert "config retention.ms=3600000" in node.cli("topic", "describe", "a").splitlines()
    node.cli("topic", "delete-records", "a", "--before", "end")
    assert node.cli("consume", "a", *EVERYTHING) == ""
    node.kill_and_restart()
    assert "config retention.ms=3600000" in node.cli("topic", "describe", "a").splitlines()
    assert node.cli("consume", "a", *EVERYTHING) == ""


def test_consume_waits_for_records_and_only_a_deleted_topic_is_gone_after_a_kill(node: Broker) -> None:
    fill(node)
    waiting = consumer(node, "--offset", 3000, "--max-messages", 2).spawn(stdout=subprocess.PIPE)
    node.cli("produce", "b", stdin="late one\nlate two\n")
    assert waiting.communicate(timeout=30)[0] == b"late one\nlate two\n" and waiting.returncode == 0
    node.cli("produce", "a", stdin="deleted\n")
    assert node.cli("topic", "delete", "a") == "deleted topic a\n"
    assert node.cli("topic", "list") == "b\n"
    node.kill_and_restart()
    assert node.cli("topic", "list") == "b\n"
    assert node.cli("consume", "b", *EVERYTHING).count("\n") == 3002


def test_group_is_consumed_with_described_reset_and_deleted(node: Broker) -> None:
    fill(node)
    group = ("--group", "readers")
    assert node.cli("consume", "b", *group, "--from-beginning", "--max-messages", 10) == "".join(LINES[:10])
    node.cli("consume", "b", *group, "--max-messages", 90)
    with consumer(node, *group):
        wait_until(lambda: "read by tidelog-cli" in node.cli("group", "describe", "readers"), "the member")
        assert "stop them first" in failure(node, "group", "reset-offsets", "readers", "--to-earliest")
    # The member was killed, so this one waits until its session has expired.
    node.cli("consume", "b", *group, "--exit-at-end")
    assert "beyond the end" in failure(node, "group", "reset-offsets", "readers", "--to-offset", 9999999)
    node.cli("group", "reset-offsets", "readers", "--to-offset", 100, "--execute")
    # A member leaves as soon as it notices that its output is closed, which takes more than a pipe holds.
    member = consumer(node, *group, "--format", rf"%s\n{'0' * 1000}\n")
    output = member.spawn(stdout=subprocess.PIPE).stdout
    assert output and output.readline().decode() == LINES[100]
    output.close()
    member.wait()
    assert node.cli("group", "list") == "readers  Empty\n"
    assert node.cli("group", "delete", "readers") == "deleted group readers\n"
    assert node.cli("group", "list") == ""
