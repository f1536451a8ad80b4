"""The Fluentd source: the forms of the protocol, records, and invalid input."""

import gzip
import json
import socket
import struct

import pytest
from fluentd_sender import SOURCE, connect, exchange, start_source, values
from harness import DEAD_LETTERS, TIMEOUT, wait_until
from msgpack import ExtType, packb

TIME = 1_700_000_000
EVENT_TIME = ExtType(0, struct.pack(">II", TIME, 250_000_000))


@pytest.fixture
def port(broker, worker):
    broker.create_topic("app", configs={"retention.ms": -1})
    return start_source(worker, DEAD_LETTERS)


@pytest.mark.quick
def test_every_mode_is_stored_and_acknowledged_with_the_senders_own_id(broker, port):
    entry = [packb([EVENT_TIME, {"n": n}]) for n in range(7)]
    gzip_members = gzip.compress(entry[5]) + gzip.compress(entry[6])
    acks = exchange(
        port,
        ["app", TIME, {"n": 0}, {"chunk": "message"}],
        None,
        ["app", [[TIME, {"n": 1}], [TIME, {"n": 2}]], {"chunk": b"\xff"}],
        ["app", entry[3]],
        packb(["app", entry[4], {"chunk": "str that is not UTF-8", "compressed": "text"}], use_bin_type=False),
        ["app", gzip_members, {"chunk": "gzip", "compressed": "gzip"}],
        ["app", [], {"chunk": "empty"}],
    )
    assert acks == [{"ack": id} for id in ["message", b"\xff", "str that is not UTF-8", "gzip", "empty"]]
    assert values(broker) == [{"n": n} for n in range(7)]


def test_every_form_of_time_is_accepted(broker, port):
    times = [TIME, EVENT_TIME, TIME + 0.5, [EVENT_TIME, {}], [TIME, {"trace": "a"}], 0]
    assert exchange(port, ["app", [[time, {}] for time in times], {"chunk": "a", "fluent_signal": 0}])
    *messages, without_time = broker.consume("app", 6)
    assert [it.timestamp()[1] - TIME * 1000 for it in messages] == [0, 250, 500, 250, 0]
    assert [it.headers() for it in messages[3:]] == [None, [("fluentd.metadata", b'{"trace":"a"}')]]
    assert without_time.timestamp()[1] > TIME * 1000


def test_groups_and_message_metadata_of_fluent_bit_become_headers(broker, port):
    start, end = ([ExtType(0, struct.pack(">iI", seconds, 0)), {}] for seconds in (-1, -2))
    entries = [[start, {"resource": "shop"}], [TIME, {"n": 0}], [end, {}], [TIME, {"n": 1}]]
    assert exchange(port, ["app", entries], ["app", TIME, {"n": 2}, {"metadata": {"a": 1}, "chunk": "a"}])
    assert values(broker) == [{"n": n} for n in range(3)]
    headers = [[("fluentd.group", b'{"resource":"shop"}')], None, [("fluentd.metadata", b'{"a":1}')]]
    assert [it.headers() for it in broker.consume("app", 3)] == headers


def test_json_messages_and_udp_heartbeats_are_answered(broker, port):
    with connect(port) as stream:
        stream.sendall(b'["app", 0, {"a": "]"}]\n["app", [[0, {"b": 1}]], {"chunk": "x"}]')
        assert stream.recv(100) == b'{"ack":"x"}'
    assert values(broker) == [{"a": "]"}, {"b": 1}]
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.settimeout(TIMEOUT)
        udp.sendto(b"\0", ("127.0.0.1", port))
        assert udp.recv(10) == b"\0"


def test_schema_is_inferred_where_one_exists(broker, worker):
    port = start_source(worker, {"value.converter.schemas.enable": True, "fluentd.schemas.map_field": "labels"})
    plain = {"null": None, "list": [{"a": True}], "empty": [], "labels": {"a": 1}, "float": 1.5}
    odd = {"line": b"text", "raw": b"\xff", "big": 2**64 - 1, "nan": float("nan"), 7: EVENT_TIME}
    assert exchange(port, ["web/1:a", [[0, plain | odd], [0, {"mixed": [1, "a"]}]], {"chunk": "a"}])
    typed, mixed = values(broker, "web_1_a")
    converted = {"line": "text", "raw": "/w==", "big": str(2**64 - 1), "nan": "NaN", "7": TIME * 1000 + 250}
    assert typed["payload"] == plain | converted
    types = " ".join(field["type"] for field in typed["schema"]["fields"])
    assert types == "int64 string array double map string array string string bytes"
    assert mixed == {"schema": None, "payload": {"mixed": [1, "a"]}}
    assert json.loads(broker.consume("web_1_a", 1)[0].key()) == "web/1:a"


