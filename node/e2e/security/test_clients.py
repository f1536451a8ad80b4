"""Tests each client against a broker with TLS, SASL, ACLs and quotas.

A client is a program that runs as `COMMAND TOPIC COUNT SETTING=VALUE...`. It produces the numbers below COUNT, reads
them in a group named after the topic, prints each on a line, and commits. If it fails, it prints the library's error to
standard error and exits with a nonzero status. The settings have librdkafka's names, or Java's for the Java client.

In the extended tests, it honours `group.id`, `transactional.id`, `test.key.bytes` and `test.pause.ms` (a pause
after each record, while the consumer follows). It then prints `ROLE.throttle.ms=N` and `ROLE.reauthentications=N` for
the roles `producer` and `consumer`.
"""

import dataclasses
import re
import subprocess
import sys
import uuid
from collections.abc import Iterator

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from harness import TIMEOUT, attempt, java, need, write_properties
from harness.install import CLIENTS, go_clients, node_js
from harness.kafka import compile_java
from harness.observer import SILENT

from .secure_broker import SecureNode, for_java, password

LOGIN_FAILED = "authentication.?(failed|error)"
QUICK = [pytest.param(name, marks=pytest.mark.quick) for name in ("kcat", "librdkafka", "java")]
NAMES = [*QUICK, "kafka-python", "aiokafka", "franz-go", "sarama", "kafka-go", "kafkajs"]

every_client = pytest.mark.parametrize("client", NAMES, indirect=True)
extended = pytest.mark.parametrize("client", ["librdkafka-extended", "java-extended"], indirect=True)


@dataclasses.dataclass
class Client:
    name: str
    command: list[str]
    node: SecureNode
    admin: AdminClient

    def run(self, settings: dict[str, str], count: int, prefix: str) -> tuple[str, subprocess.CompletedProcess[str]]:
        topic = f"{prefix}-{uuid.uuid4()}"
        self.admin.create_topics([NewTopic(topic, 1, 1)])[topic].result(TIMEOUT)
        command = list(self.command)
        if self.name == "java":
            url = settings.get("sasl.oauthbearer.token.endpoint.url", "")
            command.insert(1, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}")
            settings = for_java(settings)
        command += [topic, str(count), *(f"{key}={value}" for key, value in settings.items())]
        return topic, attempt(*command)

    def succeeds(self, settings: dict[str, str], count: int = 20) -> dict[str, int]:
        """Asserts that each record arrives once and in order, and is committed. Returns the client's statistics."""
        topic, result = self.run(settings, count, "alice")
        assert result.returncode == 0, result.stderr[-1500:]
        lines = result.stdout.split()
        assert [int(line) for line in lines if "=" not in line] == list(range(count))
        offsets = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(topic)])[topic].result(TIMEOUT)
        (committed,) = offsets.topic_partitions
        assert committed.offset >= count, committed
        return {key: int(value) for key, _, value in (line.partition("=") for line in lines) if value}

    def fails(self, settings: dict[str, str], error: str, prefix: str = "alice") -> None:
        _, result = self.run(settings, 1, prefix)
        assert result.returncode != 0, "the client succeeded"
        assert re.search(error, result.stderr, re.IGNORECASE), f"expected {error} in: {result.stderr[-1500:]}"
        assert result.stdout == ""


def administer(node: SecureNode, arguments: str, stdin: str = "") -> None:
    config = write_properties(node.directory / "admin.properties", node.login("admin"))
    node.cli(*arguments.split(), "--command-config", config, stdin=stdin)


def command_of(name: str) -> list[str]:
    if name == "java":
        # OAUTHBEARER needs jose4j and Jackson, which kafka-clients alone does not bring.
        return [*java(*compile_java("security/RoundTrip.java", "tools.xml")), "RoundTrip"]
    if name in ("franz-go", "sarama", "kafka-go"):
        return [go_clients(), "secure", name]
    if name == "kcat":
        need("need_kcat")
    return node_js("secure.js") if name == "kafkajs" else [sys.executable, str(CLIENTS / "python/secure.py"), name]


