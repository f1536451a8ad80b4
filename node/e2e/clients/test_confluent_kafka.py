"""Runs confluent-kafka for Python, which uses librdkafka, against a broker that is killed."""

import contextlib
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future
from typing import Any

import confluent_kafka
import confluent_kafka.admin
import pytest
from confluent_kafka import OFFSET_BEGINNING, OFFSET_END, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewPartitions, NewTopic
from harness import Broker, Settings
from harness.observer import SILENT

pytestmark = pytest.mark.quick

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
FIRST_TIME_MS = 1_700_000_000_000
PARTITIONS = 4
RECORDS = 20_000
#: How long the first record may take after `subscribe`, in seconds.
SUBSCRIBE_TIMEOUT = 8
#: The package does not export all of its classes to type checkers.
API: Any = confluent_kafka.admin


def consumer(node: Broker, settings: Settings | None = None) -> contextlib.closing[Any]:
    own = {"group.id": "unused", "enable.auto.commit": False, "allow.auto.create.topics": False}
    return contextlib.closing(Consumer({"bootstrap.servers": node.address, "log_level": 0, **own, **(settings or {})}))


class Sender:
    """An idempotent producer that keeps its delivery reports."""

    def __init__(self, node: Broker, settings: Settings | None = None) -> None:
        own = {"enable.idempotence": True, "acks": "all", "log_level": 0, "logger": SILENT}
        self.producer = Producer({"bootstrap.servers": node.address, **own, **(settings or {})})
        self.reports: list[tuple[Any, Any]] = []

    def send(self, topic: str, **record: Any) -> None:
        self.producer.produce(topic, **record, on_delivery=lambda *report: self.reports.append(report))

    def flush(self, timeout: float = 30) -> list[tuple[Any, Any]]:
        """Returns the error and the message of each report since the last call."""
        assert self.producer.flush(timeout) == 0
        reports = self.reports
        self.reports = []
        return reports

    def flush_offsets(self) -> list[int]:
        reports = self.flush()
        assert [error for error, _ in reports if error] == []
        return [message.offset() for _, message in reports]

    def flush_error_codes(self) -> dict[int, int | None]:
        """The value of each record must be a number, which is the key of its error code."""
        return {int(message.value()): error and error.code() for error, message in self.flush()}


def admin(node: Broker) -> AdminClient:
    """The client must live until its futures are done."""
    return AdminClient({"bootstrap.servers": node.address, "log_level": 0})


def results(futures: Mapping[Any, Future[Any]]) -> dict[Any, Any]:
    return {name: future.result(timeout=20) for name, future in futures.items()}


def error_code(futures: Mapping[Any, Future[Any]]) -> int:
    with pytest.raises(KafkaException) as raised:
        results(futures)
    return int(raised.value.args[0].code())


def create(node: Broker, topic: str, partitions: int = 1, config: dict[str, str] | None = None) -> None:
    client = admin(node)
    results(client.create_topics([NewTopic(topic, partitions, config=config or {})]))


def configs(client: AdminClient, kind: str, name: str) -> Any:
    resource = API.ConfigResource(kind, name)
    return results(client.describe_configs([resource]))[resource]


def read_all(node: Broker, topic: str, partition: int = 0) -> list[Any]:
    messages: list[Any] = []
    with consumer(node, {"enable.partition.eof": True, "fetch.wait.max.ms": 20}) as client:
        client.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
        while True:
            message = client.poll(20)
            assert message is not None, f"timed out after {len(messages)} records of {topic}-{partition}"
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                return messages
            messages.append(message)


def record(codec: str, number: int) -> dict[str, object]:
    value = b"" if number % 5 == 1 else f"{codec} {number} ".encode() * (number % 40)
    headers = [("number", str(number).encode()), ("nothing", None), ("twice", b"1"), ("twice", b"\0\xff")]
    return {
        "key": None if number % 3 == 0 else f"key {number}".encode(),
        "value": None if number % 5 == 0 else value,
        "headers": headers[: number % 5],
        "timestamp": FIRST_TIME_MS + 10 * number,
    }


@pytest.fixture(scope="module")
def node(report_version: Callable[..., None]) -> Iterator[Broker]:
    """The tests share the broker, and each uses its own topics."""
    version = f"{confluent_kafka.version()} (librdkafka {confluent_kafka.libversion()[0]})"
    report_version("confluent-kafka", "Python", version)
    with Broker() as broker:
        yield broker
        broker.assert_healthy()


