"""Starts Apache Kafka's broker, Connect worker and tools, and compiles Java programs."""

import functools
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from .broker import Broker
from .install import CLIENTS, jars
from .process import Server, Settings, free_address, run, scratch_directory, write_properties
from .worker import Worker

LOGGER = ("org.slf4j:slf4j-api:2.0.20", "org.slf4j:slf4j-simple:2.0.20")
MIRROR_MAKER = "org.apache.kafka:connect-mirror:4.4.0"
#: The release whose records the Postgres source reproduces.
DEBEZIUM = "io.debezium:debezium-connector-postgres:3.7.1.Final"
JSON_CONVERTER = "org.apache.kafka.connect.json.JsonConverter"
CLUSTER_ID = "dGlkZWxvZy1jb25uZWN0cw"

#: JVM options for short tests.
FAST_START = ("-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
#: JVM options for benchmarks, as in Kafka's start scripts.
BROKER_JVM = ("-Xms1G", "-Xmx1G", "-XX:+UseG1GC")
WORKER_JVM = ("-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35")


def java(*classpath: Path, options: Sequence[str] = FAST_START) -> list[str]:
    """Returns a command that lacks only the main class. Each directory holds classes or jars."""
    entries = ":".join(f"{directory.absolute()}:{directory.absolute()}/*" for directory in classpath)
    return ["java", *options, "-Dorg.slf4j.simpleLogger.showDateTime=true", "-cp", entries]


@functools.cache
def compile_java(source: str, pom: str) -> tuple[Path, Path]:
    """Compiles a file of .ci/clients/java with the jars of a POM there, and returns the class path."""
    classes = scratch_directory()
    options = [*(f"-J{option}" for option in FAST_START), "--release=25", "-Xlint:all,-path", "-Werror"]
    run("javac", *options, "-cp", f"{jars(pom)}/*", "-d", classes, CLIENTS / "java" / source)
    return classes, jars(pom)


class Kafka(Broker):
    """A combined broker and controller. It connects to itself in plaintext, whatever the listeners for clients are."""

    def __init__(self, libraries: Path | None = None, jvm: Sequence[str] = ("-Xmx1G", *FAST_START), **broker: Any):
        """`libraries` holds the jars, and `broker` has the keyword arguments of `Broker`."""
        super().__init__(**broker)
        self.addresses.setdefault("PLAINTEXT", free_address())
        self.libraries = libraries or jars("tools.xml")
        self.jvm = jvm
        #: Further flags for `kafka-storage format`.
        self.format_flags: list[str] = []

    def command(self) -> Sequence[object]:
        """Formats the data directory before the first start."""
        replicas = min(len(self.voters), 3)
        protocols = [f"{name}:{name}" for name in self.addresses]
        file = write_properties(self.directory / "server.properties", {
            "process.roles": "broker,controller",
            "node.id": self.node_id,
            "controller.quorum.voters": self.voter_list(),
            "controller.listener.names": "CONTROLLER",
            "listeners": f"{self.listener_list()},CONTROLLER://{self.voters[self.node_id]}",
            "listener.security.protocol.map": ",".join([*protocols, "CONTROLLER:PLAINTEXT"]),
            "log.dirs": self.directory / "data",
            "min.insync.replicas": replicas // 2 + 1,
            "offsets.topic.replication.factor": replicas,
            "transaction.state.log.replication.factor": replicas,
            "transaction.state.log.min.isr": replicas // 2 + 1,
            **self.settings,
        })
        if not (self.directory / "data").exists():
            flags = ["--cluster-id", CLUSTER_ID, "--config", file, *self.format_flags]
            # The test jar of kafka-storage logs to a folder in the working directory.
            run(*java(self.libraries), "kafka.tools.StorageTool", "format", *flags, cwd=self.directory)
        options = [*self.jvm, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        return [*java(self.libraries, options=options), "kafka.Kafka", file]

    def is_ready(self) -> bool:
        return Server.is_ready(self)

    def assert_healthy(self) -> None:
        """Kafka logs errors in normal operation."""
        self.assert_running()


class JavaWorker(Worker):
    """Kafka's Connect worker. `plugins` are Maven artifacts, or the directories of a complete class path."""

    def __init__(
        self, bootstrap: str, plugins: Sequence[str | Path], settings: Settings | None = None, fast_start: bool = True
    ) -> None:
        converters = {"key.converter": JSON_CONVERTER, "value.converter": JSON_CONVERTER}
        # A task fails for good if reading the config topic takes longer than `worker.sync.timeout.ms`, by default 3 s.
        own = {"plugin.discovery": "service_load", "worker.sync.timeout.ms": 60_000}
        super().__init__(bootstrap, {**converters, **own, **(settings or {})})
        classpath = [it for it in plugins if isinstance(it, Path)]
        if artifacts := [it for it in plugins if isinstance(it, str)]:
            classpath.append(jars("org.apache.kafka:connect-runtime:4.4.0", *LOGGER, *artifacts))
        self.java = java(*classpath, options=FAST_START if fast_start else WORKER_JVM)

    def command(self) -> Sequence[object]:
        file = write_properties(self.directory / "worker.properties", self.settings)
        mode = "Distributed" if self.is_distributed else "Standalone"
        return [*self.java, f"org.apache.kafka.connect.cli.Connect{mode}", file]
