"""Combines tidelog's mirror connectors with those of MirrorMaker 2, which must understand each other's records."""

import struct

import pytest
from harness import Broker, Worker, wait_until
from harness.kafka import MIRROR_MAKER, JavaWorker
from mirroring import commit, committed, config, unique


@pytest.fixture(scope="module")
def broker():
    with Broker() as broker:
        yield broker


@pytest.fixture(scope="module")
def java(broker):
    with JavaWorker(broker.address, [MIRROR_MAKER]) as java:
        yield java


@pytest.fixture
def create(kafka, broker):
    """Gives both implementations the same config."""
    settings = {"target.cluster.bootstrap.servers": broker.address, "offset.lag.max": 0}
    for prefix in ("", "offset-syncs.topic.", "checkpoints.topic.", "heartbeats.topic."):
        settings[f"{prefix}replication.factor"] = 1
    for part in ("key", "value"):
        settings[f"{part}.converter"] = "org.apache.kafka.connect.converters.ByteArrayConverter"
    return lambda worker, kind, name: worker.create(kind, config(kind, kafka.address, name, {**settings, "name": kind}))


@pytest.mark.parametrize("copier", ["tidelog", "java"])
def test_both_derive_the_same_checkpoint_from_the_offset_syncs_of_either(kafka, broker, java, worker, create, copier):
    name = unique()
    kafka.create_topic(name)
    kafka.produce(name, range(9))
    kafka.cli("topic", "delete-records", name, "--partition", 0, "--before", 3)
    commit(kafka, name, name, 8)
    create(java if copier == "java" else worker, "Source", name)
    syncs = f"mm2-offset-syncs.{name}-copy.internal"
    kafka.consume(syncs, lambda messages: messages[-1].value() == struct.pack(">qq", 8, 5))
    for count, translator in enumerate([java, worker], 1):
        create(translator, "Checkpoint", name)
        checkpoints = broker.consume(f"{name}.checkpoints.internal", count)
    assert len({(it.key(), it.value()) for it in checkpoints}) == 1
    assert committed(broker, name, f"{name}.{name}").offset == 5


def test_heartbeats_have_the_same_format(broker, java, worker, create):
    create(java, "Heartbeat", "a")
    broker.consume("heartbeats", 1)
    java.delete("Heartbeat")
    create(worker, "Heartbeat", "a")
    heartbeats = broker.consume("heartbeats", broker.count("heartbeats") + 3)
    assert len({it.key() for it in heartbeats}) == 1
    versions, times = zip(*(struct.unpack(">hq", it.value()) for it in heartbeats), strict=True)
    assert set(versions) == {0} and times[0] < times[-1] <= heartbeats[-1].timestamp()[1]


def test_worker_continues_from_the_offsets_of_mirror_maker(kafka, broker, java, create):
    name = unique()
    kafka.create_topic(name)
    kafka.produce(name, range(3))
    create(java, "Source", name)
    stored = {"partition": {"cluster": name, "topic": name, "partition": 0}, "offset": {"offset": 2}}
    wait_until(lambda: stored in java.offsets("Source"))
    java.delete("Source")
    kafka.produce(name, [3])
    with Worker(broker.address, {"offset.storage.file.filename": java.directory / "offsets"}) as worker:
        create(worker, "Source", name)
        assert [int(it.value()) for it in broker.consume(f"{name}.{name}", 4)] == [0, 1, 2, 3]
