"""Tests one client against a broker with TLS, SASL, ACLs and quotas.

The client is a program that runs as `COMMAND TOPIC COUNT SETTING=VALUE...`. It produces the numbers below COUNT, reads
them in a group named after the topic, prints each on a line, and commits. If it fails, it prints the library's error to
standard error and exits with a nonzero status. The settings have librdkafka's names, or Java's for the Java client.

For `--extended`, it also honours `group.id`, `transactional.id`, `test.key.bytes` and `test.pause.ms` (a pause after
each record, while the consumer follows). It then prints `ROLE.throttle.ms=N` and `ROLE.reauthentications=N` for the
roles `producer` and `consumer`.
"""

import argparse
import dataclasses
import pathlib
import re
import subprocess
import sys
import uuid

from confluent_kafka import ConsumerGroupTopicPartitions
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from connect_cluster import write_properties
from harness import Checks, expect_equal
from observer import SILENT, TIMEOUT
from secure_broker import SecureNode, for_java, password, started

LOGIN_FAILED = "authentication.?(failed|error)"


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
        return topic, subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)

    def succeeds(self, settings: dict[str, str], count: int = 20) -> dict[str, int]:
        """Asserts that each record arrives once and in order, and is committed. Returns the client's statistics."""
        topic, result = self.run(settings, count, "alice")
        assert result.returncode == 0, result.stderr[-1500:]
        lines = result.stdout.split()
        expect_equal(list(range(count)), [int(line) for line in lines if "=" not in line])
        offsets = self.admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(topic)])[topic].result(TIMEOUT)
        (committed,) = offsets.topic_partitions
        assert committed.offset >= count, committed
        return {key: int(value) for key, _, value in (line.partition("=") for line in lines) if value}

    def fails(self, settings: dict[str, str], error: str, prefix: str = "alice") -> None:
        _, result = self.run(settings, 1, prefix)
        assert result.returncode != 0, "the client succeeded"
        assert re.search(error, result.stderr, re.IGNORECASE), f"expected {error} in: {result.stderr[-1500:]}"
        expect_equal("", result.stdout)


def administer(node: SecureNode, arguments: str, stdin: str = "") -> None:
    config = write_properties(node.directory / "admin.properties", node.login("admin"))
    command = [node.program, *arguments.split(), "--bootstrap-server", node.address, "--command-config", config]
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert result.returncode == 0, f"tidelog {arguments}: {result.stderr}"


def check_scram(client: Client, checks: Checks) -> None:
    for mechanism in ("SCRAM-SHA-256", "SCRAM-SHA-512"):
        with checks.check(f"{client.name}: produces and consumes in a group with TLS and {mechanism}"):
            client.succeeds(client.node.login("alice", mechanism))
    with checks.check(f"{client.name}: reports a wrong password"):
        client.fails(client.node.login("alice") | {"sasl.password": password("wrong")}, LOGIN_FAILED)


def check_extended(client: Client, checks: Checks) -> None:
    node, name, alice = client.node, client.name, client.node.login("alice")
    with checks.check(f"{name}: mutual TLS accepts only a trusted certificate"):
        client.succeeds(node.certificate(node.trusted / "alice.pem"))
        client.fails(node.certificate(node.untrusted / "alice.pem"), "alert")
    with checks.check(f"{name}: PLAIN accepts only the right password"):
        client.succeeds(node.login("alice", "PLAIN"))
        client.fails(node.login("alice", "PLAIN") | {"sasl.password": password("wrong")}, LOGIN_FAILED)
    with checks.check(f"{name}: OAUTHBEARER accepts only a token for this audience"):
        client.succeeds(node.oauth("alice", "tidelog"))
        client.fails(node.oauth("alice", "another"), "invalid_token")
    for login in (alice, node.oauth("alice", "tidelog")):
        with checks.check(f"{name}: re-authenticates with {login['sasl.mechanism']} under load") as notes:
            statistics = client.succeeds(login | node.tls("REAUTH") | {"test.pause.ms": "2"}, 5000)
            expect_positive(statistics, "reauthentications", notes)
    with checks.check(f"{name}: reports a denied topic and a denied group"):
        client.fails(alice | {"group.id": "alice-group"}, "topic.?authorization", prefix="bob")
        client.fails(alice | {"group.id": "bob-group"}, "group.?authorization")
    with checks.check(f"{name}: a transaction needs ACLs for its id, its topic and its group"):
        client.succeeds(alice | {"transactional.id": "alice-1"})
        client.fails(alice | {"transactional.id": "bob-1"}, "transactional.?id.?authorization")
        client.fails(alice | {"transactional.id": "alice-2"}, "topic.?authorization", prefix="bob")
        client.fails(alice | {"transactional.id": "alice-3", "group.id": "bob-group"}, "group.?authorization")
    with checks.check(f"{name}: only the client id with a quota reports throttle times") as notes:
        rates = "--producer-byte-rate 20000 --consumer-byte-rate 20000"
        administer(node, f"quota set --user alice --client-id limited {rates}")
        large = alice | {"test.key.bytes": "1000"}
        expect_equal({0}, set(client.succeeds(large, 300).values()))
        expect_positive(client.succeeds(large | {"client.id": "limited"}, 300), "throttle.ms", notes)


def expect_positive(statistics: dict[str, int], name: str, notes: list[str]) -> None:
    for key in (f"producer.{name}", f"consumer.{name}"):
        assert statistics[key] > 0, statistics
        notes.append(f"{key}={statistics[key]}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--extended", action="store_true", help="test the other mechanisms, ACLs and quotas")
    parser.add_argument("tidelog")
    parser.add_argument("directory", type=pathlib.Path)
    parser.add_argument("name")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    node, checks = SecureNode(options.tidelog, options.directory), Checks()
    with started(node):
        administer(node, "user create alice --password-file -", password("alice"))
        administer(node, "acl add --allow-principal User:alice --producer --consumer --resource-pattern-type prefixed "
                         "--topic alice- --group alice- --transactional-id alice-")
        client = Client(options.name, options.command, node, AdminClient({**node.login("admin")}, logger=SILENT))
        (check_extended if options.extended else check_scram)(client, checks)
        with checks.check(f"{client.name}: the broker logged no error, password or token"):
            node.is_fine()
            audit = (node.directory / "audit").read_text()
            assert "User:alice" in audit, audit[-500:]
            # Every JWT starts with "eyJ".
            expect_equal([], re.findall(r".*(?:-secret|eyJ\w+\.).*", node.log() + audit))
    return 1 if checks.failed else 0


if __name__ == "__main__":
    sys.exit(main())