def test_admin_client_manages_topics(node: Broker) -> None:
    client = admin(node)
    others = set(client.list_topics(timeout=20).topics)
    results(client.create_topics([NewTopic("one", 1, 1, config={"max.message.bytes": "65536"}), NewTopic("many", 7)]))
    topics = client.list_topics(timeout=20).topics
    assert {name: len(topics[name].partitions) for name in topics.keys() - others} == {"one": 1, "many": 7}
    last = topics["many"].partitions[6]
    assert (last.replicas, last.isrs, last.leader) == ([1], [1], 1)
    described = results(client.describe_topics(confluent_kafka.TopicCollection(["many"])))["many"]
    assert sorted(it.id for it in described.partitions) == list(range(7))
    cluster = client.describe_cluster().result(timeout=20)
    assert (cluster.controller.id, cluster.nodes[0].port) == (1, node.port)

    of_topic = {name: (it.value, it.is_default) for name, it in configs(client, "TOPIC", "one").items()}
    assert of_topic["max.message.bytes"] == ("65536", False)
    assert of_topic["cleanup.policy"] == ("delete", True)
    assert "auto.create.topics.enable" in configs(client, "BROKER", "1")
    retention = API.ConfigEntry("retention.ms", "3600000", incremental_operation=API.AlterConfigOpType.SET)
    results(client.incremental_alter_configs([API.ConfigResource("TOPIC", "many", incremental_configs=[retention])]))
    assert configs(client, "TOPIC", "many")["retention.ms"].value == "3600000"

    results(client.create_partitions([NewPartitions("many", 9)]))
    sender = Sender(node)
    for number in range(10):
        sender.send("many", value=str(number), partition=8)
    sender.flush()
    # librdkafka does not look for the leader of a partition that was added after it had met the topic.
    other = admin(node)
    deleted = results(other.delete_records([TopicPartition("many", 8, 4)]))
    assert [it.low_watermark for it in deleted.values()] == [4]

    assert error_code(client.create_topics([NewTopic("one", 1)])) == KafkaError.TOPIC_ALREADY_EXISTS
    assert error_code(client.create_topics([NewTopic("new", 1, 3)])) == KafkaError.INVALID_REPLICATION_FACTOR
    assert error_code(client.create_topics([NewTopic("no spaces", 1)])) == KafkaError.TOPIC_EXCEPTION
    tiered = NewTopic("new", 1, config={"remote.storage.enable": "true"})
    assert error_code(client.create_topics([tiered])) == KafkaError.INVALID_CONFIG
    assert error_code(client.delete_topics(["new"])) == KafkaError.UNKNOWN_TOPIC_OR_PART

    results(client.delete_topics(["many"]))
    node.kill_and_restart()
    assert set(admin(node).list_topics(timeout=20).topics) == others | {"one"}


def test_records_of_each_codec_survive_a_kill_and_are_found_by_time(node: Broker) -> None:
    records = {codec: [record(codec, number) for number in range(500)] for codec in CODECS}
    for codec in CODECS:
        create(node, f"trip-{codec}")
        sender = Sender(node, {"compression.type": codec, "linger.ms": 20})
        for each in records[codec]:
            sender.send(f"trip-{codec}", **each)
        assert sender.flush_offsets() == list(range(500))
    node.kill_and_restart()
    for codec in CODECS:
        assert records[codec] == [
            {"key": it.key(), "value": it.value(), "headers": it.headers() or [], "timestamp": it.timestamp()[1]}
            for it in read_all(node, f"trip-{codec}")
        ]
    with consumer(node) as client:
        for delay, offset in {-5: 0, 0: 0, 1: 1, 2_500: 250, 4_990: 499, 4_991: OFFSET_END}.items():
            for codec in CODECS:
                (found,) = client.offsets_for_times([TopicPartition(f"trip-{codec}", 0, FIRST_TIME_MS + delay)], 20)
                assert found.offset == offset, (codec, delay)


