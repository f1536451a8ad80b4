#!/usr/bin/env python3
"""Writes a data directory with a released tidelog, for node/tests/common/stored_data.rs.

    .ci/e2e node/e2e/write_data_dir.py path/to/tidelog node/tests/released/COMMIT.tar.gz
    .ci/e2e node/e2e/write_data_dir.py path/to/tidelog node/tests/released/COMMIT-cluster.tar.gz --cluster

The archive holds the data directory, the files of the connectors, and expected.json. The expected records come from the
producers' acknowledgements, not from reading the log back. The broker runs twice: the first run ends with checkpoints
and a clean shutdown, the second with SIGKILL, so its writes must be recovered from the journal. From release
0.5.0 on, each run adds a backup to the folder `store`, and `restored` has a paused restore of the first. With
--cluster, the archive holds the cluster of stored_cluster.py instead, which needs release 0.3.0 or later.

Needs GNU tar, fallocate, and 4 GB of temporary disk space. Never regenerate an existing archive with a later version.
"""

import json
import os
import shutil
import sys
import time
from collections.abc import Iterable, Iterator
from copy import deepcopy
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from harness import Broker, Program, attempt, free_address, run, scratch_directory, stop_all, wait_until
from stored_cluster import ClusterWriter

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
# The year 2001: a version that loses `retention.ms=-1` deletes these records at once.
TIMESTAMP = 10**12
AUTHORIZER = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
]
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "1"}
KAFKA_4_4 = {"max.decompressed.message.bytes": "500000", "remote.copy.lag.ms": "-1", "remote.copy.lag.bytes": "4000"}


class Record(NamedTuple):
    partition: int
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...] = ()


def as_json(data: bytes | None) -> str | dict[str, str] | None:
    """Converts bytes as `tidelog consume --json` does."""
    try:
        return None if data is None else data.decode()
    except UnicodeDecodeError:
        return {"hex": (data or b"").hex()}


def sample_records(count: int, partitions: int = 1) -> Iterator[Record]:
    edge_cases = [None, b"", bytes(range(128, 256)), "ebb & flöd 🌊".encode()]
    for n in range(count):
        key = edge_cases[n % 10] if n % 10 < 4 else b"key %d" % n
        value = edge_cases[n % 9] if n % 9 < 4 else b"value %d, " % n * 4
        yield Record(n % partitions, key, value, (("n", b"%d" % n), ("null", None)) if n % 3 == 0 else ())


