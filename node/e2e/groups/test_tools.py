"""Operates consumer groups (KIP-848) and share groups with Kafka's tools and with tidelog's."""

import json
import re
import subprocess
from typing import Any

import pytest
from confluent_kafka import Consumer
from harness import TIMEOUT, Broker, attempt, http_request, jars, java, wait_until

TOOLS = "org.apache.kafka.tools"
CONFIGS = "org.apache.kafka.tools.ConfigCommand"
GROUPS = f"{TOOLS}.GroupsCommand"
CONSUMER_GROUPS = f"{TOOLS}.consumer.group.ConsumerGroupCommand"
SHARE_GROUPS = f"{TOOLS}.consumer.group.ShareGroupCommand"
SHARE_CONSUMER = f"{TOOLS}.consumer.ConsoleShareConsumer"
CONSUMER = f"{TOOLS}.consumer.ConsoleConsumer"


def tool(node: Broker, name: str, arguments: str) -> list[str]:
    """Runs one of Kafka's tools, and returns the lines that it prints, with single spaces between their words."""
    result = attempt(*java(jars("tools.xml")), name, "--bootstrap-server", node.address, *arguments.split())
    assert result.returncode == 0 and "Error:" not in result.stdout, (result.stdout + result.stderr)[-2000:]
    return [" ".join(line.split()) for line in result.stdout.splitlines() if line.strip()]


def describe(node: Broker, group: str) -> Any:
    return json.loads(node.cli("group", "describe", group, "--json"))


def progress(node: Broker, group: str) -> list[tuple[int, int]]:
    return [(row["position"], row["lag"]) for row in describe(node, group)["positions"]]


def failure(node: Broker, *arguments: object) -> str:
    result: subprocess.CompletedProcess[str] = attempt(node.program, *arguments, "-b", node.address)
    assert result.returncode == 1, result
    return result.stderr


def page(node: Broker, path: str) -> str:
    return str(http_request("GET", f"http://{node.admin_address}{path}")[1])


def join_consumer_group(node: Broker) -> Consumer:
    """Returns a member of the group `readers` that has committed the first four records."""
    own = {"group.id": "readers", "group.protocol": "consumer", "auto.offset.reset": "earliest"}
    consumer = Consumer({**node.client_settings(), **own, "enable.auto.commit": False})
    consumer.subscribe(["jobs"])
    consumer.commit(message=consumer.consume(4, TIMEOUT)[-1], asynchronous=False)
    return consumer


def test_kafkas_tools_operate_both_types() -> None:
    with Broker(settings={"offsets.topic.num.partitions": 1}) as node:
        node.create_topic("jobs")
        node.produce("jobs", range(10))
        # ConfigCommand finds the groups that have configs with ListConfigResources.
        tool(node, CONFIGS, "--alter --group workers --add-config share.auto.offset.reset=earliest")
        assert "share.auto.offset.reset=earliest" in "".join(tool(node, CONFIGS, "--describe --entity-type groups"))
        assert len(tool(node, SHARE_CONSUMER, "--topic jobs --group workers --max-messages 10")) == 10

        consumer = join_consumer_group(node)
        assert sorted(tool(node, GROUPS, "--list")[1:]) == ["readers Consumer consumer", "workers Share share"]
        assert tool(node, CONSUMER_GROUPS, "--describe --group readers")[1].startswith("readers jobs 0 4 10 6 ")
        consumer.close()

        tool(node, SHARE_GROUPS, "--reset-offsets --group workers --topic jobs --to-earliest --execute")
        node.kill()
        node.start()
        assert tool(node, SHARE_GROUPS, "--describe --group workers")[-1] == "workers jobs 0 0 10"
        assert "Empty" in tool(node, SHARE_GROUPS, "--describe --group workers --state")[-1]

        # Kafka's formatter reads the group's records, of types 10 to 15.
        formatter = f"--formatter {TOOLS}.consumer.ShareGroupMessageFormatter"
        records = f"--partition 0 --offset earliest --max-messages {node.count('__consumer_offsets')}"
        text = "".join(tool(node, CONSUMER, f"--topic __consumer_offsets {records} {formatter}"))
        assert set(re.findall(r'"type":(\d+)', text)) == {str(number) for number in range(10, 16)}
        assert re.search(r'"initializedTopics":\[\{"topicId":"[\w-]+","topicName":"jobs","partitions":\[0\]', text)

        tool(node, SHARE_GROUPS, "--delete-offsets --group workers --topic jobs")
        assert progress(node, "workers") == []
        tool(node, SHARE_GROUPS, "--delete --group workers")
        assert node.cli("group", "list") == "readers  Empty  type consumer\n"
        node.assert_healthy()


@pytest.mark.quick
def test_tidelogs_tools_operate_both_types() -> None:
    with Broker(settings={"offsets.topic.num.partitions": 1}) as node:
        node.create_topic("jobs")
        node.produce("jobs", range(10))
        consumer = join_consumer_group(node)
        readers = describe(node, "readers")
        assert (readers["type"], readers["protocol"], len(readers["members"])) == ("consumer", "uniform", 1)
        assert progress(node, "readers") == [(4, 6)]
        assert "while it has members" in failure(node, "group", "reset-offsets", "readers", "--to-earliest")
        consumer.close()
        node.cli("group", "reset-offsets", "readers", "--shift-by=-1", "--execute")
        assert progress(node, "readers") == [(3, 7)]
        assert "not a share group" in failure(node, "group", "reset-offsets", "readers", "--to-latest", "--share")

        node.cli("group", "reset-offsets", "workers", "--share", "--topic=jobs", "--to-offset=2", "--execute")
        node.cli("group", "reset-offsets", "workers", "--shift-by=1", "--execute")
        assert node.cli("group", "describe", "workers").splitlines()[1] == "jobs 0  start 3  end 10  lag 7  members 0"
        assert node.cli("group", "list") == "readers  Empty  type consumer\nworkers  Empty  type share\n"
        wait_until(lambda: 'lag{group="workers",topic="jobs"} 7' in page(node, "/metrics"), "the lag")

        file = node.directory / "workers.properties"
        file.write_text("group=workers\nshare.delivery.count.limit=11\n")
        assert "group.share.max.delivery.count.limit (10)" in failure(node, "apply", "-f", file)
        file.write_text("group=workers\nshare.delivery.count.limit=3\n")
        assert node.cli("apply", "-f", file) == "group workers: changed\n  + share.delivery.count.limit=3\n"
        assert node.cli("apply", "-f", file) == "group workers: unchanged\n"
        assert "Start offset" in (console := page(node, "/group?name=workers")) and "delivery.count.limit" in console
        assert "consumer protocol" in page(node, "/groups")
        node.cli("group", "alter", "workers", "--delete-config=share.delivery.count.limit")
        assert "share.delivery.count.limit=5  (default)\n" in node.cli("group", "configs", "workers")

        for group in ("readers", "workers"):
            node.cli("group", "delete-offsets", group, "--topic=jobs")
            assert progress(node, group) == []
            node.cli("group", "delete", group)
        assert node.cli("group", "list") == ""
        node.assert_healthy()
