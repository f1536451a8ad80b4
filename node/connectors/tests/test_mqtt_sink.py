"""The MQTT sink against Mosquitto."""

import signal

import pytest
from harness import DEAD_LETTERS, wait_until
from queues import committed, consume_all, dead_letter_reasons, mqtt_sink, mqtt_source, numbered, wait_for_progress


def payloads(messages, count):
    wait_until(lambda: len(messages) >= count, f"{count} messages")
    return [message.payload for message in messages]


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_records_are_published_in_order(mosquitto, broker, worker, mqtt_version, qos):
    broker.produce("out", [None, *numbered(700)])
    settings = {"mqtt.qos": qos, "mqtt.topic": "from/${topic}"}
    with mosquitto.subscribe() as messages:
        worker.create("sink", mqtt_sink(mosquitto, mqtt_version, settings))
        assert payloads(messages, 701) == [b"", *numbered(700)]
    assert f"from tidelog-sink (d0, q{qos}, r1" in mosquitto.log()
    assert {message.topic for message in messages} == {"from/out"}


@pytest.mark.parametrize("victim", ["worker", "broker", "mosquitto"])
def test_unacknowledged_records_survive_a_kill(mosquitto, broker, worker, victim, request):
    broker.create_topic("out", 2)
    worker.create("source", mqtt_source(mosquitto, {"mqtt.topics": "out"}))
    wait_for_progress(worker, "source", "subscribed")
    mosquitto.save()
    worker.create("sink", mqtt_sink(mosquitto, {"mqtt.connect.timeout.seconds": 2, "tasks.max": 2}))
    mosquitto.wait_for_log("Sending CONNACK to tidelog-sink", 2)
    mosquitto.send_signal(signal.SIGSTOP)
    broker.produce_records("out", [{"key": value, "value": value} for value in numbered(400)])
    worker.wait_for_trace("sink", mosquitto.address)
    assert committed(worker) == 0
    request.getfixturevalue(victim).kill_and_restart()
    mosquitto.send_signal(signal.SIGCONT)
    consume_all(broker, numbered(400))


@pytest.mark.parametrize("limit, settings", [
    ("max_packet_size", {}),
    ("message_size_limit", {}),
    ("message_size_limit", {"mqtt.qos": 2}),
    ("max_packet_size", {"mqtt.protocol.version": "3.1.1", "mqtt.max.packet.bytes": 1000}),
])
def test_oversized_records_are_dead_letters(mosquitto, broker, worker, limit, settings):
    mosquitto.configure(f"{limit} 1000")
    broker.produce("out", ["first", *["x" * 2000] * 30, "last"])
    with mosquitto.subscribe() as messages:
        worker.create("sink", mqtt_sink(mosquitto, settings, DEAD_LETTERS))
        assert payloads(messages, 2) == [b"first", b"last"]
    assert all("too large" in reason for reason in dead_letter_reasons(broker, 30))


@pytest.mark.parametrize("topic", ["a/#", r"\$SYS"])
def test_invalid_topic_name_is_a_dead_letter(mosquitto, broker, worker, topic):
    broker.produce("out", ["x"])
    route = {"transforms": "r", "transforms.r.type": "RegexRouter", "transforms.r.regex": "out"}
    worker.create("sink", mqtt_sink(mosquitto, route, {"transforms.r.replacement": topic}, DEAD_LETTERS))
    assert "not a valid MQTT topic name" in dead_letter_reasons(broker, 1)[0]


def test_missing_permission_fails_the_task_and_skips_nothing(mosquitto, broker, worker):
    mosquitto.deny_everything()
    broker.produce("out", ["x"])
    worker.create("sink", mqtt_sink(mosquitto, {"mqtt.username": ""}, DEAD_LETTERS))
    assert 'refused a message for "out": not authorized' in worker.wait_for_state("sink", "FAILED")["trace"]
    assert committed(worker) == broker.count("dead") == 0


@pytest.mark.parametrize("line, hint", [("max_qos 0", "mqtt.qos"), ("retain_available false", "mqtt.retained.enabled")])
def test_missing_server_feature_names_the_setting(mosquitto, broker, worker, line, hint):
    mosquitto.configure(line)
    broker.produce("out", ["x"])
    worker.create("sink", mqtt_sink(mosquitto))
    assert hint in worker.wait_for_state("sink", "FAILED")["trace"]


def test_message_that_is_neither_retained_nor_delivered_is_reported(mosquitto, broker, worker):
    broker.produce("out", ["a"])
    worker.create("sink", mqtt_sink(mosquitto, {"mqtt.retained.enabled": False}))
    wait_for_progress(worker, "sink", "they had no subscriber")
