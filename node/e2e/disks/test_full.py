"""Deleting data makes a full disk writable again, on each supported file system."""

import contextlib
import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from harness import Cluster, run, scratch_directory, stop_all, wait_until

from .broker import DiskBroker
from .volume import MIB, SIZES, fill, mounted, use_all_inodes

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="mounting a file system needs root")

DELETIONS = {
    "topic": ["topic", "delete", "old"],
    "records": ["topic", "delete-records", "old", "--before=end"],
    "retention": ["topic", "alter", "old", "--config=retention.bytes=1000000", "--accept-data-loss"],
}


@pytest.fixture(params=SIZES)
def volume(request: pytest.FixtureRequest) -> Iterator[Path]:
    with mounted(request.param) as path:
        yield path


def create_topics(broker: DiskBroker) -> None:
    broker.create_topic("old")
    broker.create_topic("new")


@pytest.mark.parametrize(("deletion", "size"), [("topic", 100_000), ("records", 500_000), ("retention", 500_000)])
def test_deletion_frees_a_disk_that_producers_filled(volume: Path, deletion: str, size: int) -> None:
    fill(volume, leave=80 * MIB)
    with DiskBroker(volume) as broker:
        create_topics(broker)
        broker.write_until_full("old", size)
        assert broker.gauge("tidelog_log_size_bytes") > 40 * MIB
        broker.cli(*DELETIONS[deletion])
        broker.assert_recovers("new")


def test_broker_restarts_and_deletes_while_another_program_keeps_the_disk_full(volume: Path) -> None:
    with DiskBroker(volume) as broker:
        create_topics(broker)
        assert broker.write("old", 300) == 300
        for _ in range(2):
            fill(volume)
            broker.write("old", 100, seconds=2)
            broker.kill()
            fill(volume)
            broker.start()
        assert broker.count("old") >= 300
        fill(volume)
        broker.cli(*DELETIONS["topic"])
        broker.assert_recovers("new")


@pytest.mark.parametrize("copy", ["--sparse=always", "--sparse=never"])
@pytest.mark.parametrize("starts_full", [False, True])
def test_directory_that_was_moved_to_a_smaller_volume_recovers(volume: Path, copy: str, starts_full: bool) -> None:
    with DiskBroker(scratch_directory()) as broker:
        create_topics(broker)
        assert broker.write("old", 200) == 200
        stop_all([broker])
        run("cp", "-a", copy, broker.data, volume)
        shutil.rmtree(broker.data)
        broker.data = volume / "data"
        if starts_full:
            fill(volume)
        broker.start()
        fill(volume)
        broker.write("old", 100, seconds=2)
        broker.cli(*DELETIONS["records"])
        broker.assert_recovers("new")


@pytest.mark.parametrize("starts_full", [False, True])
def test_directory_of_release_0_2_recovers_on_btrfs(starts_full: bool) -> None:
    """That release had no ballast, and its files are copied on write."""
    with mounted("btrfs") as volume, DiskBroker(scratch_directory()) as broker:
        create_topics(broker)
        assert broker.write("old", 200) == 200
        stop_all([broker])
        (broker.data / "ballast").unlink()
        run("cp", "-a", "--sparse=never", broker.data, volume)
        broker.data = volume / "data"
        if starts_full:
            fill(volume)
        broker.start()
        if not starts_full:
            fill(volume)
        broker.cli(*DELETIONS["topic"])
        broker.assert_recovers("new")


@pytest.mark.parametrize("kind", ["xfs", "btrfs"])
def test_broker_survives_a_full_disk_while_a_backup_shares_its_files(kind: str) -> None:
    with mounted(kind) as volume, DiskBroker(volume) as broker:
        create_topics(broker)
        assert broker.write("old", 100) == 100
        backup = volume / "backup"
        if kind == "btrfs":
            run("btrfs", "subvolume", "snapshot", volume, backup)
        else:
            run("cp", "-a", "--reflink=always", broker.data, backup)
        fill(volume)
        broker.write_until_full("old")
        (volume / "filler").unlink()
        broker.assert_recovers("old")
        assert len(broker.consume("old", 120)) >= 120


@pytest.mark.parametrize("kind", ["ext4", "tmpfs"])
def test_deletion_frees_inodes(kind: str) -> None:
    with mounted(kind, inodes=128) as volume, DiskBroker(volume) as broker:
        broker.create_topic("old", configs={"segment.bytes": MIB})
        broker.create_topic("new")
        assert broker.write("old", 100) == 100
        use_all_inodes(volume)
        broker.write_until_full("old")
        assert "inodes" in broker.log()
        broker.kill()
        broker.start()
        broker.cli(*DELETIONS["topic"])
        broker.assert_recovers("new")


@pytest.mark.parametrize(("megabytes", "size"), [(64, 100_000), (144, 100_000), (300, 500_000)])
def test_short_retention_never_fills_a_small_volume(megabytes: int, size: int) -> None:
    settings = {"log.retention.check.interval.ms": 100}
    with mounted("tmpfs", megabytes * MIB) as volume, DiskBroker(volume, settings) as broker:
        broker.create_topic("short", configs={"retention.bytes": 4 * MIB})
        for _ in range(megabytes // 2):
            assert broker.write("short", 4 * MIB // size, size) == 4 * MIB // size
        assert " is full" not in broker.log()


@pytest.mark.parametrize("sizes", [(96, 96, 96), (400, 400, 64)], ids=["all", "follower"])
def test_deleting_records_frees_every_replica(sizes: tuple[int, ...]) -> None:
    with contextlib.ExitStack() as stack:
        volumes = [stack.enter_context(mounted("tmpfs", size * MIB)) for size in sizes]
        brokers = [DiskBroker(volume) for volume in volumes]
        next_broker: Callable[[], DiskBroker] = iter(brokers).__next__
        stack.enter_context(Cluster(3, next_broker))
        create_topics(brokers[0])
        brokers[0].write("old", 1_200, seconds=8)
        wait_until(lambda: brokers[2].gauge("tidelog_disk_full"), "a full disk")
        brokers[0].cli(*DELETIONS["records"])
        for broker in brokers:
            broker.assert_recovers("new")
        wait_until(lambda: " 0 under-replicated" in brokers[0].cli("cluster", "status"), "all replicas to catch up")
