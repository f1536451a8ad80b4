"""Places orders, waits until the group `invoices` has committed the whole topic, and expects one invoice for each."""

import os
import sqlite3
import sys
import time
from collections import Counter
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

ORDERS = [f"order-{number}" for number in range(10)]
SCHEMA = '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}'
SERVERS = os.environ["BOOTSTRAP_SERVERS"]

# The first order starts the registry's outage, which must not be over before the process reads.
deadline = time.monotonic() + 30
while not Path(os.environ["TIDELOG_LAB_DIR"], "ready").exists():
    if time.monotonic() > deadline:
        sys.exit("the process has no partition")
    time.sleep(0.1)

serialize = AvroSerializer(SchemaRegistryClient({"url": os.environ["SCHEMA_REGISTRY_URL"]}), SCHEMA)
producer = Producer({"bootstrap.servers": SERVERS, "client.id": "shop", "enable.idempotence": True})
for order in ORDERS:
    producer.produce("orders", serialize({"id": order}, SerializationContext("orders", MessageField.VALUE)))
producer.flush()

# Faults add records, so the number of orders is not the end of the topic.
group = Consumer({"bootstrap.servers": SERVERS, "client.id": "check", "group.id": "invoices"})
partition = TopicPartition("orders", 0)
deadline = time.monotonic() + 30
while (offset := group.committed([partition], 60)[0].offset) < group.get_watermark_offsets(partition, 60)[1]:
    if time.monotonic() > deadline:
        sys.exit(f"the group is stuck at offset {max(offset, 0)}")
    time.sleep(0.2)

database = sqlite3.connect(os.environ["TIDELOG_LAB_DIR"] + "/invoices.db", timeout=60)
invoices = Counter(order for (order,) in database.execute("SELECT id FROM invoices"))
for order in ORDERS:
    if invoices[order] != 1:
        sys.exit(f"{order} has {invoices[order]} invoices")
print(f"each of {len(ORDERS)} orders has one invoice")
