"""Responses that Mosquitto cannot be made to send on demand, from a scripted server."""

import socket

import pytest
from harness import DEAD_LETTERS, TIMEOUT, wait_until
from queues import committed, consume_all, mqtt_sink, mqtt_source, wait_for_progress

pytestmark = pytest.mark.quick


class Script:
    def __init__(self, listener):
        self.listener = listener

    def login(self):
        uri = f"tcp://127.0.0.1:{self.listener.getsockname()[1]}"
        return {"mqtt.server.uri": uri, "mqtt.keepalive.interval.seconds": 600}

    def accept(self):
        """Returns the protocol level of the next client."""
        connection, _ = self.listener.accept()
        connection.settimeout(TIMEOUT)
        self.input, self.send = connection.makefile("rb"), connection.sendall
        return self.receive()[8]

    def receive(self):
        header = self.input.read(2)
        return header + self.input.read(header[1])


@pytest.fixture
def server():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(TIMEOUT)
        yield Script(listener)


def test_sink_repeats_only_the_message_that_exceeded_a_quota(server, broker, worker):
    broker.produce("out", ["a", "b"])
    worker.create("sink", mqtt_sink(server, DEAD_LETTERS))
    assert server.accept() == 5
    server.send(b"\x20\x03\0\0\0")  # CONNACK
    for payload, reason in [(b"a", b"\0"), (b"b", b"\x97")]:
        publish = server.receive()
        assert publish.endswith(payload)
        server.send(b"\x40\x03" + publish[7:9] + reason)  # PUBACK
    assert server.receive() == publish
    wait_for_progress(worker, "sink", "quota exceeded")
    server.send(b"\x40\x02" + publish[7:9])
    wait_until(lambda: committed(worker) == 2)


def test_source_falls_back_to_mqtt_3_and_resumes_a_session_before_its_suback(server, broker, worker):
    worker.create("source", mqtt_source(server, {"mqtt.qos": 2}))
    assert server.accept() == 5
    server.send(b"\x20\x02\0\x01")  # CONNACK: unacceptable protocol version
    assert server.accept() == 4
    server.send(b"\x20\x02\x01\0")  # CONNACK: session present
    assert server.receive().endswith(b"a/#\x02")
    server.send(b"\x62\x02\0\x07")  # PUBREL for a message that an earlier process has received
    assert server.receive() == b"\x70\x02\0\x07"  # PUBCOMP
    server.send(b"\x34\x06\0\x01a\0\x08x")  # PUBLISH
    assert server.receive() == b"\x50\x02\0\x08"  # PUBREC
    consume_all(broker, [b"x"])


def test_stalled_server_causes_no_fallback_to_mqtt_3(server, worker):
    worker.create("source", mqtt_source(server, {"mqtt.connect.timeout.seconds": 1}))
    assert [server.accept(), server.accept()] == [5, 5]


def test_source_uses_an_ordinary_filter_on_a_server_without_shared_subscriptions(server, worker):
    worker.create("source", mqtt_source(server, {"mqtt.topics": "$share/g/a/#"}))
    server.accept()
    server.send(b"\x20\x0a\0\0\x07\x2a\0\x11\0\0\0\0")  # CONNACK: no shared subscriptions, and no sessions
    assert server.receive()[5:-1] == b"\0\x03a/#"
    wait_for_progress(worker, "source", "has no shared subscriptions")
    wait_for_progress(worker, "source", "keeps no sessions")


def test_source_sends_no_wildcard_to_a_server_without_them(server, worker):
    worker.create("source", mqtt_source(server))
    server.accept()
    server.send(b"\x20\x05\0\0\x02\x28\0")  # CONNACK: no wildcards
    worker.wait_for_trace("source", 'does not support the wildcards of "a/#"')
