"""Places orders, waits until the group `billing` has committed them all, and checks that each was charged."""

import os
import sqlite3
import sys
import time

from confluent_kafka import Consumer, Producer, TopicPartition

ORDERS = {f"order-{number}".encode() for number in range(40)}
SERVERS = os.environ["BOOTSTRAP_SERVERS"]

producer = Producer({"bootstrap.servers": SERVERS, "client.id": "shop", "enable.idempotence": True})
for order in sorted(ORDERS):
    producer.produce("orders", key=order)
producer.flush()

group = Consumer({"bootstrap.servers": SERVERS, "client.id": "check", "group.id": "billing"})
partitions = [TopicPartition("orders", index) for index in range(3)]
deadline = time.monotonic() + 120
while sum(max(partition.offset, 0) for partition in group.committed(partitions, 60)) < len(ORDERS):
    if time.monotonic() > deadline:
        sys.exit("the group has not committed all orders after two minutes")
    time.sleep(0.2)

# The last orders may have been committed and still be on their way to the ledger.
ledger = sqlite3.connect(os.environ["TIDELOG_LAB_DIR"] + "/ledger.db", timeout=60)
deadline = time.monotonic() + 3
while missing := ORDERS - {order for (order,) in ledger.execute("SELECT id FROM charges")}:
    if time.monotonic() > deadline:
        sys.exit(f"{len(missing)} of {len(ORDERS)} orders were never charged")
    time.sleep(0.2)
print(f"all {len(ORDERS)} orders were charged")
