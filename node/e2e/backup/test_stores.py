"""No command guesses between clusters or stores, failed backups leave the store, and monitoring sees the backups."""

import json
import shutil
import struct
from pathlib import Path
from typing import Any

from crc32c import crc32c
from harness import TIDELOG, Broker, Cluster, Program, http_request, wait_until

from .test_backup import backup, create, fill, records, refusal, restore, target


def metric(node: Broker, name: str) -> int | None:
    lines = http_request("GET", f"http://{node.admin_address}/metrics")[1].splitlines()
    return next((int(line.split()[1]) for line in lines if line.startswith((f"{name} ", f"{name}{{"))), None)


def slow_create(store: Path, node: Broker) -> Program:
    return Program(TIDELOG, "backup", "create", "--store", store, "-b", node.address, "--full", "--rate=100000")


def set_time(manifest: Path, time_ms: int) -> None:
    """Appends another time to the summary. Of a repeated protobuf field, the last counts."""
    old = manifest.read_bytes()
    version, length = struct.unpack_from(">II", old, 8)
    varint = bytes((time_ms >> shift & 0x7F) | 0x80 for shift in range(0, 42, 7)) + bytes([time_ms >> 42])
    summary = old[20:20 + length] + b"\x10" + varint
    head = old[:12] + struct.pack(">II", len(summary), crc32c(summary, version)) + summary
    manifest.write_bytes(head.ljust(128, b"\0") + old[128:])


def test_backup_from_the_future_looks_overdue_and_gives_way_to_the_next(tmp_path: Path) -> None:
    store = tmp_path / "store"
    day = 24 * 60 * 60
    with Broker() as original:
        wrong = create(store, original.address)
        set_time(store / "backups/manifests" / wrong["backup"], wrong["timestamp"] + 365 * day * 1000)
        assert backup("list", store)[0]["age_seconds"] > 364 * day
        second, third = (create(store, original.address)["backup"] for _ in range(2))
    with restore(store, Broker(), wrong["backup"]) as node:
        assert (metric(node, "tidelog_backup_age_seconds") or 0) > 364 * day

    assert [it["backup"] for it in backup("list", store)] == [wrong["backup"], second, third]
    assert backup("verify", store)[0]["backup"] == backup("restore", store, *target(Broker()))[0]["backup"] == third
    assert set(backup("prune", store, "--keep=0s")[0]["deleted"]) == {wrong["backup"], second}


def test_store_of_another_cluster_needs_consent_and_then_a_choice(tmp_path: Path) -> None:
    store = tmp_path / "store"
    with Broker() as original:
        first = create(store, original.address)
    with Broker() as other:
        message = refusal("backup", "create", "--store", store, "-b", other.address)
        assert first["cluster"] in message and "--adopt-store" in message
        create(store, other.address, "--adopt-store")
        second = create(store, other.address)

    for command in (["backup", "restore", *target(Broker())], ["topic", "restore", "--backup=latest"]):
        message = refusal(*command, "--store", store)
        assert first["backup"] in message and second["backup"] in message
    assert [it["backup"] for it in backup("verify", store)] == [first["backup"], second["backup"]]


def test_cluster_refuses_its_store_after_that_has_become_missing_or_empty(tmp_path: Path) -> None:
    store = tmp_path / "store"
    with Broker() as node:
        create(store, node.address)
        node.kill_and_restart()
        shutil.rmtree(store)
        assert "check its mount" in refusal("backup", "create", "--store", store, "-b", node.address)
        assert not store.exists()
        store.mkdir()
        assert "--adopt-store" in refusal("backup", "create", "--store", f"{store}/", "-b", node.address)
        assert not list(store.iterdir())
        create(tmp_path / "second", node.address)
        create(store, node.address, "--adopt-store")
        node.assert_healthy()


