"""A steady load from librdkafka, which follows the leaders of partitions that move."""

import contextlib
import functools
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import KafkaError, Producer

from benches.common import BenchmarkError
from benches.common.client import Topic
from benches.common.protocol import KIB, TIMEOUT


class SteadyProducer:
    """Sends single records of 1 KiB to the partitions in turn, with idempotence and acks=all."""

    def __init__(self, topic: Topic, rate: int) -> None:
        self.topic = topic
        self.rate = rate
        self.producer = Producer({
            "bootstrap.servers": topic.cluster.brokers[0].address, "log_level": 0, "enable.idempotence": True,
            "linger.ms": 0, "socket.nagle.disable": True,
        })

    @contextlib.contextmanager
    def running(self) -> Iterator[list[float]]:
        """Produces during the block. The list receives the milliseconds from each send to its acknowledgement."""
        latencies: list[float] = []
        stop = threading.Event()
        with ThreadPoolExecutor() as pool:
            task = pool.submit(self.produce, latencies, stop)
            try:
                yield latencies
            finally:
                stop.set()
            task.result()

    def produce(self, latencies: list[float], stop: threading.Event) -> None:
        def delivered(sent: float, error: KafkaError | None, _message: object) -> None:
            if error:
                raise BenchmarkError(f"the steady producer failed: {error}")
            latencies.append((time.monotonic() - sent) * 1000)

        started, count = time.monotonic(), 0
        while count < 2 or not stop.is_set():
            while (remaining := started + count / self.rate - time.monotonic()) > 0:
                self.producer.poll(max(remaining, 0.001))
            callback = functools.partial(delivered, time.monotonic())
            partition = count % len(self.topic.partitions)
            self.producer.produce(self.topic.name, bytes(KIB), partition=partition, on_delivery=callback)
            self.producer.poll(0)
            count += 1
        if self.producer.flush(TIMEOUT):
            raise BenchmarkError("the brokers did not acknowledge all records of the steady producer")
        self.topic.records += count
