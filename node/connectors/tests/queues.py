"""Helpers that the tests of RabbitMQ and MQTT share."""

from harness import wait_until

CONVERTERS = {"key.converter": "StringConverter", "value.converter": "ByteArrayConverter"}
#: How `JsonConverter` writes the bytes `on`.
ON_AS_JSON = {"schema": {"type": "bytes", "optional": False}, "payload": "b24="}


def numbered(*bounds):
    return [b"%d" % number for number in range(*bounds)]


def values(records):
    return [record.value() for record in records]


def consume_all(broker, expected):
    """Reads the topic `in` until it has every expected value, and checks that it has no other."""
    records = broker.consume("in", lambda records: set(values(records)) >= set(expected))
    assert set(values(records)) == set(expected)
    return records


def dead_letter_reasons(broker, count):
    return [dict(it.headers())["__connect.errors.exception.message"].decode() for it in broker.consume("dead", count)]


def wait_for_progress(worker, name, text, task=0):
    wait_until(lambda: text in worker.task(name, task).get("progress", ""), text)


def committed(worker):
    """Returns how many records the connector `sink` has committed."""
    return sum(entry["offset"]["kafka_offset"] for entry in worker.offsets("sink"))


def connector(class_name, server, *settings):
    config = {"connector.class": f"io.confluent.connect.{class_name}", **CONVERTERS, **server.login()}
    return config | {key: value for more in settings for key, value in more.items()}


def rabbit_source(server, queue, *settings):
    route = {"rabbitmq.queue": queue, "kafka.topic": "in"}
    return connector("rabbitmq.RabbitMQSourceConnector", server, route, *settings)


def rabbit_sink(server, queue, *settings):
    route = {"topics": "out", "rabbitmq.routing.key": queue}
    return connector("rabbitmq.sink.RabbitMQSinkConnector", server, route, *settings)


def mqtt_source(server, *settings):
    return connector("mqtt.MqttSourceConnector", server, {"mqtt.topics": "a/#", "kafka.topic": "in"}, *settings)


def mqtt_sink(server, *settings):
    return connector("mqtt.MqttSinkConnector", server, {"topics": "out"}, *settings)