class Writer:
    """Drives one broker, whose directory must be the current one, and tracks the state that it must keep."""

    def __init__(self, binary: Path) -> None:
        self.binary = binary
        self.broker = Broker(program=binary)
        self.address = self.broker.address
        self.run = self.broker.cli
        # The first release has no consumer groups, compaction, topic changes or Connect.
        self.full_featured = attempt(binary, "group", "--help").returncode == 0
        # Release 0.2.0 added transactions, users, ACLs, quotas, bulk files and distributed workers.
        self.has_transactions = attempt(binary, "txn", "--help").returncode == 0
        # Release 0.3.0 also writes the small batches of a busy partition to bulk files.
        self.has_busy_partitions = attempt(binary, "partition", "--help").returncode == 0
        # Release 0.4.0 added tiered storage, for which a single node has a folder in its data directory.
        self.has_tiers = attempt(binary, "topic", "restore", "--help").returncode == 0
        # Release 0.5.0 added backups, the counter of the object store, and the topic configs of Kafka 4.4.
        self.has_backups = attempt(binary, "backup", "--help").returncode == 0
        self.topics: dict[str, dict[str, Any]] = {}
        self.groups: dict[str, dict[int, int]] = {}
        self.producers: list[dict[str, int]] = []
        self.lines: list[str] = []
        self.backups: list[dict[str, Any]] = []
        # A producer aborts nothing while it exists, so its transaction stays open.
        self.open_transactions: dict[str, Producer] = {}

    def start_broker(self, *settings: str) -> None:
        if self.has_transactions:
            settings = (*settings, *AUTHORIZER, "transaction.state.log.num.partitions=2")
        if self.has_tiers:
            settings = (*settings, "remote.log.storage.system.enable=true")
        self.broker.flags = tuple(f"--config={setting}" for setting in settings if self.full_featured)
        self.broker.start()

    def json_lines(self, command: str) -> list[Any]:
        return [json.loads(line) for line in self.run(*command.split(), "--json").splitlines()]

    def create(self, topic: str, partitions: int = 1, configs: dict[str, str] | None = None) -> None:
        configs = {"retention.ms": "-1", **(configs or {})}
        flags = [f"--config={key}={value}" for key, value in configs.items()]
        created = json.loads(self.run("topic", "create", topic, f"--partitions={partitions}", "--json", *flags))
        self.topics[topic] = {"id": created["id"], "partitions": partitions, "configs": configs, "records": []}

    def delete(self, topic: str) -> None:
        self.run("topic", "delete", topic)
        del self.topics[topic]

    def produce(self, topic: str, records: Iterable[Record], codec: str = "none", batch: int = 16) -> dict[str, int]:
        """Writes records with a new idempotent producer, and returns the producer's id and epoch."""
        expected = self.topics[topic]["records"]
        identity: dict[str, int] = {}

        def on_statistics(text: str) -> None:
            state = json.loads(text)["eos"]
            if state["producer_id"] >= 0:
                identity.update(id=state["producer_id"], epoch=state["producer_epoch"])

        def on_delivery(record: Record, error: KafkaError | None, message: Message) -> None:
            assert error is None, error
            expected.append(
                {
                    "partition": record.partition,
                    "offset": message.offset(),
                    "timestamp": message.timestamp()[1],
                    "key": as_json(record.key),
                    "value": as_json(record.value),
                    "headers": [[name, as_json(value)] for name, value in record.headers],
                }
            )

        config: dict[str, Any] = {
            "bootstrap.servers": self.address,
            "enable.idempotence": True,
            "compression.type": codec,
            "batch.num.messages": batch,
            "statistics.interval.ms": 50,
            "stats_cb": on_statistics,
        }
        producer = Producer(config)
        for n, record in enumerate(records):
            producer.produce(
                topic,
                key=record.key,
                value=record.value,
                partition=record.partition,
                headers=list(record.headers),
                # Segments of the compacted topic roll by time, so its records need current timestamps.
                timestamp=0 if topic == "compacted" else TIMESTAMP + n,
                on_delivery=partial(on_delivery, record),
            )
        assert producer.flush(60) == 0
        wait_until(lambda: producer.poll(0) >= 0 and identity, "the producer id")
        return identity

    def produce_everywhere(self) -> None:
        self.produce("orders", sample_records(60, self.topics["orders"]["partitions"]))
        for codec in CODECS:
            self.produce(f"codec-{codec}", sample_records(40), codec)
        self.produce("append-time", sample_records(10))
        self.produce("recreated", sample_records(10))
        self.producers.append({**self.produce("idempotent", sample_records(7), batch=2), "last_sequence": 6})

    def commit(self, group: str, offsets: dict[int, int]) -> None:
        """Joins a consumer group and commits offsets for the topic `orders`."""
        consumer = Consumer({"bootstrap.servers": self.address, "group.id": group, "enable.auto.commit": False})
        consumer.subscribe(["orders"])
        wait_until(lambda: (consumer.poll(0.1), consumer.assignment())[1], "an assignment")
        consumer.commit(offsets=[TopicPartition("orders", *entry) for entry in offsets.items()], asynchronous=False)
        consumer.close()
        self.groups.setdefault(group, {}).update(offsets)

    def delete_records(self, topic: str, before: int) -> None:
        self.run("topic", "delete-records", topic, f"--before={before}")
        self.topics[topic]["records"] = [it for it in self.topics[topic]["records"] if it["offset"] >= before]

    def write_compacted_topic(self) -> None:
        configs = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": str(2**62)}
        self.create("compacted", configs={**configs, "segment.ms": "100"})
        # Each round leaves one record of its batch alive, so compaction rewrites batches of every codec.
        for codec in CODECS:
            keys = [codec, "a", "b", "c"]
            self.produce("compacted", [Record(0, key.encode(), codec.encode() * 30) for key in keys], codec)
            time.sleep(0.3)
        for record in Record(0, b"b", None), Record(0, b"active segment", b"1"):
            self.produce("compacted", [record])
            time.sleep(0.3)
        topic = self.topics["compacted"]
        topic["records"] = list({record["key"]: record for record in topic["records"]}.values())
        read = ("consume", "compacted", "--from-beginning", "--exit-at-end", "--json")
        wait_until(lambda: len(self.run(*read).splitlines()) == len(topic["records"]), "compaction")
        self.run("topic", "alter", "compacted", "--delete-config=segment.ms")
        del topic["configs"]["segment.ms"]

    def run_connectors(self) -> None:
        """Copies source.txt to sink.txt through the topic `lines`."""
        self.create("lines")
        self.lines = [f"line {n}" for n in range(20)]
        source, sink = Path("source.txt"), Path("sink.txt")
        source.write_text("".join(f"{line}\n" for line in self.lines))
        files = {
            "worker": f"bootstrap.servers={self.address} listeners=http://{free_address()} "
            "key.converter=StringConverter value.converter=StringConverter "
            "offset.storage.file.filename=connect.offsets",
            "source": f"name=source connector.class=FileStreamSource file={source} topic=lines",
            "sink": f"name=sink connector.class=FileStreamSink file={sink} topics=lines",
        }
        for name, settings in files.items():
            Path(f"{name}.properties").write_text(settings.replace(" ", "\n") + "\n")
        worker = Program(self.binary, "connect", "standalone", *(f"{name}.properties" for name in files))
        worker.start()
        wait_until(lambda: sink.exists() and sink.read_text() == source.read_text(), "the sink")
        stop_all([worker])
        Path("worker.properties").unlink()
        self.topics["lines"]["records"] = [
            {"partition": 0, "offset": offset, "value": line} for offset, line in enumerate(self.lines)
        ]

    def transact(self, name: str, outcome: str, offset: int) -> None:
        """Writes three records to the topic `ledger` and an offset of the group `ledger` in one transaction."""
        producer = Producer(
            {"bootstrap.servers": self.address, "transactional.id": name, "transaction.timeout.ms": 900_000}
        )
        topic = self.topics["ledger"]

        def on_delivery(error: KafkaError | None, message: Message) -> None:
            assert error is None, error
            topic["records"].append({"partition": 0, "offset": message.offset(), "value": name})
            if outcome != "committed":
                topic.setdefault("uncommitted", []).append(message.offset())

        producer.init_transactions(60)
        producer.begin_transaction()
        for _ in range(3):
            producer.produce("ledger", name.encode(), on_delivery=on_delivery)
        assert producer.flush(60) == 0
        consumer = Consumer({"bootstrap.servers": self.address, "group.id": "ledger"})
        offsets = [TopicPartition("orders", 0, offset)]
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 60)
        consumer.close()
        if outcome == "committed":
            producer.commit_transaction(60)
            self.groups["ledger"] = {0: offset}
        elif outcome == "aborted":
            producer.abort_transaction(60)
        else:
            self.open_transactions[name] = producer

    def write_transactions(self, run: int) -> None:
        for offset, outcome in enumerate(["committed", "aborted", "open"], 10 * run):
            self.transact(f"{outcome}-{run}", outcome, offset)
            if self.has_tiers and (outcome, run) == ("aborted", 1):
                self.await_local_deletion("ledger")
        self.produce("ledger", sample_records(2))

    def await_local_deletion(self, topic: str) -> None:
        """Waits until only the object store has the records of partition 0."""
        last = self.topics[topic]["records"][-1]["offset"]

        def is_remote() -> bool:
            tiers = self.json_lines(f"topic describe {topic}")[0]["partitions"][0]["tiers"]
            return tiers is not None and tiers["local_start"] > last

        wait_until(is_remote, f"the local deletion of {topic}")

    def write_tiered_topics(self, run: int) -> None:
        """Gives `tiered-RUN` a remote segment of each codec, and cuts the first. Deletes another tiered topic."""
        topic = f"tiered-{run}"
        for name, codecs in (topic, CODECS), ("purged", ["none"]):
            self.create(name, configs=TIERED)
            for codec in codecs:
                self.produce(name, sample_records(20), codec)
                self.await_local_deletion(name)
        self.delete_records(topic, 3)
        self.delete("purged")

    def write_gapped_topic(self) -> None:
        self.create("gapped", configs=TIERED)
        for value in b"before", b"lost", b"after":
            self.produce("gapped", [Record(0, None, value)])
            self.await_local_deletion("gapped")

    def lose_remote_segment(self) -> None:
        """Makes the store outdated, without the second segment of `gapped`. The broker must not run."""
        for pattern in "*/!counter", f"*/gapped/*/*/0/{2:020}-0":
            (folder,) = Path("data/remote").glob(pattern)
            shutil.rmtree(folder)
        del self.topics["gapped"]["records"][1]

    def take_over_store(self) -> None:
        wait_until(lambda: self.json_lines("cluster status")[0]["nodes"][0]["store"] == "outdated", "the verdict")
        self.run("cluster", "take-over-store", "--accept-data-loss")
        wait_until(lambda: list(Path("data/remote").glob("*/tiered-1/**/*.fork")), "a fork")

    def write_bulk_files(self, topic: str, batch_bytes: int, count: int) -> None:
        """A broker uses bulk files only after enough large batches, so this writes `count` until they arrive there."""
        marker = f"batch of {topic}".encode()

        def is_in_bulk_file() -> bool:
            self.produce(topic, [Record(0, marker, b"." * batch_bytes)] * count, batch=1)
            return any(marker in path.read_bytes() for path in Path("data").glob("bulk-*"))

        self.create(topic)
        wait_until(is_in_bulk_file, f"a batch of {topic} in a bulk file")
        self.produce(topic, sample_records(2))
        self.delete_records(topic, self.topics[topic]["records"][-5]["offset"])

    def write_security(self, run: int) -> None:
        """Creates the user `reader-RUN` with the password `current`, who may read only the topic `orders`."""
        user = f"reader-{run}"
        for password in "replaced", "current":
            Path(password).write_text(password)
        for command in [
            f"user create {user} --password-file=replaced",
            f"user alter {user} --password-file=current",
            f"user create narrow-{run} --password-file=current --mechanism=SCRAM-SHA-512 --iterations=8192",
            "user create deleted --password-file=current",
            "user delete deleted",
            f"acl add --allow-principal=User:{user} --operation=Read --topic=ord --resource-pattern-type=prefixed",
            f"acl add --deny-principal=User:{user} --deny-host=127.0.0.1 --operation=Write --topic=*",
            f"acl add --allow-principal=User:narrow-{run} --producer --topic=ledger --transactional-id=*",
            f"acl add --allow-principal=User:{user} --operation=Read --topic=empty",
            f"acl remove --allow-principal=User:{user} --operation=Read --topic=empty",
            f"quota set --user={user} --producer-byte-rate=1000 --consumer-byte-rate=200000{run}",
            f"quota remove --user={user} --producer-byte-rate",
            f"quota set --user=narrow-{run} --client-id=batch --producer-byte-rate=300{run}",
        ]:
            self.json_lines(command)
        for password in "replaced", "current":
            Path(password).unlink()

    def run_distributed_worker(self, run: int) -> None:
        """Copies cluster-source.txt to cluster-sink.txt with exactly-once delivery, and adds a paused connector."""
        url = f"http://{free_address()}"
        settings = (
            "group.id=connect-cluster config.storage.topic=connect-configs offset.storage.topic=connect-offsets "
            "status.storage.topic=connect-status offset.storage.partitions=2 status.storage.partitions=2 "
            "config.storage.replication.factor=1 offset.storage.replication.factor=1 "
            "status.storage.replication.factor=1 key.converter=StringConverter value.converter=StringConverter "
            "exactly.once.source.support=enabled consumer.isolation.level=read_committed "
            "scheduled.rebalance.max.delay.ms=0"
        )
        Path("cluster.properties").write_text(settings.replace(" ", "\n") + "\n")
        addresses = f"bootstrap.servers={self.address}\nlisteners={url}\n"
        Path("worker.properties").write_text(Path("cluster.properties").read_text() + addresses)
        source, sink = Path("cluster-source.txt"), Path("cluster-sink.txt")
        with source.open("a") as file:
            file.writelines(f"run {run}, line {n}\n" for n in range(10))
        connectors = {
            "cluster-source": f"connector.class=FileStreamSource file={source} topic=connect-lines",
            "cluster-sink": f"connector.class=FileStreamSink file={sink} topics=connect-lines",
            f"paused-{run}": "connector.class=FileStreamSink file=unused.txt topics=empty",
        }
        files = [Path(f"{name}.properties") for name in connectors]
        for path in files:
            path.write_text(f"name={path.stem} {connectors[path.stem]} ".replace(" ", "\n"))
        worker = Program(self.binary, "connect", "distributed", "worker.properties")
        worker.start()

        def connector(*args: str | Path) -> bool:
            return attempt(self.binary, "connector", *args, f"--url={url}").returncode == 0

        wait_until(lambda: connector("apply", *files), "the connectors")
        wait_until(lambda: connector("pause", f"paused-{run}"), "the pause")
        wait_until(lambda: sink.exists() and sink.read_text() == source.read_text(), "the sink")
        stop_all([worker])
        for path in *files, Path("worker.properties"):
            path.unlink()

    def use_newer_features(self, run: int) -> None:
        self.write_security(run)
        self.run_distributed_worker(run)
        self.write_bulk_files(f"bulk-{run}", 140_000, 40)
        if self.has_busy_partitions:
            self.write_bulk_files(f"busy-{run}", 50_000, 400)
        if self.has_tiers:
            self.write_tiered_topics(run)
        self.write_transactions(run)
        if self.has_backups:
            self.create(f"configured-{run}", configs=TIERED | KAFKA_4_4)

    def back_up(self) -> None:
        created = self.json_lines("backup create --store=store --remote-store=data/remote")[0]
        assert (created["new_bytes"] < created["bytes"]) == bool(self.backups), "only the first backup is a full one"
        self.backups.append({"id": created["backup"], "state": deepcopy(self.expected_state())})

    def restore_first_backup(self) -> dict[str, str]:
        Path("restored").mkdir()
        flags = ["--store=store", "--node-id=1", "--data-dir=restored/data", "--json"]
        restored = json.loads(run(self.binary, "backup", "restore", self.backups[0]["id"], *flags))
        return {key: restored[key] for key in ("cluster", "token")}

    def expected_state(self) -> dict[str, Any]:
        listings = {}
        if self.has_transactions:
            listings = {command: self.json_lines(command) for command in ("user list", "acl list", "quota list")}
            assert len(self.json_lines("txn list --state=Ongoing")) == len(self.open_transactions)
        for entry in self.topics.values():
            entry["records"].sort(key=lambda record: (record["partition"], record["offset"]))
        return {
            "cluster": json.loads(self.run("cluster", "status", "--json"))["cluster"],
            "topics": self.topics,
            "groups": self.groups,
            "producers": self.producers,
            "lines": self.lines,
            "listings": listings,
            "open_transactions": list(self.open_transactions),
        }

    def force_checkpoints(self) -> None:
        """A broker writes checkpoints only when its journal fills up. Zeros fill it and keep the archive small."""
        self.create("padding", 16)
        producer = Producer({"bootstrap.servers": self.address})
        for n in range(16 * 40):
            producer.produce("padding", bytes(900_000), partition=n % 16)
            if n % 16 == 15:
                assert producer.flush(120) == 0
        self.delete("padding")
        # Give the broker time to remove the segments and shrink the journal.
        time.sleep(30)

    def first_run(self) -> None:
        self.start_broker("log.retention.check.interval.ms=200", "offsets.topic.num.partitions=2")
        self.create("orders", 2, {"max.message.bytes": "200000"})
        self.create("append-time", configs={"message.timestamp.type": "LogAppendTime"})
        for topic in ["empty", "idempotent", "deleted", "recreated", *(f"codec-{codec}" for codec in CODECS)]:
            self.create(topic)
        for topic in "deleted", "recreated":
            self.produce(topic, sample_records(5))
            self.delete(topic)
        self.create("recreated")
        self.produce_everywhere()
        self.create("segments", configs={"segment.bytes": str(2**20)})
        self.produce("segments", [Record(0, b"%d" % n, b"." * 50_000) for n in range(45)], batch=2)
        if self.full_featured:
            self.write_compacted_topic()
            self.delete_records("codec-none", 5)
            self.commit("billing", {0: 3, 1: 4})
            self.commit("audit", {1: 9})
            self.commit("deleted", {0: 1})
            self.run("group", "delete", "deleted")
            del self.groups["deleted"]
            self.run_connectors()
        if self.has_backups:
            self.write_gapped_topic()
            # The archive also has a restore of this backup, which the topics in bulk files would make too large.
            self.back_up()
        if self.has_transactions:
            self.create("ledger", configs=TIERED if self.has_tiers else None)
            self.run("topic", "create", "connect-lines", "--config=retention.ms=-1")
            self.use_newer_features(1)
        self.force_checkpoints()
        stop_all([self.broker])
        assert len(list(Path("data").glob("state-*"))) >= 10, "too few checkpoints: write more padding"

    def second_run(self) -> None:
        if self.has_backups:
            self.lose_remote_segment()
        # Local retention runs at this interval.
        self.start_broker(*(["log.retention.check.interval.ms=200"] if self.has_tiers else []))
        if self.has_backups:
            self.take_over_store()
        if self.full_featured:
            self.run("topic", "alter", "orders", "--partitions=3", "--config=max.message.bytes=300000")
            self.topics["orders"]["partitions"] = 3
            self.topics["orders"]["configs"]["max.message.bytes"] = "300000"
        self.create("journal-only")
        self.produce("journal-only", sample_records(10), "zstd")
        self.produce_everywhere()
        if self.full_featured:
            self.delete_records("codec-gzip", 43)
            self.commit("billing", {0: 35, 2: 6})
        if self.has_transactions:
            self.use_newer_features(2)
        expected = self.expected_state()
        if self.has_backups:
            self.back_up()
            expected |= {"backups": self.backups, "restored": self.restore_first_backup()}
        Path("expected.json").write_text(json.dumps(expected, indent=1))
        self.broker.kill()


def main() -> None:
    if len(sys.argv) < 3 or sys.argv[3:] not in ([], ["--cluster"]):
        sys.exit(__doc__)
    binary, archive = (Path(arg).resolve() for arg in sys.argv[1:3])
    if sys.argv[3:]:
        os.chdir(scratch_directory())
        cluster = ClusterWriter(binary)
        cluster.write()
    else:
        writer = Writer(binary)
        os.chdir(writer.broker.directory)
        writer.first_run()
        writer.second_run()
        writer.broker.log_path.unlink()
    for path in Path().rglob("*"):
        if path.name == "ballast":
            # Its random bytes only reserve space, and would not compress.
            path.write_bytes(bytes(path.stat().st_size))
        if path.stat().st_size > 2**20:
            run("fallocate", "--dig-holes", path)
    options = ["--sparse", "--hole-detection=raw", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]
    run("tar", *options, "-I", "gzip -9n", "-cf", archive, ".")
    print(f"wrote {archive} ({archive.stat().st_size} bytes)")


if __name__ == "__main__":
    main()
