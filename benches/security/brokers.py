"""Starts the brokers of the benchmark on loopback. tidelog and Apache Kafka get the same security settings."""

import contextlib
import dataclasses
import os
import pathlib
import socket
import subprocess
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import admin
from confluent_kafka.cimpl import NewTopic

#: How long any one step may take, in seconds.
TIMEOUT = 120
USER, PASSWORD = "bench", "bench-secret"
#: The prefix of the topics and groups that the user may access.
PREFIX = "bench-"


@dataclasses.dataclass
class Broker:
    name: str
    pid: int
    ports: dict[str, int]
    #: The settings of the measured clients.
    client: dict[str, Any]
    admin: admin.AdminClient
    topics: int = 0

    def cpu_seconds(self) -> float:
        fields = pathlib.Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    @contextlib.contextmanager
    def topic(self, partitions: int) -> Iterator[str]:
        self.topics += 1
        name = f"{PREFIX}{self.topics}"
        self.admin.create_topics([NewTopic(name, partitions, 1)])[name].result(TIMEOUT)
        yield name
        self.admin.delete_topics([name])[name].result(TIMEOUT)


def free_ports(*names: str) -> dict[str, int]:
    with contextlib.ExitStack() as stack:
        return {name: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for name in names}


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
        ports = free_ports("PLAINTEXT")
        flags = ["--data-dir", str(self.directory / name), "--listen", f"127.0.0.1:{ports['PLAINTEXT']}"]
        return self.start(name, [program, "node", *flags], ports)

    def secure(self, name: str, program: str) -> Broker:
        ports = free_ports("PLAINTEXT", "SASL_SSL", "SASL_PLAINTEXT")
        flags = [f"--config={key}={value}" for key, value in self.settings(ports).items()]
        return self.start(name, [program, "node", "--data-dir", str(self.directory / name), *flags], ports)

    def kafka(self, name: str, jars: str) -> Broker:
        ports = free_ports("PLAINTEXT", "SASL_SSL", "SASL_PLAINTEXT", "CONTROLLER")
        login = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        settings = self.settings(ports) | {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@127.0.0.1:{ports['CONTROLLER']}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": ",".join(f"{it}:{it.replace('CONTROLLER', 'PLAINTEXT')}" for it in ports),
            "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config": login,
            "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config": login,
            "log.dirs": self.directory / name,
            "offsets.topic.replication.factor": 1,
        }
        file = self.directory / "server.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        # The heap size and the collector of Kafka's start script.
        java = ["java", "-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-cp", f"{jars}/*"]
        arguments = ["format", "--cluster-id", "dGlkZWxvZy1zZWN1cml0eQ", "--config", str(file)]
        subprocess.run([*java, "kafka.tools.StorageTool", *arguments], check=True, stdout=subprocess.DEVNULL)
        return self.start(name, [*java, "kafka.Kafka", str(file)], ports)

    def settings(self, ports: dict[str, int]) -> dict[str, object]:
        return {
            "listeners": ",".join(f"{name}://127.0.0.1:{port}" for name, port in ports.items()),
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": self.directory / "broker.pem",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            # The benchmark creates the user, the ACLs and the topics through the plaintext listener.
            "super.users": "User:ANONYMOUS",
        }

    def start(self, name: str, command: list[str], ports: dict[str, int]) -> Broker:
        log = self.directory / f"{name}.log"
        with log.open("wb") as output:
            process = self.stack.enter_context(subprocess.Popen(command, stdout=output, stderr=output))
        self.stack.callback(process.kill)
        deadline = time.monotonic() + TIMEOUT
        while True:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", ports["PLAINTEXT"])) == 0:
                    break
            if process.poll() is not None or time.monotonic() > deadline:
                raise SystemExit(f"The broker {name} did not start: {log.read_text()[-1000:]}")
            time.sleep(0.1)
        client: dict[str, Any] = {"bootstrap.servers": f"127.0.0.1:{ports['PLAINTEXT']}", "log_level": 0}
        broker = Broker(name, process.pid, ports, client, admin.AdminClient(client))
        if "SASL_SSL" in ports:
            create_user_and_acls(broker, self.acls)
            broker.client |= {
                "bootstrap.servers": f"127.0.0.1:{ports['SASL_SSL']}",
                "security.protocol": "SASL_SSL",
                "ssl.ca.location": str(self.directory / "ca.crt"),
                "sasl.mechanism": "SCRAM-SHA-256",
                "sasl.username": USER,
                "sasl.password": PASSWORD,
            }
        return broker
