"""Sends bytes that no client would send. The node must stay alive, serve others, and take little memory."""

import contextlib
import itertools
import random
import socket
from collections.abc import Iterator

import pytest
from harness import Broker, wait_until
from harness.wire import INT32, Connection, api_key, codec, decode_response, framed, request_header

pytestmark = pytest.mark.quick

UNSUPPORTED_VERSION = 35
INVALID_COMMIT_OFFSET_SIZE = 28
SEED = 20240607
MEMORY_BYTES_MAX = 512 << 20

#: The supported versions of each API key.
Apis = dict[int, range]


def connect(node: Broker) -> Connection:
    return Connection(node.port, timeout=20)


def api_versions(node: Broker, version: int = 0) -> tuple[int, Apis]:
    """Returns the error code and the APIs of the response, which must have version 0."""
    header = request_header(api_key("ApiVersions"), version, flexible=version >= 3, correlation_id=7)
    software = {"ClientSoftwareName": "garbage", "ClientSoftwareVersion": "1"}
    with connect(node) as connection:
        connection.write_frame(header, codec("ApiVersionsRequest", min(version, 3)).encode(software))
        frame = connection.read_frame()
    assert int.from_bytes(frame[:4]) == 7
    response = decode_response("ApiVersions", 0, frame)
    apis = {it["ApiKey"]: range(it["MinVersion"], it["MaxVersion"] + 1) for it in response["ApiKeys"]}
    return response["ErrorCode"], apis


def assert_serving(node: Broker) -> None:
    node.assert_healthy()
    error, apis = api_versions(node)
    assert error == 0
    assert api_key("ApiVersions") in apis


def assert_closes(node: Broker, payload: bytes) -> None:
    """Asserts that the node closes the connection after these bytes, without waiting for more."""
    with connect(node) as connection, contextlib.suppress(ConnectionError):
        connection.socket.sendall(payload)
        assert connection.socket.recv(1) == b""


def all_topics_request(correlation_id: int) -> bytes:
    header = request_header(api_key("Metadata"), 1, correlation_id=correlation_id)
    return header + codec("MetadataRequest", 1).encode({"Topics": None})


@pytest.fixture(scope="module")
def node() -> Iterator[Broker]:
    """After all tests, the node must have taken little memory, and must start from what it has stored."""
    with Broker() as broker:
        yield broker
        assert 0 < broker.peak_memory() < MEMORY_BYTES_MAX
        broker.kill_and_restart()
        assert_serving(broker)


@pytest.fixture(scope="module")
def apis(node: Broker) -> Apis:
    return api_versions(node)[1]


def test_unknown_version_of_api_versions_gets_the_supported_ones_in_version_0(node: Broker) -> None:
    error, apis = api_versions(node, version=99)
    assert error == UNSUPPORTED_VERSION
    assert apis[api_key("ApiVersions")][-1] >= 3


def test_bytes_after_the_end_of_a_request_are_ignored_as_in_kafka(node: Broker) -> None:
    with connect(node) as connection:
        connection.socket.sendall(framed(all_topics_request(5), b"\x01\x02\x03") * 2)
        assert [int.from_bytes(connection.read_frame()[:4]) for _ in range(2)] == [5, 5]


def test_node_survives_random_bytes(node: Broker) -> None:
    rng = random.Random(SEED)
    for _ in range(200):
        with connect(node) as connection, contextlib.suppress(TimeoutError, ConnectionError):
            connection.socket.settimeout(0.2)
            connection.socket.sendall(rng.randbytes(rng.randrange(1, 2000)))
            connection.socket.shutdown(socket.SHUT_WR)
            connection.socket.recv(1 << 16)
    assert_serving(node)


def test_negative_oversized_and_tiny_lengths_close_the_connection(node: Broker) -> None:
    for size in (0x7FFFFFFF, 0x7FFFFFFE, 0x40000000, -1, -2, -0x80000000, 0, 1, 7):
        assert_closes(node, INT32.pack(size) + bytes(max(0, min(size, 64))))
    assert_serving(node)


def test_unknown_api_keys_close_the_connection(node: Broker) -> None:
    for key in (-1, -0x8000, 0x7FFF, 999, 4, 5, 6, 7):
        assert_closes(node, framed(request_header(key, 0)))
    assert_serving(node)


def test_unsupported_versions_close_the_connection(node: Broker, apis: Apis) -> None:
    for key in apis.keys() - {api_key("ApiVersions")}:
        for version in (apis[key].start - 1, apis[key].stop, 99, -1, 0x7FFF, -0x8000):
            assert_closes(node, framed(request_header(key, version), bytes(16)))
    assert_serving(node)


def test_incomplete_frames_do_not_hold_up_other_clients(node: Broker) -> None:
    whole = framed(all_topics_request(1))
    with contextlib.ExitStack() as stack:
        for index in range(50):
            stack.enter_context(connect(node)).socket.sendall(whole[: 1 + index % (len(whole) - 1)])
        assert_serving(node)
    assert_serving(node)


def test_node_survives_random_bodies_in_every_api_and_version(node: Broker, apis: Apis) -> None:
    rng = random.Random(SEED)
    for key, versions in apis.items():
        for version in versions:
            with connect(node) as connection, contextlib.suppress(TimeoutError, ConnectionError):
                connection.socket.settimeout(0.05)
                for _ in range(5):
                    body = rng.randbytes(rng.randrange(200))
                    connection.write_frame(request_header(key, version, flexible=rng.random() < 0.7), body)
                connection.socket.recv(1 << 16)
    assert_serving(node)


def test_node_survives_lengths_beyond_the_frame_in_every_api_and_version(node: Broker, apis: Apis) -> None:
    lengths = (b"\x7f\xff\xff\xff", b"\xff\xff\xff\xff\x0f", b"\x80\0\0\0", b"\x7f\xff")
    for key, versions in apis.items():
        for version, length, padding, flexible in itertools.product(versions, lengths, (0, 2, 8, 17), (False, True)):
            with connect(node) as connection:
                connection.write_frame(request_header(key, version, flexible), bytes(padding), length * 4)
    assert_serving(node)


def test_commit_that_repeats_a_partition_is_accepted_up_to_the_size_limit(node: Broker) -> None:
    """Each repetition would be a record that has the long name of the group."""
    group = "g" * 1000
    node.create_topic("tides")
    with connect(node) as connection:
        wait_until(lambda: connection.call("FindCoordinator", 0, {"Key": group})["ErrorCode"] == 0, "a coordinator", 10)
        topics = [{"Name": "tides", "Partitions": [{"CommittedOffset": 1}] * 60_000}]
        results = connection.call("OffsetCommit", 2, {"GroupId": group, "Topics": topics})["Topics"]
    assert results[0]["Partitions"][0]["ErrorCode"] == 0
    assert results[-1]["Partitions"][-1]["ErrorCode"] == INVALID_COMMIT_OFFSET_SIZE
    assert_serving(node)
