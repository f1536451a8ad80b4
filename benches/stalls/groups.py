"""Requests for many consumer groups, and for one group with many members."""

import contextlib
from collections.abc import Sequence

from harness.wire import Message

from benches.common.protocol import Connection, check, retry

from .run import Run, call_at_once, call_in_turn, call_pipelined
from .topics import WIDE

#: The group with many members. It also has an offset for every partition.
LARGE = "large"
#: The number of offsets of each of the other groups.
OFFSETS = 10
#: A member's subscription, and its assignment.
PAYLOAD = bytes(100)
JOIN = {
    "GroupId": LARGE, "SessionTimeoutMs": 45_000, "RebalanceTimeoutMs": 60_000, "ProtocolType": "bench",
    "Protocols": [{"Name": "none", "Metadata": PAYLOAD}],
}


def group_names(count: int) -> list[str]:
    return [f"application-{number:06}" for number in range(count)]


def commit(run: Run, group: str, partitions: range, member: str = "", generation: int = -1) -> bytes:
    offsets = [{"PartitionIndex": index, "CommittedOffset": 1} for index in partitions]
    request = {"GroupId": group, "GenerationIdOrMemberEpoch": generation, "MemberId": member}
    return run.encode("OffsetCommit", {**request, "Topics": [{"Name": WIDE, "Partitions": offsets}]})


def find_coordinator(run: Run) -> None:
    """Makes the node create its offsets topic."""
    with run.connect() as connection:
        (response,) = call_in_turn(connection, [run.encode("FindCoordinator", {"CoordinatorKeys": [LARGE]})])
    check(run.decode("FindCoordinator", response)["Coordinators"][0]["ErrorCode"])


def form_group(run: Run, connections: Sequence[Connection]) -> list[Message]:
    """Returns the group, the generation and the id of the member on each connection."""
    first_join = run.encode("JoinGroup", JOIN)
    responses = [call_in_turn(connection, [first_join])[0] for connection in connections]
    ids = [run.decode("JoinGroup", response)["MemberId"] for response in responses]
    responses = call_at_once(connections, [run.encode("JoinGroup", {**JOIN, "MemberId": it}) for it in ids])
    members = []
    syncs = []
    for response in responses:
        joined = run.decode("JoinGroup", response)
        check(joined["ErrorCode"])
        member = {"GroupId": LARGE, "GenerationId": joined["GenerationId"], "MemberId": joined["MemberId"]}
        # Only the leader's response lists the members.
        assignments = [{"MemberId": it["MemberId"], "Assignment": PAYLOAD} for it in joined["Members"]]
        members.append(member)
        syncs.append(run.encode("SyncGroup", {**member, "Assignments": assignments}))
    run.expect("SyncGroup", call_at_once(connections, syncs), "", run.members)
    return members


def large_group(run: Run) -> None:
    """Forms a group with one connection for each member, and has all members send each request at once."""
    retry(lambda: find_coordinator(run))
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(run.connect()) for _ in range(run.members)]
        with run.measure("JoinGroup and SyncGroup"):
            members = form_group(run, connections)

        heartbeats = [run.encode("Heartbeat", member) for member in members]
        with run.measure("Heartbeat, all members"):
            responses = call_at_once(connections, heartbeats)
        run.expect("Heartbeat", responses, "", run.members)

        share = run.partitions // run.members
        commits = [commit(run, LARGE, range(nth * share, (nth + 1) * share), it["MemberId"], it["GenerationId"])
                   for nth, it in enumerate(members)]
        with run.measure("OffsetCommit, all members"):
            responses = call_at_once(connections, commits)
        run.expect("OffsetCommit", responses, "Topics Partitions", run.partitions)

        run.request("DescribeGroups, all members", {"Groups": [LARGE]}, "Groups Members", run.members)
        leaving = [{"MemberId": member["MemberId"]} for member in members]
        run.request("LeaveGroup, all members", {"GroupId": LARGE, "Members": leaving}, "Members", run.members)


def many_groups(run: Run) -> None:
    """Creates the groups, and lists, describes and fetches all of them."""
    names = group_names(run.groups)
    commits = []
    for nth, name in enumerate(names):
        first = nth * OFFSETS % run.partitions
        commits.append(commit(run, name, range(first, first + OFFSETS)))
    with run.connect() as connection, run.measure("OffsetCommit, all groups"):
        responses = call_pipelined(connection, commits)
    run.expect("OffsetCommit", responses, "Topics Partitions", run.groups * OFFSETS)

    run.request("ListGroups", {}, "Groups", run.groups + 1)
    run.request("DescribeGroups, all groups", {"Groups": names}, "Groups", run.groups)
    groups = [{"GroupId": name, "Topics": None} for name in names]
    run.request("OffsetFetch, all groups", {"Groups": groups}, "Groups Topics Partitions", run.groups * OFFSETS)


def deletions(run: Run) -> None:
    """Deletes the offsets of the large group, and half of the other groups."""
    topics = [{"Name": WIDE, "Partitions": [{"PartitionIndex": index} for index in range(run.partitions)]}]
    run.request("OffsetDelete", {"GroupId": LARGE, "Topics": topics}, "Topics Partitions", run.partitions)
    names = group_names(run.groups // 2)
    run.request("DeleteGroups, half of the groups", {"GroupsNames": names}, "Results", len(names))