@pytest.fixture(scope="module")
def client(request: pytest.FixtureRequest) -> Iterator[Client]:
    """Gives each client its own broker, which must log no error, password or token."""
    name = request.param.removesuffix("-extended")
    with SecureNode() as node:
        administer(node, "user create alice --password-file -", password("alice"))
        administer(node, "acl add --allow-principal User:alice --producer --consumer --resource-pattern-type prefixed "
                         "--topic alice- --group alice- --transactional-id alice-")
        yield Client(name, command_of(name), node, AdminClient({**node.login("admin")}, logger=SILENT))
        node.assert_healthy()
        # The node writes the audit file once a second, and when it stops.
        node.stop()
        audit = (node.directory / "audit").read_text()
        assert "User:alice" in audit
        # Every JWT starts with "eyJ".
        assert not re.findall(r".*(?:-secret|eyJ\w+\.).*", node.log() + audit)


@every_client
def test_scram_accepts_only_the_right_password(client: Client) -> None:
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        client.succeeds(client.node.login("alice", mechanism))
    # Like Kafka, the broker closes the connection after its response. kafka-python drops a response that it reads
    # together with the end of the stream.
    error = f"{LOGIN_FAILED}|socket disconnected" if client.name == "kafka-python" else LOGIN_FAILED
    client.fails(client.node.login("alice") | {"sasl.password": password("wrong")}, error)
    assert "authentication failed: unknown user or wrong password" in client.node.log()


@extended
def test_other_mechanisms_accept_only_valid_credentials(client: Client) -> None:
    node = client.node
    client.succeeds(node.certificate(node.trusted / "alice.pem"))
    client.fails(node.certificate(node.untrusted / "alice.pem"), "alert")
    client.succeeds(node.login("alice", "PLAIN"))
    client.fails(node.login("alice", "PLAIN") | {"sasl.password": password("wrong")}, LOGIN_FAILED)
    client.succeeds(node.oauth("alice", "tidelog"))
    client.fails(node.oauth("alice", "another"), "invalid_token")


@extended
def test_client_reauthenticates_under_load(client: Client) -> None:
    for login in (client.node.login("alice"), client.node.oauth("alice", "tidelog")):
        statistics = client.succeeds(login | client.node.tls("REAUTH") | {"test.pause.ms": "2"}, 5000)
        assert statistics["producer.reauthentications"] > 0 and statistics["consumer.reauthentications"] > 0


@extended
def test_topics_groups_and_transactional_ids_need_acls(client: Client) -> None:
    alice = client.node.login("alice")
    client.fails(alice | {"group.id": "alice-group"}, "topic.?authorization", prefix="bob")
    client.fails(alice | {"group.id": "bob-group"}, "group.?authorization")
    client.succeeds(alice | {"transactional.id": "alice-1"})
    client.fails(alice | {"transactional.id": "bob-1"}, "transactional.?id.?authorization")
    client.fails(alice | {"transactional.id": "alice-2"}, "topic.?authorization", prefix="bob")
    client.fails(alice | {"transactional.id": "alice-3", "group.id": "bob-group"}, "group.?authorization")


@extended
def test_only_the_client_id_with_a_quota_is_throttled(client: Client) -> None:
    rates = "--producer-byte-rate 20000 --consumer-byte-rate 20000"
    administer(client.node, f"quota set --user alice --client-id limited {rates}")
    large = client.node.login("alice") | {"test.key.bytes": "1000"}
    assert set(client.succeeds(large, 300).values()) == {0}
    statistics = client.succeeds(large | {"client.id": "limited"}, 300)
    assert statistics["producer.throttle.ms"] > 0 and statistics["consumer.throttle.ms"] > 0
