"""Tests a rolling upgrade of three brokers from the previous release, under load.

Replaces the brokers one at a time, rolls all of them back, upgrades them again, runs `tidelog cluster upgrade`, and
restarts them once more. Producers and a consumer group of the previous release run throughout, and a topic is created
after every restart. The test fails if an acknowledged record is lost or duplicated, or if a broker misses a topic.

With --secured, brokers use mutual TLS, and clients use TLS, SCRAM and ACLs. A user and an ACL are created after every
restart. The test then also fails if a broker misses one of them, accepts a wrong password, or ignores the ACLs.

The previous release is built in target/upgrade, unless PREVIOUS_TIDELOG names its binary.
E2E_KEEP=1 keeps the logs and the data.
"""

import argparse
import json
import os
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness import (
    ROOT,
    TIMEOUT,
    Broker,
    Cluster,
    Program,
    attempt,
    http_request,
    run,
    scratch_directory,
    start_all,
    stop_all,
    wait_while_running,
    write_properties,
)

PREVIOUS_RELEASE = "c1f113f"
#: The last release whose clusters have fixed members and no balancer.
RELEASE_0_2 = "7605460"
#: Its clusters are at feature level 13.
RELEASE_0_4 = "51ca411"
PARTITIONS = 3


def json_lines(text: str) -> list[Any]:
    """Parses the complete lines; a running process may not have finished the last one."""
    return [json.loads(line) for line in text.split("\n")[:-1]]


def binary_of(release: str) -> Path:
    """Returns the binary at this path, or builds that of this git revision."""
    if Path(release).is_file():
        return Path(release).resolve()
    commit = subprocess.check_output(["git", "rev-parse", "--verify", f"{release}^{{commit}}"], cwd=ROOT, text=True)
    commit = commit.strip()
    source = ROOT / "target" / "upgrade" / commit
    binary = source / "target" / "release" / "tidelog"
    if not binary.exists():
        print(f"building {release}", flush=True)
        source.mkdir(parents=True, exist_ok=True)
        archive = subprocess.check_output(["git", "archive", commit], cwd=ROOT)
        subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
        build = ["cargo", "build", "--quiet", "--locked", "--release", "--target-dir", "target", "-p", "tidelog"]
        # The load is light, so a short build matters more than a fast broker.
        profile = {"CARGO_PROFILE_RELEASE_OPT_LEVEL": "0", "CARGO_PROFILE_RELEASE_DEBUG": "false"}
        subprocess.run(build, cwd=source, env={**os.environ, **profile, "TIDELOG_COMMIT": commit}, check=True)
    return binary


def previous_binary() -> Path:
    return binary_of(os.environ.get("PREVIOUS_TIDELOG") or PREVIOUS_RELEASE)


def is_in_service(broker: Broker) -> bool:
    try:
        return http_request("GET", f"http://{broker.admin_address}/readyz")[0] == 200
    except OSError:
        return False


class UpgradedCluster(Cluster):
    """Three brokers that may run different releases, and the commands of the release `client`."""

    def __init__(self, client: Path, broker: Callable[[], Broker] = Broker) -> None:
        super().__init__(broker=broker)
        self.client = client
        self.client_flags = [f"--bootstrap-server={self.bootstrap}", f"--timeout={TIMEOUT}", "--json"]
        #: The flags of the producers and the consumer group.
        self.load_flags = list(self.client_flags)
        self.topics: list[str] = []

    def start_with(self, binary: Path, brokers: list[Broker]) -> None:
        for broker in brokers:
            broker.program = str(binary)
        start_all(brokers)
        wait_while_running(lambda: all(map(is_in_service, self.brokers)), "all brokers to be ready")

    def run(self, *args: str, binary: Path | None = None) -> list[Any]:
        return json_lines(run(binary or self.client, *args, *self.client_flags))

    def feature_level(self) -> int:
        return int(self.run("cluster", "status")[0]["feature_level"])

    def create_topic(self, name: str, partitions: int = 1) -> None:
        self.run("topic", "create", name, f"--partitions={partitions}", f"--replication-factor={len(self.brokers)}")
        self.topics.append(name)

    def wait_until_replicated(self, topic: str) -> None:
        """A broker that missed the creation of a topic has no replica of it, and so reports no size."""

        def replicated() -> bool:
            sizes = self.run("topic", "describe", topic, "--sizes")
            partitions = self.run("topic", "describe", topic)[0]["partitions"]
            stored = all(None not in partition["bytes"].values() for partition in sizes)
            return stored and all(len(partition["in_sync"]) == len(self.brokers) for partition in partitions)

        wait_while_running(replicated, f"all replicas of {topic} to be in sync")

    def check_access(self, topic: str) -> None:
        """Checks which clients can read a topic. Without security, all can."""


