"""Members of a group share a topic while they join, leave and are killed, and while brokers are killed.

Each member is a process around one client library: `COMMAND ADDRESSES follow TOPIC GROUP [SETTING=VALUE...]`. It reads
the topic, prints {"read": [[PARTITION, VALUE], ...]} on standard output, commits what it has printed, and leaves when
its input ends. Its session timeout is 6 s. Each step prints the longest pause of a partition.
"""

import contextlib
import itertools
import json
import subprocess
import threading
import time
from typing import Any, NamedTuple

import pytest
from harness import TIDELOG, Cluster, Program, wait_until

from .programs import LANGUAGES, command_of

TOPIC = "tides"
GROUP = "sailors"
PARTITIONS = 12
RECORDS_PER_SECOND = 300
#: A member owns the partitions that it has read within this many seconds.
RECENT = 0.7
#: How long a rebalance may take on a busy machine, in seconds.
TIMEOUT = 45
#: The library and the settings of each case. `{member}` stands for the member's name.
CASES: dict[str, tuple[str, ...]] = {
    "confluent-kafka": ("confluent-kafka",),
    "confluent-kafka-round-robin": ("confluent-kafka", "partition.assignment.strategy=roundrobin"),
    "confluent-kafka-cooperative": ("confluent-kafka", "partition.assignment.strategy=cooperative-sticky"),
    "confluent-kafka-static": ("confluent-kafka", "group.instance.id={member}"),
    "kafka-clients": ("kafka-clients",),
    "kafka-clients-cooperative": (
        "kafka-clients",
        "partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor",
    ),
    **{library: (library,) for library in LANGUAGES},
}
EVERY_COMMIT = [("confluent-kafka", 3), ("kafka-clients", 3)]


class Read(NamedTuple):
    time: float
    partition: int
    value: int


class Member(Program):
    def start(self) -> None:
        process = self.spawn(stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=-1)
        self.reads: list[Read] = []
        self.listener = threading.Thread(target=self.listen, args=[process], daemon=True)
        self.listener.start()

    def listen(self, process: subprocess.Popen[bytes]) -> None:
        for line in process.stdout or ():
            now = time.monotonic()
            self.reads += [Read(now, partition, value) for partition, value in json.loads(line)["read"]]

    def partitions_since(self, since: float) -> set[int]:
        return {it.partition for it in self.reads[-2000:] if it.time > since}

    def leave(self) -> None:
        assert self.process and self.process.stdin
        self.process.stdin.write(b"\n")
        self.process.stdin.close()
        assert self.wait(timeout=30) == 0
        self.listener.join()


