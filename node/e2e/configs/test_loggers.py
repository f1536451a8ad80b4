"""Changes a broker's log levels with Kafka's tool."""

import pytest
from harness import Broker, jars, java, run


@pytest.mark.quick
def test_kafkas_tool_changes_the_log_level() -> None:
    with Broker() as node:
        tool = [*java(jars("tools.xml")), "org.apache.kafka.tools.ConfigCommand", "--bootstrap-server", node.address]
        levels = "kafka.network=DEBUG,kafka.request.logger=DEBUG,tidelog.peer=FATAL"
        run(*tool, "--alter", "--entity-type", "broker-loggers", "--entity-name", 1, "--add-config", levels)
        node.cli("topic", "list")
        assert "client connection opened" in node.log() and "api=Metadata" in node.log()