class SecuredCluster(UpgradedCluster):
    """Each topic has a stored user of the same name, which has ACLs for that topic only. `admin` is a super user."""

    def __init__(self, client: Path) -> None:
        self.secrets = scratch_directory()
        run(client, "cert", "--dir", self.secrets, "broker")
        settings = {
            "ssl.keystore.location": self.secrets / "broker.pem",
            "ssl.truststore.location": self.secrets / "ca.crt",
            "tidelog.peer.tls": "required",
            "tidelog.peer.principals": "User:CN=broker",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "tidelog.bootstrap.user": "admin",
            "tidelog.bootstrap.password.file": self.password_file("admin"),
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        }
        super().__init__(client, lambda: Broker(listeners=["SASL_SSL"], settings=settings))
        self.client_flags.append(self.login("admin"))
        self.load_flags.append(self.login("load"))

    def password_file(self, user: str) -> Path:
        file = self.secrets / f"{user}.password"
        file.write_text(f"{user}-secret")
        return file

    def login(self, user: str, password: str = "") -> str:
        """Returns the flag with which a command logs in."""
        password = password or f"{user}-secret"
        settings = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": self.secrets / "ca.crt",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": user,
            "sasl.password": password,
        }
        return f"--command-config={write_properties(self.secrets / f'{user}-{password}.properties', settings)}"

    def create_topic(self, name: str, partitions: int = 1) -> None:
        super().create_topic(name, partitions)
        self.run("user", "create", name, f"--password-file={self.password_file(name)}")
        resources = [f"--topic={name}", f"--group={name}"]
        self.run("acl", "add", f"--allow-principal=User:{name}", "--producer", "--consumer", *resources)
        self.check_access(name)

    def check_access(self, topic: str) -> None:
        for broker in self.brokers:
            self.check_access_through(broker, topic)

    def check_access_through(self, broker: Broker, topic: str) -> None:
        def listed(login: str) -> subprocess.CompletedProcess[str]:
            return attempt(self.client, "topic", "list", "--json", f"--bootstrap-server={broker.address}", login)

        # A broker may apply a new user or ACL later than the controller. ACLs hide all other topics from the user.
        def shows_only_the_topic() -> bool:
            return [it["topic"] for it in json_lines(listed(self.login(topic)).stdout)] == [topic]

        wait_while_running(shows_only_the_topic, f"{broker} to show the user {topic} only its topic")
        refusal = listed(self.login(topic, "wrong"))
        assert refusal.returncode != 0 and "authentication" in refusal.stderr.lower(), refusal
        if topic != "load":
            flags = [f"--bootstrap-server={broker.address}", self.login(topic)]
            refusal = attempt(self.client, "produce", "load", *flags, stdin="forbidden\n")
            assert refusal.returncode != 0 and "authoriz" in refusal.stderr.lower(), refusal


class Client(Program):
    """A client command that keeps running, and whose output goes to a file."""

    def __init__(self, cluster: UpgradedCluster, *args: str) -> None:
        super().__init__(cluster.client, *args, *cluster.load_flags)
        self.output = self.directory / "stdout"
        with self.output.open("wb") as stdout:
            self.input = self.spawn(stdin=subprocess.PIPE, stdout=stdout).stdin

    def lines(self) -> list[Any]:
        return json_lines(self.output.read_text())


