"""Members of a group, each a process with one client library: who reads what, and after how long, when members come, leave and are
killed, when their coordinator is killed, and when everything is. Every record is counted.

    groups.py NAME NODES COMMAND... [-- SETTING=VALUE...]

`COMMAND ADDRESSES follow TOPIC GROUP [SETTING=VALUE...]` is a member: it reads the topic, says {"read": [[PARTITION, VALUE], ...]} on
standard output, commits what it said, and leaves when its input ends. In a setting, {member} is its name.
"""

import json
import subprocess
import sys
import threading
import time

from harness import TIDELOG, Cluster, scratch_directory
from harness.checks import Checks, expect_equal

TOPIC = "tides"
GROUP = "sailors"
PARTITIONS = 12
#: Records a second.
RATE = 300
#: Who read a partition within so many seconds has it.
RECENT = 0.7
#: What a change of members may take, in seconds, on a machine that is busy with other things; what it took is printed.
PATIENCE = 45


class Member:
    def __init__(self, story, name):
        settings = [it.replace("{member}", name) for it in story.settings]
        command = [*story.command, story.cluster.bootstrap, "follow", TOPIC, GROUP, *settings]
        self.read = []
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=story.log)
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()

    def listen(self):
        for line in self.process.stdout:
            now = time.monotonic()
            self.read += [(now, partition, value) for partition, value in json.loads(line)["read"]]

    def leave(self):
        self.process.stdin.write(b"\n")
        self.process.stdin.close()
        expect_equal(0, self.process.wait(30))
        self.listener.join()

    def kill(self):
        self.process.kill()
        self.process.wait()


class Writer:
    """Numbers, on all partitions, until it is told to stop. All are acknowledged in the end."""

    def __init__(self, cluster, log, first=0):
        command = [TIDELOG, "produce", TOPIC, "--key-separator", ":", "--timeout", "60", "--bootstrap-server", cluster.bootstrap]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, text=True)
        self.written = first
        self.told_to_end = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self):
        while not self.told_to_end.wait(0.02):
            for _ in range(RATE // 50):
                self.process.stdin.write(f"{self.written}:{self.written}\n")
                self.written += 1
            self.process.stdin.flush()

    def end(self):
        self.told_to_end.set()
        self.thread.join()
        self.process.stdin.close()
        expect_equal(0, self.process.wait(90))


class Story:
    def __init__(self, cluster, command, settings, log):
        self.cluster, self.command, self.settings, self.log = cluster, command, settings, log
        self.members = {}
        self.gone = []
        self.since = None
        cluster.cli("topic", "create", TOPIC, "--partitions", str(PARTITIONS), "--replication-factor", str(len(cluster.nodes)))
        self.writer = Writer(cluster, log)

    def join(self, *names):
        self.members |= {name: Member(self, name) for name in names}

    def part(self, name, how):
        member = self.members.pop(name)
        how(member)
        self.gone.append(member)

    def share(self, seen, since):
        """Waits until just the members that are there read all partitions, each its own; notes the longest pause of a partition."""
        while True:
            now = time.monotonic()
            recent = [{partition for at, partition, _ in member.read[-2000:] if at > max(since, now - RECENT)} for member in self.members.values()]
            if all(recent) and sorted(partition for some in recent for partition in some) == list(range(PARTITIONS)):
                break
            ended = [name for name, member in self.members.items() if member.process.poll() is not None]
            assert not ended, f"{ended} ended"
            assert now - since < PATIENCE, f"after {PATIENCE} s they read {[sorted(some) for some in recent]}"
            time.sleep(0.05)
        times = {partition: [since] for partition in range(PARTITIONS)}
        for at, partition, _ in sorted(it for member in [*self.members.values(), *self.gone] for it in member.read):
            if at > since:
                times[partition].append(at)
        longest = max(later - sooner for some in times.values() for sooner, later in zip(some, some[1:]))
        seen.append(f"the longest pause of a partition: {longest:.1f} s")

    def read(self):
        return [value for member in [*self.members.values(), *self.gone] for _, _, value in member.read]

    def described(self):
        return json.loads(self.cluster.cli("group", "describe", GROUP, "--json"))

    def await_read(self, count):
        begin = time.monotonic()
        while len(set(self.read())) < count:
            assert time.monotonic() - begin < PATIENCE, f"missing: {sorted(set(range(count)) - set(self.read()))[:20]}"
            time.sleep(0.05)


def one_reads(story, seen):
    story.join("ann")
    story.share(seen, story.since)


def two_join(story, seen):
    story.join("ben", "cat")
    story.share(seen, story.since)


def one_leaves(story, seen):
    story.part("cat", Member.leave)
    story.share(seen, story.since)


def one_is_killed(story, seen):
    story.part("ben", Member.kill)
    story.share(seen, story.since)


def coordinator_is_killed(story, seen):
    story.join("ben", "dan")
    story.share([], story.since)
    coordinator = story.cluster.nodes[story.described()["coordinator"]]
    since = time.monotonic()
    coordinator.kill()
    if len(story.cluster.nodes) == 1:
        time.sleep(0.5)
        coordinator.start()
    story.share(seen, since)
    if len(story.cluster.nodes) > 1:
        coordinator.start()


def all_are_killed(story, seen):
    for name in list(story.members):
        story.part(name, Member.kill)
    story.cluster.kill()
    story.cluster.start()
    since = time.monotonic()
    story.join("eve", "fay")
    story.share(seen, since)


def all_was_read(story, seen):
    story.writer.end()
    story.await_read(story.writer.written)
    for name in list(story.members):
        story.part(name, Member.leave)
    expect_equal([0] * PARTITIONS, [it["lag"] for it in story.described()["positions"]])
    seen.append(f"{story.writer.written}, of which {len(story.read()) - story.writer.written} again after a change")


def only_what_is_new(story, _):
    before, first = len(story.read()), story.writer.written
    story.join("gus")
    writer = Writer(story.cluster, story.log, first)
    time.sleep(1)
    writer.end()
    story.await_read(writer.written)
    story.part("gus", Member.leave)
    expect_equal(list(range(first, writer.written)), sorted(story.read()[before:]))


STEPS = {
    f"one member reads all {PARTITIONS} partitions": one_reads,
    "two join, and each has its part": two_join,
    "one leaves, the others have its part": one_leaves,
    "one is killed with -9, the other has its part when its session of 6 s is over": one_is_killed,
    "the coordinator is killed with -9, and all go on": coordinator_is_killed,
    "all members and all brokers are killed with -9, others read on": all_are_killed,
    "every record was read, and is committed": all_was_read,
    "who comes later reads what is new, and nothing else": only_what_is_new,
}


def main():
    name, nodes, *command = sys.argv[1:]
    settings = []
    if "--" in command:
        at = command.index("--")
        command, settings = command[:at], command[at + 1 :]
    what = f"{name}, {nodes} node{'s' if nodes != '1' else ''}"
    directory = scratch_directory()
    checks = Checks()
    with Cluster(int(nodes)) as cluster, open(directory / "members.log", "wb") as log:
        story = Story(cluster, command, settings, log)
        try:
            for step, act in STEPS.items():
                with checks.check(f"{what}: {step}") as seen:
                    story.since = time.monotonic()
                    act(story, seen)
                # What comes next builds on it.
                if checks.failed:
                    break
            with checks.check(f"{what}: the nodes are alive and logged no error"):
                cluster.assert_healthy()
        finally:
            for member in story.members.values():
                member.kill()
    if checks.failed:
        print((directory / "members.log").read_text(errors="replace")[-3000:], file=sys.stderr)
    sys.exit(1 if checks.failed else 0)


main()