def test_restored_cluster_remembers_the_stores_of_the_original(tmp_path: Path) -> None:
    store, lost = tmp_path / "store", tmp_path / "lost"
    with Broker() as original:
        create(lost, original.address)
        create(store, original.address)
    shutil.rmtree(lost)
    with restore(store, Broker()) as node:
        # The original recorded `store` only after the instant of its backup.
        mounted = store.rename(tmp_path / "mounted")
        for empty in (store, lost):
            assert "check its mount" in refusal("backup", "create", "--store", empty, "-b", node.address)
        mounted.rename(store)
        create(store, node.address)
        create(tmp_path / "new", node.address)


def test_prune_removes_a_killed_backup_and_spares_a_running_one(tmp_path: Path) -> None:
    store = tmp_path / "store"

    def prune_after_a_backup() -> Any:
        create(store, node.address)
        return backup("prune", store, "--keep=0s")[0]

    with Broker() as node:
        node.create_topic("events")
        fill(node, 2000)
        with slow_create(store, node):
            wait_until(lambda: list(store.glob("backups/runs/*/1")), "the command to save its progress")
        [killed] = store.glob("backups/runs/*")
        with slow_create(store, node) as command:
            wait_until(lambda: len(list(store.glob("backups/runs/*/1"))) == 2, "the second command to do so")
            wait_until(lambda: prune_after_a_backup()["failed"] == [killed.name], "the removal of the killed backup")
            assert not list(store.glob(f"backups/*/{killed.name}"))
            assert command.wait() == 0
        expected = records(node, "events", 2000)

    running = min(it["backup"] for it in backup("list", store))
    with restore(store, Broker(), running) as node:
        assert records(node, "events", 2000) == expected


def test_metrics_and_the_audit_log_show_backups_and_the_pause(tmp_path: Path) -> None:
    store, audit = tmp_path / "store", tmp_path / "audit"
    settings = {"tidelog.audit.file": audit}

    def changes() -> list[str]:
        return [it["detail"] for it in map(json.loads, audit.read_text().splitlines()) if it["event"] == "change"]

    with Broker(settings=settings) as original:
        assert (metric(original, "tidelog_backup_age_seconds"), metric(original, "tidelog_cluster_paused")) == (None, 0)
        created = create(store, original.address)
        assert metric(original, "tidelog_backup_age_seconds") is not None
        original.stop()
    with restore(store, Broker(settings=settings)) as node:
        assert metric(node, "tidelog_backup_age_seconds") is not None
        assert metric(node, "tidelog_cluster_paused") == 1
        node.cli("backup", "resume")
        assert metric(node, "tidelog_cluster_paused") == 0
        node.stop()
    assert changes() == [f"backup {created['backup']}: complete", "tidelog.restore.paused"]


def test_audit_logs_have_each_backup_once_with_its_outcome(tmp_path: Path) -> None:
    store, audit = tmp_path / "store", tmp_path / "audit"

    def logged() -> list[tuple[str, str]]:
        lines = [json.loads(line) for line in audit.read_text().split("\n")[:-1]]
        return sorted((it["detail"].split(": ")[1], it["result"]) for it in lines if it.get("operation") == "Read")

    audit.touch()
    with Cluster(3, lambda: Broker(settings={"tidelog.audit.file": audit})) as cluster:
        first, second, _ = cluster.brokers
        first.create_topic("events", 3)
        fill(first, 2000)
        with slow_create(store, first):
            wait_until(lambda: list(store.glob("backups/runs/*/1")), "the command to save its progress")
        wait_until(logged, "the lease of the killed command to end")

        # The broker that has pinned the image restarts, so the command makes another cut.
        with slow_create(store, second) as command:
            wait_until(lambda: len(list(store.glob("backups/runs/*/1"))) == 2, "the second command to do so")
            first.kill_and_restart()
            assert command.wait() == 0
        shutil.rmtree(store)
        assert "--adopt-store" in refusal("backup", "create", "--store", store, "-b", second.address)
        for node in cluster.brokers:
            node.stop()
    assert logged() == [("abandoned", "REQUEST_TIMED_OUT"), ("complete", "OK"), ("failed", "UNKNOWN_SERVER_ERROR")]
