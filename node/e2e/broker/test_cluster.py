"""What kcat sees of three brokers when they are killed, and when their disks are damaged or wiped."""

import json
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Self

import harness
import pytest
from harness import TIDELOG, Broker, Program, attempt, need, stop_all, wait_until

pytestmark = pytest.mark.busy

TOPIC = "tides"


class Cluster(harness.Cluster):
    def __enter__(self) -> Self:
        """The new brokers must accept a topic within 20 seconds. It gets a first record."""
        need("need_kcat")
        started = time.monotonic()
        super().__enter__()
        create = ("topic", "create", TOPIC, "--partitions", 3, "--replication-factor", 3)
        wait_until(lambda: self.cli(*create), "the topic", started + 20 - time.monotonic(), retry_on=(AssertionError,))
        assert self.produce("the first")
        return self

    def spawn(self) -> None:
        for node in self.brokers:
            node.spawn()

    def kcat(self, *arguments: object, stdin: str = "", timeout: float = 30) -> subprocess.CompletedProcess[str]:
        return attempt("kcat", "-q", "-b", self.bootstrap, *arguments, stdin=stdin, timeout=timeout)

    def leader(self, topic: str = TOPIC) -> Broker:
        """Waits until a running broker leads partition 0."""
        def running_leader() -> Broker | None:
            listed = self.kcat("-L", "-J", "-t", topic)
            partitions = json.loads(listed.stdout)["topics"][0]["partitions"] if listed.returncode == 0 else []
            leaders = (self.nodes.get(it.get("leader")) for it in partitions if it["partition"] == 0)
            return next((node for node in leaders if node and node.pids()), None)

        return wait_until(running_leader, "a leader", 20)

    def produce(self, line: str) -> bool:
        """Starts a client for one record. Returns whether the record was acknowledged."""
        sent = self.kcat("-P", "-t", TOPIC, "-p", 0, "-Xacks=all", "-Xmessage.timeout.ms=20000", stdin=f"{line}\n")
        return sent.returncode == 0

    def await_writable(self, line: str) -> None:
        until("a leader that acknowledges", lambda: self.produce(line))

    def lines(self, topic: str = TOPIC, timeout: float = 30) -> list[str]:
        read = self.kcat("-C", "-e", "-t", topic, "-p", 0, "-o", "beginning", timeout=timeout)
        assert read.returncode == 0, read.stderr
        return read.stdout.splitlines()

    def controllers(self) -> Any:
        return json.loads(self.cli("cluster", "status", "--json"))["controller"]


def until(what: str, condition: Callable[[], object]) -> None:
    wait_until(condition, what, 30)


