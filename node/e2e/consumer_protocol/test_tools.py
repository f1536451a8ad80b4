"""Runs Apache Kafka's tools against a group of the consumer protocol."""

from harness import jars, java, run, wait_while_running
from harness.observer import Observer

from .member import Member, await_balance


def test_group_is_listed_described_reset_and_deleted(observer: Observer) -> None:
    def tool(name: str, *arguments: str) -> str:
        command = [*java(jars("tools.xml")), f"org.apache.kafka.tools.{name}", "--bootstrap-server", observer.bootstrap]
        return run(*command, *arguments)

    def groups(*arguments: str) -> list[list[str]]:
        lines = tool("consumer.group.ConsumerGroupCommand", *arguments).splitlines()
        return [line.split() for line in lines if line.startswith("tools")]

    topic = observer.create("tools", 1)
    producer = observer.producer({})
    producer.produce(topic, "1")
    assert producer.flush() == 0
    member = Member("librdkafka", observer.bootstrap, "tools", topic)
    await_balance([member], 1)
    wait_while_running(lambda: member.lines("committed"), "the commit")

    assert groups("--list", "--type", "consumer", "--state") == [["tools", "Consumer", "Stable"]]
    [state] = groups("--describe", "--group", "tools", "--state", "--verbose")
    assert state[3:] == ["uniform", "Stable", "2", "2", "1"]
    [row] = groups("--describe", "--group", "tools", "--members", "--verbose")
    assert row[-4:] == ["2", "tools:0", "2", "tools:0"]
    [row] = groups("--describe", "--group", "tools")
    assert row[:6] == ["tools", "tools", "0", "1", "1", "0"]

    member.leave()
    reset = groups("--reset-offsets", "--group", "tools", "--topic", topic, "--to-earliest", "--execute")
    assert reset == [["tools", "tools", "0", "0"]]
    assert "successful" in tool("consumer.group.ConsumerGroupCommand", "--delete", "--group", "tools")
    assert groups("--list") == []
