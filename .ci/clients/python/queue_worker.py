"""The worker of node/e2e/queues/workers.py with librdkafka, which cannot renew locks."""

import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

servers, topic, group = sys.argv[1:]
consumer = ShareConsumer({
    "bootstrap.servers": servers,
    "group.id": group,
    "share.acknowledgement.mode": "explicit",
    "max.poll.records": 20,
    "reconnect.backoff.max.ms": 500,
})
consumer.subscribe([topic])
while True:
    finished = []
    for message in consumer.poll(0.5):
        assert not message.error(), message.error()
        value = (message.value() or b"").decode()
        delivery = f"{value} {message.delivery_count()}"
        print(f"received {delivery}\n", end="", flush=True)
        kind = value.split("-")[0]
        if kind == "poison" or (kind == "retry" and message.delivery_count() == 1):
            consumer.acknowledge(message, AcknowledgeType.RELEASE)
        else:
            consumer.acknowledge(message, AcknowledgeType.REJECT if kind == "reject" else AcknowledgeType.ACCEPT)
            finished.append(delivery)
    if not any(consumer.commit_sync().values()):
        print("".join(f"finished {delivery}\n" for delivery in finished), end="", flush=True)
