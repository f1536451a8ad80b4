"""Charges each order in the topic `orders`. With COMMIT_FIRST=1 it has a bug: it commits before it has charged."""

import os
import sqlite3
import time

from confluent_kafka import Consumer, KafkaException, Message

ledger = sqlite3.connect(os.environ["TIDELOG_LAB_DIR"] + "/ledger.db", timeout=60, isolation_level=None)
ledger.execute("CREATE TABLE IF NOT EXISTS charges (id TEXT PRIMARY KEY)")

consumer = Consumer({
    "bootstrap.servers": os.environ["BOOTSTRAP_SERVERS"],
    "group.id": "billing",
    # A static member takes its partitions back as soon as it restarts.
    "group.instance.id": os.environ["TIDELOG_LAB_INSTANCE"],
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
})


def charge(orders: list[Message]) -> None:
    time.sleep(0.5)  # The payment provider takes its time.
    # An order can arrive twice, so the ledger ignores those that it has.
    ledger.executemany("INSERT OR IGNORE INTO charges VALUES (?)", [(order.key(),) for order in orders])


def commit() -> None:
    try:
        consumer.commit(asynchronous=False)
    except KafkaException as error:
        print("the commit failed:", error, flush=True)


consumer.subscribe(["orders"])
while True:
    orders = [message for message in consumer.consume(10, 0.2) if message.error() is None]
    if orders and os.environ.get("COMMIT_FIRST") == "1":
        commit()
        charge(orders)
    elif orders:
        charge(orders)
        commit()
