"""Clients that together want more than a node's memory budget do not stop others, and leave no memory behind."""

import contextlib
import gzip
import os
import re
import select
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer
from harness import TIMEOUT, Broker, http_request, wait_until
from harness.wire import Connection, Message, batch, batch_header, decode_response, encode_request, framed, record

pytestmark = pytest.mark.quick

BUDGET = 256 << 20
#: Linux's default limit for a send buffer, and the start of a receive buffer.
SOCKET_BUFFER_BYTES = (4 << 20) + (128 << 10)
TOPIC_RESOURCE = 2
GZIP = 1


@pytest.fixture(scope="module")
def node() -> Iterator[Broker]:
    with Broker(settings={"tidelog.memory.bytes": BUDGET}) as broker:
        yield broker
        broker.assert_healthy()


def create_topics(node: Broker, *names: str) -> None:
    topics = [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1} for name in names]
    with Connection(node.port) as connection:
        response = connection.call("CreateTopics", 4, {"Topics": topics})
    assert [it["ErrorCode"] for it in response["Topics"]] == [0] * len(names)


def produce_request(topic: str, records: bytes) -> Message:
    data = [{"Name": topic, "PartitionData": [{"Records": records}]}]
    return {"Acks": -1, "TimeoutMs": 1000 * TIMEOUT, "TopicData": data}


def series(node: Broker, metric: str, label: str = "share") -> dict[str, float]:
    _, page = http_request("GET", f"http://{node.admin_address}/metrics")
    return {name: float(value) for name, value in re.findall(rf'(?m)^{metric}{{{label}="(\w+)"}} (\S+)$', page)}


def await_release(node: Broker) -> None:
    def is_released() -> bool:
        used = series(node, "tidelog_memory_used_bytes")
        return all(used.get(share) == 0 for share in ("uploads", "produce", "listings"))

    wait_until(is_released, "the memory of the requests to be released")


class Writer:
    """A librdkafka producer that has connected to the leader of a new topic."""

    def __init__(self, node: Broker, topic: str) -> None:
        create_topics(node, topic)
        self.topic = topic
        self.producer = Producer(node.client_settings())
        self.errors: list[object] = []
        self.send(b"first")
        assert self.is_acknowledged(TIMEOUT)

    def send(self, value: bytes) -> None:
        self.producer.produce(self.topic, value, on_delivery=lambda error, _: self.errors.append(error))

    def is_acknowledged(self, timeout: float) -> bool:
        waiting = self.producer.flush(timeout)
        assert not any(self.errors), self.errors
        return waiting == 0


def await_first_response(connections: Sequence[Connection]) -> None:
    sockets = select.poll()
    for connection in connections:
        sockets.register(connection.socket, select.POLLIN)
    assert sockets.poll(1000 * TIMEOUT)


def test_limits_of_the_shares_fit_the_budget(node: Broker) -> None:
    limits = series(node, "tidelog_memory_limit_bytes")
    assert all(limits.get(share) for share in ("uploads", "produce", "listings")), limits
    assert sum(limits.values()) <= BUDGET
    wait_until(lambda: series(node, "tidelog_memory_used_bytes").keys() == limits.keys(), "the use of each share")


def test_slow_uploads_do_not_stop_a_large_record(node: Broker) -> None:
    writer = Writer(node, "uploads")
    frame = framed(encode_request("Produce", 3, produce_request("uploads", batch(value=os.urandom(1_000_000)))))
    sent = 0

    def upload(count: int) -> None:
        nonlocal sent
        for connection in slow:
            # The node may close a slow connection, or stop reading from it.
            with contextlib.suppress(ConnectionError):
                connection.socket.sendall(frame[sent:sent + count])
        sent += count

    def is_acknowledged() -> bool:
        upload(16)
        return writer.is_acknowledged(0)

    with contextlib.ExitStack() as stack:
        slow = [stack.enter_context(Connection(node.port)) for _ in range(600)]
        # Once it has responded on a connection, the node reads what arrives there.
        for connection in slow:
            connection.call("ApiVersions", 0, {})
        upload(16_000)
        # The first record may arrive before the node has read from all of the slow connections.
        for _ in range(3):
            writer.send(os.urandom(900_000))
            wait_until(is_acknowledged, "the acknowledgement beside the slow uploads")
    assert node.count("uploads") == 4
    await_release(node)


def test_requests_behind_waiting_fetches_hold_no_memory(node: Broker) -> None:
    create_topics(node, "empty")
    writer = Writer(node, "beside-fetches")
    topics = [{"Topic": "empty", "Partitions": [{"PartitionMaxBytes": 1000}]}]
    fetch = encode_request("Fetch", 4, {"MaxWaitMs": 300_000, "MinBytes": 1, "Topics": topics})
    produce = encode_request("Produce", 3, produce_request("beside-fetches", batch(value=os.urandom(60_000))))
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Connection(node.port)) for _ in range(300)]
        for client in clients:
            client.write_frame(fetch)
            client.write_frame(produce)
        writer.send(os.urandom(900_000))
        assert writer.is_acknowledged(TIMEOUT)
        await_release(node)
        node.produce("empty", [b"ends the fetches"])
        for client in clients:
            client.read_frame()
            (topic,) = decode_response("Produce", 3, bytes(client.read_frame()))["Responses"]
            assert topic["PartitionResponses"][0]["ErrorCode"] == 0


def test_producer_overtakes_a_burst_of_listings_that_all_arrive_complete(node: Broker) -> None:
    writer = Writer(node, "overtaking")
    names = [f"listed-{number}" for number in range(700)]
    create_topics(node, *names)
    resources = [{"ResourceType": TOPIC_RESOURCE, "ResourceName": name, "ConfigurationKeys": None} for name in names]
    request = {"Resources": resources, "IncludeSynonyms": True, "IncludeDocumentation": True}
    encoded = encode_request("DescribeConfigs", 4, request)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(Connection(node.port)) for _ in range(16)]
        for client in clients:
            client.write_frame(encoded)
        await_first_response(clients)
        writer.send(b"second")
        assert writer.is_acknowledged(TIMEOUT)
        served = series(node, "tidelog_request_duration_seconds_count", "api")["DescribeConfigs"]
        with ThreadPoolExecutor(len(clients)) as pool:
            (response,) = set(pool.map(lambda it: bytes(it.read_frame()), clients))
    assert served < len(clients)
    assert node.peak_memory() < 1.25 * BUDGET
    # Otherwise a fast node could serve the whole burst before any client reads.
    assert len(response) > SOCKET_BUFFER_BYTES
    results = decode_response("DescribeConfigs", 4, response)["Results"]
    assert [it["ResourceName"] for it in results if it["Configs"] and not it["ErrorCode"]] == names
    await_release(node)


def test_batch_that_expands_to_50_mb_is_accepted_and_read_back(node: Broker) -> None:
    create_topics(node, "expanding")
    values = [bytes([number]) * 1_000_000 for number in range(50)]
    records = gzip.compress(b"".join(record(value, delta) for delta, value in enumerate(values)), 1)
    request = produce_request("expanding", batch_header(records, len(values), GZIP) + records)
    # The topic may not have its leader yet.
    node.produce("expanding", [b"first"])
    with Connection(node.port) as connection:
        (topic,) = connection.call("Produce", 3, request)["Responses"]
    assert topic["PartitionResponses"][0]["ErrorCode"] == 0
    read = [message.value() for message in node.consume("expanding", 1 + len(values))]
    is_equal = read[1:] == values
    assert is_equal, f"read {len(read)} records that differ from those written"
    await_release(node)
