"""Writes an invoice for each Avro record in `orders`. BUG=crash, corrupt, schema or outage plants a bug."""

import os
import sqlite3
import time
from pathlib import Path

from confluent_kafka import Consumer, Message
from confluent_kafka.schema_registry import SchemaRegistryClient, SchemaRegistryError
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext, SerializationError

BUG = os.environ.get("BUG")

database = sqlite3.connect(os.environ["TIDELOG_LAB_DIR"] + "/invoices.db", timeout=60, isolation_level=None)
registry = SchemaRegistryClient({"url": os.environ["SCHEMA_REGISTRY_URL"], "max.retries": 0})
deserialize = AvroDeserializer(registry)
consumer = Consumer({
    "bootstrap.servers": os.environ["BOOTSTRAP_SERVERS"],
    "group.id": "invoices",
    "group.instance.id": os.environ["TIDELOG_LAB_INSTANCE"],
    "auto.offset.reset": "earliest",
    "enable.auto.commit": False,
})


def read_order(message: Message) -> str | None:
    """Returns the id of the order, or None if the record is not an order."""
    while True:
        try:
            value = deserialize(message.value(), SerializationContext("orders", MessageField.VALUE))
        except SerializationError:
            if BUG == "corrupt":
                raise
            return None
        except Exception as error:  # noqa: BLE001 - the errors depend on the version of the HTTP client
            if isinstance(error, SchemaRegistryError) and error.http_status_code == 404:
                return None
            # The record may be fine, so it must not be skipped.
            print("the schema registry failed:", error, flush=True)
            if BUG == "outage":
                return None
            time.sleep(0.2)
        else:
            if BUG != "schema" and "id" not in value:
                return None
            return str(value["id"])


database.execute("CREATE TABLE IF NOT EXISTS invoices (id TEXT)")
consumer.subscribe(["orders"], on_assign=lambda *_: Path(os.environ["TIDELOG_LAB_DIR"], "ready").touch())
while True:
    message = consumer.poll(0.2)
    if message is None or message.error():
        continue
    order = read_order(message)
    # After a crash, the records since the last commit arrive again.
    is_known = BUG != "crash" and database.execute("SELECT 1 FROM invoices WHERE id = ?", [order]).fetchone()
    if order is None:
        print("skipped offset", message.offset(), flush=True)
    elif not is_known:
        database.execute("INSERT INTO invoices VALUES (?)", [order])
    consumer.commit(message=message, asynchronous=False)
