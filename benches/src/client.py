"""A Kafka client that measures itself: librdkafka, driven as fast as Python can.

    create BOOTSTRAP TOPIC PARTITIONS REPLICAS      and waits until every partition has a leader
    delete BOOTSTRAP TOPIC
    produce BOOTSTRAP TOPIC PARTITIONS SECONDS BYTES    for so long or so much, whichever is first, until all is acknowledged
    transact BOOTSTRAP TOPIC WARM_UP SECONDS PRODUCERS    each producer commits transactions of 10 records over 3 partitions, at least one
    stream BOOTSTRAP TOPIC WARM_UP SECONDS INTERVAL_MS    produces to 3 partitions at full speed, and commits at this interval unless it is 0

All but the first two say "ready" once they are connected, begin at the next line of stdin, and say the bytes of values, seconds, and
seconds of CPU of all threads. A record that fails ends the process.
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

RECORD_BYTES = 1024
# How many records are handed over between two looks at the clock.
TOGETHER = 500
PATIENCE = 60


def fail(what):
    print(what, file=sys.stderr, flush=True)
    os._exit(1)


def create(bootstrap, topic, partitions, replicas):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    new = NewTopic(topic, num_partitions=int(partitions), replication_factor=int(replicas))
    admin.create_topics([new])[topic].result(PATIENCE)
    until = time.monotonic() + PATIENCE
    while time.monotonic() < until:
        known = admin.list_topics(timeout=PATIENCE).topics.get(topic)
        if known and len(known.partitions) == int(partitions):
            whole = [p.leader >= 0 and len(p.isrs) == int(replicas) for p in known.partitions.values()]
            if all(whole):
                return
        time.sleep(0.05)
    fail("the topic does not get all its leaders and replicas")


def delete(bootstrap, topic):
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.delete_topics([topic])[topic].result(PATIENCE)


def measured(work):
    """Tells that all is ready, waits for the word, works, and tells what it took."""
    print("ready", flush=True)
    sys.stdin.readline()
    begun, busy = time.monotonic(), time.process_time()
    done = work()
    print(done, time.monotonic() - begun, time.process_time() - busy, flush=True)


def producer_of(bootstrap, transactional_id=None):
    producer = Producer({
        **({"transactional.id": transactional_id} if transactional_id else {}),
        "bootstrap.servers": bootstrap,
        "acks": "all",
        "enable.idempotence": True,
        "compression.type": "none",
        # Only failures are worth a call of Python for each record: flush() tells whether anything is left.
        "delivery.report.only.error": True,
        "on_delivery": lambda error, _: error and fail(f"not produced: {error}"),
        "error_cb": lambda error: error.fatal() and fail(f"fatal: {error}"),
    })
    if transactional_id:
        producer.init_transactions(PATIENCE)
    return producer


class Stream:
    """Hands records to a producer as fast as it accepts them."""

    def __init__(self, producer, topic, partitions):
        noise = os.urandom(RECORD_BYTES * 1024)
        self.values = [noise[at:at + RECORD_BYTES] for at in range(0, len(noise), RECORD_BYTES)]
        self.producer, self.topic, self.partitions, self.runs = producer, topic, partitions, 0

    def send(self, seconds, limit=float("inf")):
        """Sends for this long or until `limit` bytes, and returns the bytes sent."""
        producer, topic, values = self.producer, self.topic, self.values
        until, sent = time.monotonic() + seconds, 0
        while sent * RECORD_BYTES < limit and time.monotonic() < until:
            # A partition gets many records in a row, as from librdkafka's own (sticky) choice: each other record to another one
            # would wake threads of the client for each record, which costs more CPU than sending it.
            partition = self.runs % self.partitions
            self.runs += 1
            for _ in range(TOGETHER):
                while True:
                    try:
                        producer.produce(topic, values[sent % len(values)], partition=partition)
                        break
                    except BufferError:
                        producer.poll(0.005)
                sent += 1
            producer.poll(0)
        return sent * RECORD_BYTES

    def flush(self):
        if self.producer.flush(PATIENCE):
            fail("not everything was acknowledged in time")


def produce(bootstrap, topic, partitions, seconds, limit):
    records = Stream(producer_of(bootstrap), topic, int(partitions))

    def work():
        sent = records.send(float(seconds), int(limit))
        records.flush()
        return sent

    for partition in range(int(partitions)):
        records.producer.produce(topic, records.values[0], partition=partition)
    records.flush()
    measured(work)


def stream(bootstrap, topic, warm_up, seconds, interval_ms):
    interval = int(interval_ms) / 1000
    producer = producer_of(bootstrap, topic if interval else None)
    records = Stream(producer, topic, 3)

    def work(duration):
        until = time.monotonic() + duration
        sent = 0 if interval else records.send(duration)
        while time.monotonic() < until:
            producer.begin_transaction()
            sent += records.send(interval)
            producer.commit_transaction(PATIENCE)
        records.flush()
        return sent

    work(float(warm_up))
    measured(lambda: work(float(seconds)))


def transact(bootstrap, topic, warm_up, seconds, count):
    value = os.urandom(100)
    threads = ThreadPoolExecutor(int(count))
    producers = list(threads.map(lambda number: producer_of(bootstrap, f"{topic}-{number}"), range(int(count))))

    def commit_until(producer, until):
        sent = 0
        while not sent or time.monotonic() < until:
            producer.begin_transaction()
            for number in range(10):
                producer.produce(topic, value, partition=number % 3)
                sent += len(value)
            producer.commit_transaction(PATIENCE)
        return sent

    def work(duration):
        until = time.monotonic() + duration
        return sum(threads.map(lambda producer: commit_until(producer, until), producers))

    work(float(warm_up))
    measured(lambda: work(float(seconds)))


WORK = {"create": create, "delete": delete, "produce": produce, "transact": transact, "stream": stream}
WORK[sys.argv[1]](*sys.argv[2:])
