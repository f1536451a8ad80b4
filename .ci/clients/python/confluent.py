"""Runs confluent-kafka for node/e2e/clients/test_groups.py: `ADDRESS follow TOPIC GROUP [SETTING=VALUE...]`."""

import sys

import confluent_kafka
from answering import say, told_to_end

address, _, topic, group, *settings = sys.argv[1:]
consumer = confluent_kafka.Consumer({
    "bootstrap.servers": address, "group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest",
    "session.timeout.ms": 6000, "heartbeat.interval.ms": 1000, **dict(it.split("=", 1) for it in settings)})
consumer.subscribe([topic])
while not told_to_end():
    found = consumer.consume(500, 0.2)
    for it in found:
        if it.error():
            print(it.error(), file=sys.stderr)
    read = [[it.partition(), int(it.value())] for it in found if not it.error()]
    if read:
        say({"read": read})
        try:
            consumer.commit(asynchronous=False)
        except confluent_kafka.KafkaException as error:
            print(f"not committed: {error}", file=sys.stderr)
consumer.close()
