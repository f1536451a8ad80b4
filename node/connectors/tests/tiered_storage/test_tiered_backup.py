"""A backup has the remote segments of tiered topics, and can itself be in an object store."""

import json
import shutil
import subprocess
import threading

from harness import TIDELOG, TIMEOUT, Program, attempt, scratch_directory, wait_until, write_properties
from servers.gcs import error
from tiered_support import AWS_KEY, RECORDS, Cloud, TieredBroker, s3


def backup(broker, *arguments):
    """Runs the command in the broker's environment, whose metadata services are on loopback."""
    command = [TIDELOG, "backup", *map(str, arguments), "--json"]
    return json.loads(subprocess.check_output(command, env=broker.environment, timeout=TIMEOUT))


def store_file(settings):
    settings = {f"rsm.config.{name}": value for name, value in settings.items()}
    return write_properties(scratch_directory() / "store.properties", settings)


def restore_arguments(broker, store):
    return ["restore", "--store", store, "--node-id=1", "--data-dir", broker.directory / "data"]


def restore(broker, store, *flags):
    backup(broker, *restore_arguments(broker, store), *flags)
    return broker


def test_tiered_topic_is_restored_after_its_store_is_lost():
    store, remote = scratch_directory(), scratch_directory()
    with TieredBroker({"dir": remote}) as original:
        original.fill()
        create = ["create", "--store", store, "--remote-store", remote, "-b", original.address]
        assert backup(original, *create)["new_bytes"] > len(b"".join(RECORDS))
        assert backup(original, *create)["new_bytes"] < 100_000
    shutil.rmtree(remote)
    with restore(TieredBroker({}), store) as broker:
        broker.assert_reads_all()
        broker.cli("topic", "restore", "--store", store, "--backup=latest", "--from=events", "again")
        assert [message.value() for message in broker.consume("again", len(RECORDS))] == RECORDS
        broker.assert_healthy()


def test_restore_from_s3_leaves_the_objects_of_the_original_alone():
    with Cloud() as cloud:
        tiers = s3(cloud.url) | AWS_KEY | {"key.prefix": "tiers/"}
        store, remote = store_file(tiers | {"key.prefix": "safe/"}), store_file(tiers)
        with TieredBroker(tiers) as original:
            original.fill()
            create = ["create", "--store", store, "--remote-store", remote, "-b", original.address]
            first, second = backup(original, *create), backup(original, *create)
        assert backup(original, "prune", "--store", store, "--keep=0s")["deleted"] == [first["backup"]]
        assert backup(original, "verify", "--store", store)["backup"] == second["backup"]
        before = dict(cloud.objects)
        with restore(TieredBroker(tiers), store, "--remote-store", remote) as broker:
            broker.assert_reads_all()
            broker.cli("backup", "resume")
            broker.cli("topic", "delete", "events")
            wait_until(lambda: all(it in before for it in cloud.names("") if "/events/" in it), "the deletion")
            broker.assert_healthy()
        assert before.items() <= cloud.objects.items()


def test_objects_in_an_archive_that_no_listing_shows_are_copied_again():
    remote = scratch_directory()
    with Cloud() as cloud, TieredBroker({"dir": remote}) as broker:
        broker.fill()
        store = store_file(s3(cloud.url) | AWS_KEY)
        create = ["create", "--store", store, "--remote-store", remote, "-b", broker.address]
        backup(broker, *create)
        archived = max(cloud.names("backups/chunks/"), key=lambda name: len(cloud.objects[name]))
        cloud.intercept = lambda it: error(403, "InvalidObjectState") if it.path.endswith(archived) else None
        created = backup(broker, *create)
        assert created["unreadable_objects"] == 1 and created["new_bytes"] < created["bytes"] / 2
        assert backup(broker, "verify", "--store", store)["problems"] == []


def test_missing_remote_segment_costs_only_its_records():
    store, remote = scratch_directory(), scratch_directory()
    with TieredBroker({"dir": remote}) as original:
        original.fill()
        max((it for it in remote.rglob("*") if it.is_file()), key=lambda it: it.stat().st_size).unlink()
        create = ["create", "--store", store, "--remote-store", remote, "-b", original.address, "--timeout=2"]
        [missing] = backup(original, *create, "--allow-partial")["missing"]
    kept = RECORDS[:missing["first_offset"]] + RECORDS[missing["last_offset"] + 1:]
    assert len(kept) > 1000
    with restore(TieredBroker({}), store, "--allow-partial") as broker:
        assert [message.value() for message in broker.consume("events", len(kept))] == kept


def test_damaged_summaries_are_rebuilt_and_a_damaged_remote_segment_is_left_out():
    store, remote = scratch_directory(), scratch_directory()
    with TieredBroker({"dir": remote}) as original:
        original.fill()
        backup(original, "create", "--store", store, "--remote-store", remote, "-b", original.address)
    chunks = list(store.glob("backups/chunks/*/*"))
    for chunk in chunks:
        chunk.write_bytes(chunk.read_bytes().replace(b"TLIX", b"lost"))
    with restore(TieredBroker({}), store) as broker:
        broker.assert_reads_all()

    for chunk in chunks:
        chunk.write_bytes(chunk.read_bytes().replace(RECORDS[0], bytes(len(RECORDS[0]))))
    broker = TieredBroker({})
    [missing] = backup(broker, *restore_arguments(broker, store), "--allow-partial")["missing"]
    kept = RECORDS[missing["last_offset"] + 1:]
    with broker:
        assert kept and [message.value() for message in broker.consume("events", len(kept))] == kept


def test_killed_restore_does_not_start_until_it_is_repeated():
    records, release = RECORDS * 8, threading.Event()
    with Cloud() as cloud:
        store = store_file(s3(cloud.url) | AWS_KEY)
        with TieredBroker({}) as original:
            original.create_topic("events")
            original.produce("events", records)
            backup(original, "create", "--store", store, "-b", original.address)

        # The store withholds the last chunk, so the first restore cannot finish.
        last = max(cloud.names("backups/chunks/"))
        cloud.intercept = lambda request: release.wait() and None if request.path.endswith(last) else None
        broker = TieredBroker({})
        program = Program(TIDELOG, "backup", *restore_arguments(broker, store))
        program.environment = broker.environment
        with program:
            wait_until(lambda: any(it.stat().st_size > 1_000_000 for it in broker.directory.glob("data/*")), "records")
        release.set()

        result = attempt(*broker.command(), cwd=broker.directory)
        assert result.returncode == 1 and "repeat `tidelog backup restore`" in result.stderr
        with restore(broker, store):
            assert [message.value() for message in broker.consume("events", len(records))] == records
            broker.assert_healthy()
