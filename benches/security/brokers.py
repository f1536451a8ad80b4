"""Starts the brokers of the benchmark on loopback. tidelog and Apache Kafka get the same security settings."""

import contextlib
import dataclasses
import pathlib
from collections.abc import Iterator
from typing import Any

import harness
from confluent_kafka import admin
from confluent_kafka.cimpl import NewTopic
from harness import TIMEOUT
from harness.kafka import BROKER_JVM

USER, PASSWORD = "bench", "bench-secret"
#: The prefix of the topics and groups that the user may access.
PREFIX = "bench-"
LISTENERS = ("PLAINTEXT", "SASL_SSL", "SASL_PLAINTEXT")


@dataclasses.dataclass
class Broker:
    name: str
    server: harness.Broker
    #: The settings of the measured clients.
    client: dict[str, Any]
    admin: admin.AdminClient
    topics: int = 0

    @contextlib.contextmanager
    def topic(self, partitions: int) -> Iterator[str]:
        self.topics += 1
        name = f"{PREFIX}{self.topics}"
        self.admin.create_topics([NewTopic(name, partitions, 1)])[name].result(TIMEOUT)
        yield name
        self.admin.delete_topics([name])[name].result(TIMEOUT)


def create_user_and_acls(broker: Broker, count: int) -> None:
    """Three ACLs belong to the user. The rest, half literal and half prefixed, belong to other tenants."""
    api: Any = admin  # The package does not export these classes to type checkers.
    credential = api.ScramCredentialInfo(api.ScramMechanism.SCRAM_SHA_256, 4096)
    user = api.UserScramCredentialUpsertion(USER, credential, PASSWORD.encode())
    broker.admin.alter_user_scram_credentials([user])[USER].result(TIMEOUT)
    rules = [(kind, PREFIX, "PREFIXED", USER, operation)
             for kind, operation in (("TOPIC", "READ"), ("TOPIC", "WRITE"), ("GROUP", "READ"))]
    rules += [("TOPIC", f"{PREFIX}{it}-other", ("LITERAL", "PREFIXED")[it % 2], f"tenant-{it % 1000}", "READ")
              for it in range(count - len(rules))]
    acls = [api.AclBinding(kind, name, pattern, f"User:{principal}", "*", operation, "ALLOW")
            for kind, name, pattern, principal, operation in rules]
    for start in range(0, len(acls), 1000):
        for result in broker.admin.create_acls(acls[start:start + 1000]).values():
            result.result(TIMEOUT)


@dataclasses.dataclass
class Launcher:
    """Starts brokers that run until `stack` is closed. `directory` holds the certificates already."""

    stack: contextlib.ExitStack
    directory: pathlib.Path
    acls: int

    def plaintext(self, name: str, program: str) -> Broker:
        return self.start(name, harness.Broker(program=program, directory=self.directory / name))

    def secure(self, name: str, program: str) -> Broker:
        return self.start(name, harness.Broker(program=program, **self.secure_options(name)))

    def kafka(self, name: str, jars: str) -> Broker:
        kafka = harness.Kafka(pathlib.Path(jars), BROKER_JVM, **self.secure_options(name))
        login = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        kafka.settings |= {f"listener.name.{it.lower()}.scram-sha-256.sasl.jaas.config": login for it in LISTENERS[1:]}
        return self.start(name, kafka)

    def secure_options(self, name: str) -> dict[str, Any]:
        settings = {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.directory / "broker.pem",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            # The benchmark creates the user, the ACLs and the topics through the plaintext listener.
            "super.users": "User:ANONYMOUS",
        }
        return {"settings": settings, "listeners": LISTENERS, "directory": self.directory / name}

    def start(self, name: str, server: harness.Broker) -> Broker:
        self.stack.enter_context(server)
        client: dict[str, Any] = {"bootstrap.servers": server.address, "log_level": 0}
        broker = Broker(name, server, client, admin.AdminClient(client))
        if "SASL_SSL" in server.addresses:
            create_user_and_acls(broker, self.acls)
            broker.client |= {
                "bootstrap.servers": server.addresses["SASL_SSL"],
                "security.protocol": "SASL_SSL",
                "ssl.ca.location": str(self.directory / "ca.crt"),
                "sasl.mechanism": "SCRAM-SHA-256",
                "sasl.username": USER,
                "sasl.password": PASSWORD,
            }
        return broker
