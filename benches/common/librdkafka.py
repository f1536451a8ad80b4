"""Produces 1 KiB records with librdkafka, as fast as Python can.

    python3 -m benches.common.librdkafka BOOTSTRAP TOPIC PARTITIONS BYTES

It sends one record to each partition to connect, prints "ready", and waits for a line on its input. It then sends at
least BYTES of values, and prints the number of those records once all are acknowledged. A failed record ends it.
"""

import os
import sys

from confluent_kafka import KafkaError, Producer

RECORD_BYTES = 1024
#: A partition gets this many records in a row, as with librdkafka's own sticky partitioner. Changing the partition for
#: each record would wake the client's threads each time, which costs more CPU than sending the record.
STICKY_RECORDS = 500
FLUSH_TIMEOUT = 60


def fail(message: str) -> None:
    """Also ends the process from a callback."""
    print(message, file=sys.stderr, flush=True)
    os._exit(1)


def on_delivery(error: KafkaError | None, _: object) -> None:
    if error:
        fail(f"Cannot produce a record: {error}")


def on_error(error: KafkaError) -> None:
    if error.fatal():
        fail(f"The producer failed: {error}")


def flush(producer: Producer) -> None:
    if unacknowledged := producer.flush(FLUSH_TIMEOUT):
        fail(f"{unacknowledged} records were not acknowledged within {FLUSH_TIMEOUT} s.")


def produce(bootstrap: str, topic: str, partitions: int, size: int) -> None:
    producer = Producer({
        "bootstrap.servers": bootstrap,
        "acks": "all",
        "enable.idempotence": True,
        "compression.type": "none",
        # A callback for each record would slow the producer, and `flush` reports what is left.
        "delivery.report.only.error": True,
        "on_delivery": on_delivery,
        "error_cb": on_error,
    })
    values = [os.urandom(RECORD_BYTES) for _ in range(1024)]
    for partition in range(partitions):
        producer.produce(topic, values[0], partition=partition)
    flush(producer)
    print("ready", flush=True)
    sys.stdin.readline()

    sent = 0
    while sent * RECORD_BYTES < size:
        partition = sent // STICKY_RECORDS % partitions
        end = sent + STICKY_RECORDS
        while sent < end:
            try:
                producer.produce(topic, values[sent % len(values)], partition=partition)
                sent += 1
            except BufferError:
                producer.poll(0.005)
        producer.poll(0)
    flush(producer)
    print(sent, flush=True)


if __name__ == "__main__":
    produce(sys.argv[1], sys.argv[2], int(sys.argv[3]), int(sys.argv[4]))