@pytest.fixture(scope="module")
def stream(node: Broker) -> list[Any]:
    """Fills the topic `stream`, and kills the broker twice meanwhile and once afterwards. Returns the messages."""
    create(node, "stream", PARTITIONS)
    batching = {"linger.ms": 2, "batch.num.messages": 200, "compression.type": "lz4"}
    sender = Sender(node, {**batching, "delivery.timeout.ms": 60_000, "reconnect.backoff.max.ms": 500})
    delivered = 0
    for number in range(RECORDS):
        sender.send("stream", value=str(number), partition=number % PARTITIONS)
        if number % 100 == 0:
            sender.producer.poll(0.002)
        if number in (RECORDS // 3, 2 * RECORDS // 3):
            # Each record gets a report within the delivery timeout.
            while len(sender.reports) < delivered + RECORDS // 10:
                sender.producer.poll(0.001)
            delivered = len(sender.reports)
            assert delivered <= number, "no record was in flight when the broker was killed"
            node.kill()
            # The producer's retries must meet a closed port.
            sender.producer.poll(0.3)
            node.start()
    reports = sender.flush(60)
    assert [error for error, _ in reports if error] == []
    node.kill_and_restart()
    return [message for _, message in reports]


def test_records_in_flight_during_kills_are_stored_once_and_in_order(node: Broker, stream: list[Any]) -> None:
    for partition in range(PARTITIONS):
        expected = list(enumerate(range(partition, RECORDS, PARTITIONS)))
        assert [(it.offset(), int(it.value())) for it in read_all(node, "stream", partition)] == expected
        assert sorted((it.offset(), int(it.value())) for it in stream if it.partition() == partition) == expected


@pytest.mark.usefixtures("stream")
def test_consumer_finds_watermarks_and_seeks_in_both_directions(node: Broker) -> None:
    create(node, "empty")
    with consumer(node) as client:
        assert client.get_watermark_offsets(TopicPartition("stream", 1), timeout=20) == (0, RECORDS // PARTITIONS)
        assert client.get_watermark_offsets(TopicPartition("empty", 0), timeout=20) == (0, 0)
        client.assign([TopicPartition("stream", 2, OFFSET_BEGINNING)])
        assert client.poll(20).offset() == 0
        for offset in (4_000, 17, RECORDS // PARTITIONS - 1):
            client.seek(TopicPartition("stream", 2, offset))
            message = client.poll(20)
            assert (message.offset(), int(message.value())) == (offset, offset * PARTITIONS + 2)


@pytest.mark.usefixtures("stream")
def test_subscriber_gets_every_partition(node: Broker) -> None:
    assigned: list[TopicPartition] = []
    with consumer(node, {"group.id": "subscribers", "auto.offset.reset": "earliest"}) as client:
        client.subscribe(["stream"], on_assign=lambda _, partitions: assigned.extend(partitions))
        message = client.poll(SUBSCRIBE_TIMEOUT)
        assert message is not None and message.error() is None
        assert len(assigned) == len(client.list_topics("stream", 10).topics["stream"].partitions)


@pytest.mark.usefixtures("stream")
def test_committed_returns_an_asynchronous_commit_that_was_sent_just_before(node: Broker) -> None:
    with consumer(node, {"group.id": "hasty"}) as client:
        client.commit(offsets=[TopicPartition("stream", 0, 1)], asynchronous=False)
        for offset in range(2, 50):
            client.commit(offsets=[TopicPartition("stream", 0, offset)], asynchronous=True)
            assert client.committed([TopicPartition("stream", 0)], 10)[0].offset == offset


def test_idempotent_producer_continues_in_a_recreated_topic(node: Broker) -> None:
    errors: list[KafkaError] = []
    batching = {"linger.ms": 0, "batch.num.messages": 10, "message.timeout.ms": 30_000}
    sender = Sender(node, {**batching, "topic.metadata.refresh.interval.ms": 200, "error_cb": errors.append})
    client = admin(node)

    def send(count: int) -> None:
        for _ in range(count):
            sender.send("outlived", value=b"x", partition=0)
            sender.producer.poll(0.0005)

    create(node, "outlived")
    for _ in range(3):
        send(200)
        sender.flush()
        results(client.delete_topics(["outlived"]))
        # The producer's metadata refresh may have created the topic already.
        error: Any = client.create_topics([NewTopic("outlived", 1)])["outlived"].exception(timeout=20)
        assert error is None or error.args[0].name() == "TOPIC_ALREADY_EXISTS", error
        send(200)
        assert sender.flush_offsets() == list(range(200))
    # Now records are in flight, and the producer may create the topic again itself.
    deletion = client.delete_topics(["outlived"])
    while not deletion["outlived"].done():
        send(10)
    results(deletion)
    send(300)
    offsets = sender.flush_offsets()
    assert [error for error in errors if error.fatal()] == []
    node.kill_and_restart()
    in_last_topic = offsets[offsets.index(0) :]
    assert in_last_topic == list(range(len(in_last_topic)))
    assert [it.offset() for it in read_all(node, "outlived")] == in_last_topic


def test_only_the_record_above_max_message_bytes_is_rejected(node: Broker) -> None:
    create(node, "small", config={"max.message.bytes": "65536"})
    sender = Sender(node, {"linger.ms": 0, "message.max.bytes": 4_000_000, "batch.num.messages": 1})
    codes = []
    for size in (10, 70_000, 20):
        sender.send("small", value=b"x" * size)
        codes += [error and error.code() for error, _ in sender.flush()]
    assert codes == [None, KafkaError.MSG_SIZE_TOO_LARGE, None]
    assert [(it.offset(), len(it.value())) for it in read_all(node, "small")] == [(0, 10), (1, 20)]


def send_with_future_timestamps(sender: Sender, topic: str, count: int, too_late: list[int]) -> dict[int, int | None]:
    now = int(time.time() * 1000)
    for number in range(count):
        sender.send(topic, value=str(number), partition=0, timestamp=now + (2 * 3_600_000 if number in too_late else 0))
    return sender.flush_error_codes()


def test_idempotent_producer_continues_after_batches_with_invalid_timestamps(node: Broker) -> None:
    create(node, "late-batches")
    sender = Sender(node, {"linger.ms": 0, "batch.num.messages": 1})
    codes = send_with_future_timestamps(sender, "late-batches", 20, [5, 6, 13])
    assert codes == dict.fromkeys(range(20)) | dict.fromkeys([5, 6, 13], KafkaError.INVALID_TIMESTAMP)


def test_rejected_batch_names_its_invalid_records(node: Broker) -> None:
    create(node, "late-records")
    codes = send_with_future_timestamps(Sender(node, {"linger.ms": 500}), "late-records", 10, [3, 7])
    invalid = dict.fromkeys([3, 7], KafkaError.INVALID_RECORD)
    assert codes == dict.fromkeys(range(10), KafkaError._INVALID_DIFFERENT_RECORD) | invalid