class Producer(Client):
    """Writes numbered records to one partition. Line N of its output acknowledges record N."""

    def __init__(self, cluster: UpgradedCluster, partition: int, rate: int) -> None:
        super().__init__(cluster, "produce", "load", f"--partition={partition}")
        self.partition = partition
        self.rate = rate
        self.sent = 0
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.feed, daemon=True)
        self.thread.start()

    def value(self, number: int) -> str:
        return f"{self.partition}-{number}-".ljust(200, "x")

    def feed(self) -> None:
        assert self.input
        try:
            while not self.stopping.wait(1 / self.rate):
                self.input.write(f"{self.value(self.sent)}\n".encode())
                self.sent += 1
            self.input.close()
        except BrokenPipeError:
            pass  # The main thread reports the producer's exit status.

    def wait_for_progress(self) -> None:
        target = self.sent + self.rate
        wait_while_running(lambda: self.output.read_bytes().count(b"\n") >= target, f"writes to load-{self.partition}")

    def finish(self) -> set[tuple[int, int, str]]:
        """Stops the producer and returns the partition, offset and value of every acknowledged record."""
        self.stopping.set()
        self.thread.join()
        assert self.wait() == 0, self.log_tail()
        acks = self.lines()
        assert len(acks) == self.sent, f"load-{self.partition}: {len(acks)} of {self.sent} records were acknowledged"
        return {(self.partition, ack["offset"], self.value(number)) for number, ack in enumerate(acks)}


def record_set(records: list[Any]) -> set[tuple[int, int, str]]:
    return {(record["partition"], record["offset"], record["value"]) for record in records}


def run_test(cluster: UpgradedCluster, new: Path, rate: int) -> None:
    previous = cluster.client
    cluster.start_with(previous, cluster.brokers)
    cluster.create_topic("load", PARTITIONS)
    initial_level = cluster.feature_level()
    producers = [Producer(cluster, partition, rate) for partition in range(PARTITIONS)]
    consumer = Client(cluster, "consume", "load", "--group=load", "--from-beginning")

    def roll(phase: str, binary: Path) -> None:
        for broker in cluster.brokers:
            stop_all([broker])
            cluster.start_with(binary, [broker])
            cluster.create_topic(f"{phase}-{broker.node_id}")
            cluster.wait_until_replicated("load")
            for producer in producers:
                producer.wait_for_progress()
        print(f"{phase}: restarted all brokers at feature level {cluster.feature_level()}", flush=True)

    roll("upgrade", new)
    assert cluster.feature_level() == initial_level, "the feature level changed without `tidelog cluster upgrade`"
    roll("rollback", previous)
    roll("second-upgrade", new)
    level = cluster.run("cluster", "upgrade", binary=new)[0]["feature_level"]
    wait_while_running(lambda: cluster.feature_level() == level, f"feature level {level}")
    roll("after-cluster-upgrade", new)

    acknowledged = {record for producer in producers for record in producer.finish()}
    stored = record_set(cluster.run("consume", "load", "--from-beginning", "--exit-at-end", binary=new))
    lost, extra = sorted(acknowledged - stored), sorted(stored - acknowledged)
    assert not lost, f"{len(lost)} acknowledged records are lost, starting with {lost[:1]}"
    assert not extra, f"{len(extra)} records are duplicates or were never sent, starting with {extra[:1]}"
    wait_while_running(lambda: record_set(consumer.lines()) == stored, "the group to read every record")
    stop_all([consumer])
    for topic in cluster.topics:
        cluster.wait_until_replicated(topic)
        cluster.check_access(topic)
    stop_all(cluster.brokers)
    print(f"ok: {len(stored)} acknowledged records and {len(cluster.topics)} topics survived")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the tidelog binary to upgrade to")
    parser.add_argument("--secured", action="store_true", help="use TLS, SASL and ACLs")
    parser.add_argument("--rate", type=int, default=200, help="records per second and partition (default: %(default)s)")
    args = parser.parse_args()
    previous = previous_binary()
    cluster = SecuredCluster(previous) if args.secured else UpgradedCluster(previous)
    run_test(cluster, args.binary.resolve(), args.rate)


if __name__ == "__main__":
    main()
