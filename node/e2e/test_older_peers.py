"""A cluster that runs the previous release at feature level 13 refuses a rolling upgrade, and has two ways forward."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from harness import TIDELOG, Broker, http_request, stop_all, wait_while_running
from upgrade import RELEASE_0_4, UpgradedCluster, binary_of, previous_binary

NEW = Path(TIDELOG)


def replace(cluster: UpgradedCluster, broker: Broker, binary: Path) -> None:
    stop_all([broker])
    cluster.start_with(binary, [broker])


def write(cluster: UpgradedCluster, value: str) -> None:
    cluster.brokers[1].cli("produce", "kept", stdin=f"{value}\n")


def values(cluster: UpgradedCluster) -> list[str]:
    cluster.wait_until_replicated("kept")
    return [it["value"] for it in cluster.run("consume", "kept", "--from-beginning", "--exit-at-end")]


@pytest.fixture
def cluster() -> Iterator[UpgradedCluster]:
    """The first broker has been upgraded too early."""
    cluster = UpgradedCluster(previous_binary())
    try:
        cluster.start_with(binary_of(RELEASE_0_4), cluster.brokers)
        cluster.create_topic("kept")
        write(cluster, "before")
        stop_all(cluster.brokers)
        cluster.start_with(previous_binary(), cluster.brokers)
        assert cluster.feature_level() == 13

        first = cluster.brokers[0]
        stop_all([first])
        first.program = TIDELOG
        first.spawn()

        def names_both_ways() -> bool:
            try:
                status, body = http_request("GET", f"http://{first.admin_address}/readyz")[:2]
            except OSError:
                return False
            assert status != 200
            return "`tidelog cluster upgrade` while all nodes run 0.5.0, or stop all nodes" in str(body)

        wait_while_running(names_both_ways, "the upgraded broker to report its older peers")
        write(cluster, "meanwhile")
        yield cluster
    finally:
        stop_all(cluster.brokers)


def test_rolling_upgrade_works_once_the_previous_release_has_raised_the_level(cluster: UpgradedCluster) -> None:
    replace(cluster, cluster.brokers[0], previous_binary())
    assert cluster.feature_level() == 13
    assert cluster.run("cluster", "upgrade")[0]["feature_level"] == 16
    for broker in cluster.brokers:
        replace(cluster, broker, NEW)
    assert values(cluster) == ["before", "meanwhile"]


def test_cluster_keeps_its_level_after_a_stop_of_all_nodes(cluster: UpgradedCluster) -> None:
    stop_all(cluster.brokers)
    cluster.start_with(NEW, cluster.brokers)
    assert cluster.feature_level() == 13
    write(cluster, "after")
    assert values(cluster) == ["before", "meanwhile", "after"]

    stop_all(cluster.brokers)
    cluster.start_with(binary_of(RELEASE_0_4), cluster.brokers)
    assert values(cluster) == ["before", "meanwhile", "after"]

    stop_all(cluster.brokers)
    cluster.start_with(NEW, cluster.brokers)
    assert cluster.run("cluster", "upgrade", binary=NEW)[0]["feature_level"] > 16
    assert values(cluster) == ["before", "meanwhile", "after"]