def test_invalid_utf8_stays_bytes_in_a_value_and_is_bad_in_a_tag(broker, port):
    messages = [[b"app\xff", 0, {}], ["app", 0, {"line": b"caf\xe9"}, {"chunk": "a"}]]
    assert exchange(port, *(packb(it, use_bin_type=False) for it in messages)) == [{"ack": "a"}]
    assert values(broker) == [{"line": "Y2Fm6Q=="}]
    assert "the tag is not UTF-8" in str(broker.consume("dead", 1)[0].headers())


def test_fixed_topic_keeps_the_tag_in_a_header(broker, worker):
    port = start_source(worker, {"kafka.topic": "all", "fluentd.tag.header": "tag", "fluentd.schemas.enable": False})
    assert exchange(port, ["app", 0, {"z": 1, "a": 2}, {"chunk": "a"}])
    (message,) = broker.consume("all", 1)
    assert (message.key(), message.value(), message.headers()) == (None, b'{"z":1,"a":2}', [("tag", b"app")])


def test_bad_events_become_dead_letters_and_their_chunk_is_acknowledged(broker, port):
    entries = [[0, "text"], [-1, {}], 5, [0, {"a": "x" * (17 << 20)}], [0, {"n": 1}]]
    metrics = ["app", packb({"meta": {}}), {"fluent_signal": 1}]
    assert exchange(port, ["app", entries], metrics, ["__internal", 0, {}, {"chunk": "a"}]) == [{"ack": "a"}]
    assert values(broker) == [{"n": 1}]
    reasons = ["be a map", "the time", "an entry", '16 MiB: event with tag "app"', "metrics", "are internal"]
    for letter, reason in zip(broker.consume("dead", 6), reasons, strict=True):
        assert reason in dict(letter.headers())["__connect.errors.exception.message"].decode()


def test_events_that_the_broker_refuses_are_acknowledged_with_the_others(broker, port):
    year_2100 = 4_102_444_800
    assert exchange(port, ["app.web", 0, {}, {"chunk": "first"}])
    collision = ["app_web", 0, {}, {"chunk": "collision"}]
    future = ["app", [[0, {"n": 0}], [year_2100, {"n": 1}], [0, {"n": 2}]], {"chunk": "future"}]
    assert exchange(port, collision, future) == [{"ack": "collision"}, {"ack": "future"}]
    assert values(broker) == [{"n": 0}, {"n": 2}] and broker.count("dead") == 2


def test_bad_event_is_not_acknowledged_without_tolerance(worker):
    assert exchange(start_source(worker), ["app", 0, "text", {"chunk": "a"}]) == []
    wait_until(lambda: "the record must be a map" in worker.log())


def test_malformed_message_closes_only_its_connection(broker, worker):
    port = start_source(worker, {"fluentd.chunk.size.limit": 10_000})
    entry, zipped = packb([0, {"bad": 1}]), {"chunk": "bad", "compressed": "gzip"}
    cases = {
        "not in the forward protocol": b"GET / HTTP/1.1\r\n\r\n",
        "a message exceeds the limit": b"\x92\xa3app\xc6\xff\xff\xff\xff",
        "decompressed message exceeds": ["app", gzip.compress(entry * 10_000), zipped],
        "invalid gzip": ["app", gzip.compress(entry)[:-3], zipped],
        "compression is not supported": ["app", entry, zipped | {"compressed": "zstd"}],
        "ends inside a value": ["app", entry + entry[:-1], {"chunk": "bad"}],
        "ended inside a message": b"\x93\xa3app",
    }
    for reason, message in cases.items():
        assert exchange(port, ["app", 0, {}, {"chunk": "good"}], message) == [{"ack": "good"}], reason
    wait_until(lambda: all(reason in worker.log() for reason in cases))
    assert values(broker) == [{}] * len(cases)


def test_invalid_settings_are_refused(worker):
    for settings, message in [
        ({"fluentd.port": 70000}, "fluentd.port"),
        ({"fluentd.static.topic": "a b"}, "not a topic name"),
        ({"fluentd.users": "a:secret"}, "requires a key"),
        ({"fluentd.keystore.path": "server.pem"}, "must be tls"),
    ]:
        assert message in worker.refusal(SOURCE | settings)