class Writer(Program):
    """Produces consecutive numbers to all partitions."""

    def __init__(self, cluster: Cluster, first: int = 0) -> None:
        flags = ("--key-separator", ":", "--timeout", 60, "--bootstrap-server", cluster.bootstrap)
        super().__init__(TIDELOG, "produce", TOPIC, *flags)
        self.next_value = first
        self.is_finishing = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)

    def start(self) -> None:
        self.spawn(stdin=subprocess.PIPE)
        self.thread.start()

    def write(self) -> None:
        assert self.process and self.process.stdin
        # A failed test kills the process, and the exit status tells of any other failure.
        with contextlib.suppress(BrokenPipeError), self.process.stdin as stdin:
            while not self.is_finishing.wait(0.02):
                values = range(self.next_value, self.next_value + RECORDS_PER_SECOND // 50)
                stdin.write("".join(f"{value}:{value}\n" for value in values).encode())
                self.next_value = values.stop

    def finish(self) -> None:
        """Waits until all records are acknowledged."""
        self.is_finishing.set()
        assert self.wait(timeout=90) == 0
        self.thread.join()


class Group:
    def __init__(self, cluster: Cluster, case: str, stack: contextlib.ExitStack) -> None:
        self.cluster = cluster
        library, *settings = CASES[case]
        self.command = [*command_of(library), cluster.bootstrap, "follow", TOPIC, GROUP, *settings]
        self.stack = stack
        self.members: dict[str, Member] = {}
        self.past_and_present: list[Member] = []

    def join(self, *names: str) -> None:
        for name in names:
            member = self.stack.enter_context(Member(*(it.replace("{member}", name) for it in self.command)))
            self.members[name] = member
            self.past_and_present.append(member)

    def reads(self) -> list[Read]:
        return [read for member in self.past_and_present for read in member.reads]

    def describe(self) -> Any:
        return json.loads(self.cluster.cli("group", "describe", GROUP, "--json"))

    def await_balance(self, step: str, since: float) -> None:
        """Waits until each member reads some partitions, and each partition has exactly one reader."""
        while True:
            now = time.monotonic()
            shares = [member.partitions_since(max(since, now - RECENT)) for member in self.members.values()]
            if all(shares) and sorted(itertools.chain(*shares)) == list(range(PARTITIONS)):
                break
            for member in self.members.values():
                member.assert_running()
            assert now - since < TIMEOUT, f"{step}: after {TIMEOUT} s, the members read {shares}"
            time.sleep(0.05)
        times = {partition: [since] for partition in range(PARTITIONS)}
        for read in sorted(self.reads()):
            if read.time > since:
                times[read.partition].append(read.time)
        longest = max(later - sooner for some in times.values() for sooner, later in itertools.pairwise(some))
        print(f"{step}: the longest pause of a partition was {longest:.1f} s")

    def await_values(self, count: int) -> None:
        wait_until(lambda: len({it.value for it in self.reads()}) >= count, f"{count} values", TIMEOUT)


def change_members(group: Group) -> None:
    since = time.monotonic()
    group.join("ann")
    group.await_balance("one joins", since)

    since = time.monotonic()
    group.join("ben", "cat")
    group.await_balance("two more join", since)

    since = time.monotonic()
    group.members.pop("cat").leave()
    group.await_balance("one leaves", since)

    since = time.monotonic()
    group.members.pop("ben").kill()
    group.await_balance("one is killed", since)

    since = time.monotonic()
    group.join("ben", "dan")
    group.await_balance("the killed one and another join", since)


def kill_coordinator(group: Group) -> None:
    coordinator = group.cluster.nodes[group.describe()["coordinator"]]
    is_alone = len(group.cluster.nodes) == 1
    since = time.monotonic()
    coordinator.kill()
    if is_alone:
        # The members' retries must meet a closed port.
        time.sleep(0.5)
        coordinator.start()
    group.await_balance("the coordinator is killed", since)
    if not is_alone:
        coordinator.start()


def kill_everything(group: Group) -> None:
    for name in list(group.members):
        group.members.pop(name).kill()
    group.cluster.kill()
    group.cluster.start()
    since = time.monotonic()
    group.join("eve", "fay")
    group.await_balance("all members and brokers are killed", since)


def assert_all_committed(group: Group, count: int) -> None:
    group.await_values(count)
    for name in list(group.members):
        group.members.pop(name).leave()
    assert [it["lag"] for it in group.describe()["positions"]] == [0] * PARTITIONS
    print(f"of {count} records, {len(group.reads()) - count} were read again after a change")


def assert_later_member_reads_only_new_records(group: Group, first: int) -> None:
    before = len(group.reads())
    group.join("gus")
    with Writer(group.cluster, first) as writer:
        wait_until(lambda: writer.next_value >= first + RECORDS_PER_SECOND, "new records")
        writer.finish()
    group.await_values(writer.next_value)
    group.members.pop("gus").leave()
    assert sorted(it.value for it in group.reads()[before:]) == list(range(first, writer.next_value))


@pytest.mark.parametrize(
    ("case", "brokers"),
    [
        pytest.param(case, brokers, marks=[pytest.mark.busy] if (case, brokers) in EVERY_COMMIT else [])
        for case, brokers in itertools.product(CASES, (1, 3))
    ],
)
def test_every_record_is_read_and_committed_despite_kills(case: str, brokers: int) -> None:
    with Cluster(brokers) as cluster, contextlib.ExitStack() as stack:
        group = Group(cluster, case, stack)
        cluster.cli("topic", "create", TOPIC, "--partitions", PARTITIONS, "--replication-factor", brokers)
        with Writer(cluster) as writer:
            change_members(group)
            kill_coordinator(group)
            kill_everything(group)
            writer.finish()
        assert_all_committed(group, writer.next_value)
        assert_later_member_reads_only_new_records(group, writer.next_value)
        cluster.assert_healthy()
