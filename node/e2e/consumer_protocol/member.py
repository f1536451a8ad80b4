"""Runs a member of a consumer group in each client library.

Each library has a small program with the arguments `BOOTSTRAP GROUP PROTOCOL SUBSCRIPTION INSTANCE TARGET`. PROTOCOL is
`classic` or `consumer`, and a subscription that starts with `^` is a pattern. INSTANCE and TARGET may be empty. The
program commits after every poll, or copies the records to TARGET in a transaction. It leaves its group at the end of
its input, and prints these lines:

    assigned TOPIC:PARTITION    It has received the partition.
    revoked TOPIC:PARTITION     It has given up or lost the partition.
    committed VALUE             It has read the record, and the commit succeeded.
    uncommitted VALUE           It has read the record, and the commit failed.
"""

import subprocess
import sys
from collections.abc import Callable, Iterable

from harness import Program, java
from harness.install import CLIENTS, go_clients
from harness.kafka import compile_java
from harness.process import wait_while_running

LIBRARIES: dict[str, Callable[[], Iterable[object]]] = {
    "java": lambda: [*java(*compile_java("groups/GroupMember.java", "pom.xml")), "GroupMember"],
    "librdkafka": lambda: [sys.executable, CLIENTS / "python/group_member.py"],
    "franz-go": lambda: [go_clients(), "member"],
}


class Member(Program):
    """A started member."""

    def __init__(
        self,
        library: str,
        bootstrap: str,
        group: str,
        subscription: str,
        *,
        protocol: str = "consumer",
        instance: str = "",
        target: str = "",
    ) -> None:
        super().__init__(*LIBRARIES[library](), bootstrap, group, protocol, subscription, instance, target)
        self.spawn(stdin=subprocess.PIPE)

    def lines(self, kind: str) -> list[str]:
        """Returns the values of the complete lines of one kind."""
        return [line.split()[1] for line in self.log().split("\n")[:-1] if line.startswith(f"{kind} ")]

    def owned(self) -> set[str]:
        owned: set[str] = set()
        for kind, _, partition in (line.partition(" ") for line in self.log().split("\n")[:-1]):
            if kind == "assigned":
                owned.add(partition)
            elif kind == "revoked":
                owned.discard(partition)
        return owned

    def leave(self) -> None:
        assert self.process and self.process.stdin
        self.process.stdin.close()
        assert self.wait() == 0, self.log_tail()


def await_balance(members: list[Member], partitions: int) -> None:
    """Waits until the members share this many partitions evenly, with one owner for each."""

    def is_balanced() -> bool:
        owned = [member.owned() for member in members]
        counts = [len(it) for it in owned]
        return sum(counts) == len(set().union(*owned)) == partitions and max(counts) - min(counts) <= 1

    wait_while_running(is_balanced, f"{len(members)} members to share {partitions} partitions")