def data(node: Broker) -> Path:
    return node.directory / "data"


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Each test leaves all brokers running. In the end, they must have logged no error, and exit with status 0."""
    with Cluster() as cluster:
        yield cluster
        cluster.assert_healthy()
        stop_all(cluster.brokers, timeout=20)


def test_producer_outlives_the_leader_and_stores_each_line_once_and_in_order(cluster: Cluster) -> None:
    before = len(cluster.lines())
    settings = ("-Xlinger.ms=0", "-Xenable.idempotence=true", "-Xmessage.timeout.ms=30000")
    producer = Program("kcat", "-q", "-b", cluster.bootstrap, "-P", "-t", TOPIC, "-p", 0, *settings)
    stdin = producer.spawn(stdin=subprocess.PIPE).stdin
    assert stdin
    victim = cluster.leader()
    sent = [f"wave {number}" for number in range(150)]
    for number, line in enumerate(sent):
        if number == 50:
            victim.kill()
        stdin.write(f"{line}\n".encode())
        time.sleep(0.02)
    stdin.close()
    assert producer.wait(timeout=60) == 0
    assert cluster.lines()[before:] == sent
    victim.start()


def test_writes_continue_after_each_of_five_kills_of_the_leader(cluster: Cluster) -> None:
    for _ in range(5):
        leader = cluster.leader()
        leader.kill()
        killed = time.monotonic()
        assert cluster.produce(f"after broker {leader.node_id}")
        # An election takes half a second. A new client that comes too early tries again after a second.
        print(f"the next acknowledgement came after {time.monotonic() - killed:.2f} s")
        leader.start()


def test_records_survive_when_all_brokers_are_killed(cluster: Cluster) -> None:
    before = cluster.lines()
    cluster.kill()
    cluster.start()
    assert cluster.produce("the last")
    assert cluster.lines() == [*before, "the last"]
    cluster.assert_healthy()


def test_follower_repairs_a_damaged_and_a_missing_segment(cluster: Cluster) -> None:
    topic = "spoilt"
    older_segments = {path for node in cluster.brokers for path in data(node).glob("segment-*")}
    cluster.cli("topic", "create", topic, "--partitions=1", "--replication-factor=3", "--config=segment.bytes=8388608")
    sent = []
    for first in range(0, 40_000, 10_000):
        lines = [f"{number:07} " + "x" * 4000 for number in range(first, first + 10_000)]
        flags = ("-P", "-t", topic, "-Xenable.idempotence=true", "-Xbatch.size=65536")
        produced = cluster.kcat(*flags, stdin="\n".join(lines) + "\n", timeout=120)
        assert produced.returncode == 0, produced.stderr
        sent += lines
    # After a checkpoint, the journal no longer has a copy of the records.
    until("a checkpoint on each broker", lambda: all(any(data(node).glob("state-*")) for node in cluster.brokers))
    leader = cluster.leader(topic)
    victim, third = (node for node in cluster.brokers if node is not leader)
    victim.kill()
    flipped, removed = sorted(set(data(victim).glob("segment-*")) - older_segments)[:2]
    with flipped.open("r+b") as file:
        file.seek(3_000_000)
        (byte,) = file.read(1)
        file.seek(3_000_000)
        file.write(bytes([byte ^ 0x20]))
    removed.unlink()
    victim.start()
    until("both repairs", lambda: victim.log().count(f"repaired {topic}-0") == 2)
    for other in (leader, third):
        # Without this broker, a majority needs the repaired one.
        other.kill()
        cluster.await_writable("after the damage")
        read = cluster.lines(topic, timeout=120)
        # pytest would take too long to explain a difference.
        is_equal = read == sent
        assert is_equal, f"of {len(sent)} lines, {len(set(sent) - set(read))} are missing; {len(read)} were read"
        other.start()


def test_broker_with_a_truncated_journal_rejoins_under_new_replica_ids(cluster: Cluster) -> None:
    """It must not continue as if it had never voted."""
    before = cluster.lines()
    victim = cluster.nodes[2]
    stop_all([victim], timeout=20)
    # A graceful stop leaves only a base record at the start of a file, so the cut must be close to the header.
    for journal in data(victim).glob("journal-*"):
        with journal.open("r+b") as file:
            file.truncate(4200)
    victim.start()
    assert "under new replica ids" in victim.log()
    for other in (cluster.nodes[1], cluster.nodes[3]):
        other.kill()
        cluster.await_writable("counted on")
        assert cluster.lines()[: len(before)] == before
        other.start()


def test_broker_with_a_wiped_disk_votes_again_once_it_is_admitted(cluster: Cluster) -> None:
    before = cluster.lines()
    victim = cluster.nodes[2]
    victim.kill()
    shutil.rmtree(data(victim))
    victim.spawn()
    until("its request for admission", lambda: any(it["node"] == 2 and it["asks"] for it in cluster.controllers()))
    assert not victim.is_ready()
    # It is refused until the other brokers are in sync.
    admit = ("cluster", "admit", 2, "--bootstrap-server", cluster.bootstrap)
    until("the admission", lambda: attempt(TIDELOG, *admit, timeout=30).returncode == 0)
    victim.wait_until_ready()
    cluster.await_writable("admitted")
    # Without this broker, a majority needs the admitted one.
    cluster.nodes[3].kill()
    cluster.await_writable("after the admission")
    lines = cluster.lines()
    assert lines[: len(before)] == before
    assert "after the admission" in lines
    cluster.nodes[3].start()


def test_two_wiped_disks_of_three_cannot_be_admitted() -> None:
    with Cluster() as cluster:
        stop_all(cluster.brokers, timeout=20)
        for victim in (2, 3):
            shutil.rmtree(data(cluster.nodes[victim]))
        cluster.spawn()
        until("both requests for admission", lambda: sum(it["asks"] for it in cluster.controllers()) == 2)
        admitted = attempt(TIDELOG, "cluster", "admit", 2, "--bootstrap-server", cluster.bootstrap, timeout=30)
        assert admitted.returncode == 1
        assert "restore an original data directory" in admitted.stderr
        for node in cluster.brokers:
            node.assert_healthy()
            assert not node.is_ready()
