"""Follows "Snapshots of different ages" in docs/operate/repair.md."""

import shutil

import pytest
from harness import TIDELOG, Broker, Cluster, attempt, http_request, run, wait_until

SETTINGS = {"broker.session.timeout.ms": 2000, "tidelog.election.timeout.ms": 400}


def take_snapshot(node: Broker) -> None:
    """Kills the broker, which leaves its directory as a disk snapshot of that instant would have it."""
    node.kill()
    run("cp", "-a", "data", "snapshot", cwd=node.directory)


def start_on_snapshot(node: Broker, *, recovers_controller: bool = False) -> None:
    data = node.directory / "data"
    shutil.rmtree(data)
    run("cp", "-a", node.directory / "snapshot", data)
    if recovers_controller:
        run(TIDELOG, "cluster", "recover", "--data-dir", data, "--accept-data-loss")
    node.spawn()


def await_older_copy(node: Broker) -> None:
    url = f"http://{node.admin_address}/readyz"
    wait_until(lambda: "is an older copy" in http_request("GET", url)[1], "the report", retry_on=(ConnectionError,))
    message = http_request("GET", url)[1]
    assert "`tidelog backup restore`" in message and '"Snapshots of different ages"' in message


def write(node: Broker, topic: str, value: str) -> None:
    node.produce_records(topic, ({"value": value, "partition": partition} for partition in range(3)))


def read(node: Broker, topic: str) -> list[list[str]]:
    """Appends `end` to each partition, and returns the values before it."""
    write(node, topic, "end")
    messages = node.consume(topic, lambda found: sum(it.value() == b"end" for it in found) == 3)
    return [[it.value().decode() for it in messages if it.partition() == partition][:-1] for partition in range(3)]


@pytest.mark.parametrize("has_majority", [True, False], ids=["majority", "no_majority"])
def test_cluster_continues_from_the_newest_snapshots(has_majority: bool) -> None:
    with Cluster(3, lambda: Broker(settings=SETTINGS)) as cluster:
        oldest, middle, newest = cluster.brokers
        outdated = [oldest] if has_majority else [oldest, middle]
        for topic, replicas in (("orders", 3), ("single", 1)):
            cluster.cli("topic", "create", topic, "--partitions=3", f"--replication-factor={replicas}")
            write(newest, topic, "first")
        for node, value in ((oldest, "second"), (middle, "third")):
            take_snapshot(node)
            write(newest, "orders", value)
            if node in outdated:
                # One start proves the snapshot older only after the next gossip round, and a second one does at once.
                node.start()
                node.kill_and_restart()
        take_snapshot(newest)
        cluster.kill()

        # If the two older snapshots met first, they could elect leaders, and either case could need the second branch.
        start_on_snapshot(newest)
        for node in (middle, oldest):
            start_on_snapshot(node)
            if node in outdated:
                await_older_copy(node)
            else:
                node.wait_until_ready()

        for node in outdated:
            node.kill()
            shutil.rmtree(node.directory / "data")
        if not has_majority:
            newest.stop()
            start_on_snapshot(newest, recovers_controller=True)
        for node in outdated:
            node.spawn()
            wait_until(lambda: "waiting for admission" in cluster.cli("cluster", "status"), "the empty directory")
            cluster.cli("cluster", "admit", node.node_id, "--accept-data-loss")
        recover = ("partition", "recover", "--accept-data-loss")
        assert "--empty" in attempt(TIDELOG, *recover, "-b", cluster.bootstrap).stderr
        cluster.cli(*recover, "--empty")

        cluster.cli("cluster", "health", "--wait")
        assert read(newest, "orders") == 3 * [["first", "second", "third"]]
        assert sorted(read(newest, "single")) == len(outdated) * [[]] + (3 - len(outdated)) * [["first"]]
        cluster.assert_healthy()
