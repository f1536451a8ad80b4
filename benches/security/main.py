"""Measures the cost of TLS, SCRAM, ACLs and failed logins. benches/README.md gives the method."""

import argparse
import collections
import contextlib
import functools
import os
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from harness import TIMEOUT, run
from harness.report import positive

from benches.common import Figures
from benches.common.report import markdown, spread

from .brokers import PREFIX, USER, Broker, Launcher

PARTITIONS = 4
#: The number of established clients, and the records that each sends per second.
CLIENTS, CLIENT_RATE = 4, 100
#: How long logins fail before latency is measured, in seconds.
WARM_UP = 0.5


def raise_error(error: KafkaError | None, _message: object = None) -> None:
    if error is not None:
        raise KafkaException(error)


def flush(producer: Producer) -> None:
    if producer.flush(TIMEOUT):
        raise TimeoutError("the broker did not acknowledge all records")


def connected_producer(broker: Broker, topic: str, settings: dict[str, object]) -> Producer:
    """Returns a producer that has written one record to each partition."""
    producer = Producer({**broker.client, "enable.idempotence": True, "on_delivery": raise_error,
                         "socket.nagle.disable": True, **settings})
    for partition in range(PARTITIONS):
        producer.produce(topic, b"", partition=partition)
    flush(producer)
    return producer


def produce(producer: Producer, topic: str, options: argparse.Namespace) -> int:
    value, end, count = os.urandom(options.record_bytes), time.monotonic() + options.seconds, 0
    per_batch = max(1, 900_000 // len(value))
    while count * len(value) < options.mb * 1e6 and time.monotonic() < end:
        try:
            producer.produce(topic, value, partition=count // per_batch % PARTITIONS)
            count += 1
        except BufferError:
            producer.poll(0.002)
    flush(producer)
    return count


def consume(consumer: Consumer, topic: str, count: int) -> int:
    consumer.assign([TopicPartition(topic, partition, 1) for partition in range(PARTITIONS)])
    read = 0
    while read < count:
        if not (messages := consumer.consume(min(200, count - read), TIMEOUT)):
            raise TimeoutError(f"read only {read} of {count} records")
        for message in messages:
            raise_error(message.error())
        read += len(messages)
    return read


def throughput_round(broker: Broker, options: argparse.Namespace) -> Figures:
    figures: Figures = {}

    def measure(phase: str, work: Callable[[], int]) -> int:
        broker_cpu, client_cpu, start = broker.server.cpu_seconds(), time.process_time(), time.monotonic()
        count = work()
        gigabytes = count * options.record_bytes / 1e9
        figures[f"{phase}, MB/s"] = gigabytes * 1000 / (time.monotonic() - start)
        figures[f"{phase}, client CPU s/GB"] = (time.process_time() - client_cpu) / gigabytes
        # Deferred work counts for this broker, and its dirty pages must not slow the next one down.
        time.sleep(0.5)
        os.sync()
        figures[f"{phase}, broker CPU s/GB"] = (broker.server.cpu_seconds() - broker_cpu) / gigabytes
        return count

    reading = {**broker.client, "group.id": PREFIX, "enable.auto.commit": False, "fetch.queue.backoff.ms": 1,
               "fetch.wait.max.ms": 10}
    writing: dict[str, object] = {"delivery.report.only.error": True, "queue.buffering.max.kbytes": 32768}
    with broker.topic(PARTITIONS) as topic, contextlib.closing(Consumer(reading)) as consumer:
        producer = connected_producer(broker, topic, writing)
        consumer.get_watermark_offsets(TopicPartition(topic, 0), TIMEOUT)
        count = measure("produce", lambda: produce(producer, topic, options))
        measure("consume", lambda: consume(consumer, topic, count))
    return figures


def throughput(brokers: list[Broker], options: argparse.Namespace) -> None:
    rounds: dict[str, list[Figures]] = {broker.name: [] for broker in brokers}
    for broker in brokers:
        throughput_round(broker, options)
    for number in range(options.rounds):
        first = number % len(brokers)
        for broker in brokers[first:] + brokers[:first]:
            rounds[broker.name].append(throughput_round(broker, options))
    pairs = [it for it in (("plaintext", "before"), ("secure", "plaintext"), ("secure", "kafka")) if it[1] in rounds]
    rows = []
    for figure in rounds["secure"][0]:
        values = {name: [it[figure] for it in results] for name, results in rounds.items()}
        ratios = [[x / y if y else float("nan") for x, y in zip(values[a], values[b])] for a, b in pairs]
        rows.append([figure, *map(spread, [*values.values(), *ratios])])
    print(f"\n{markdown(['Median (range)', *rounds, *map(' / '.join, pairs)], rows)}", flush=True)


def latencies(producer: Producer, topic: str, start: float, seconds: float) -> list[float]:
    """Sends records on a fixed schedule, and returns the milliseconds from each send to its acknowledgement."""
    results: list[float] = []

    def delivered(sent: float, error: KafkaError | None, _message: object) -> None:
        raise_error(error)
        results.append((time.monotonic() - sent) * 1000)

    for number in range(int(seconds * CLIENT_RATE)):
        while (remaining := start + number / CLIENT_RATE - time.monotonic()) > 0:
            producer.poll(max(remaining, 0.001))
        callback = functools.partial(delivered, time.monotonic())
        producer.produce(topic, bytes(1024), partition=number % PARTITIONS, on_delivery=callback)
    flush(producer)
    return results


def logins(broker: Broker, generator: str, options: argparse.Namespace) -> Iterator[list[str]]:
    samples: dict[str, list[float]] = {"none": [], "SASL_SSL": [], "SASL_PLAINTEXT": []}
    rejected = collections.Counter[str]()
    with ThreadPoolExecutor(CLIENTS) as threads, broker.topic(PARTITIONS) as topic:
        producers = [connected_producer(broker, topic, {"linger.ms": 0}) for _ in range(CLIENTS)]
        for listener in list(samples) * options.rounds:
            start = time.monotonic() + WARM_UP
            clients = [threads.submit(latencies, it, topic, start + index / CLIENTS / CLIENT_RATE, options.seconds)
                       for index, it in enumerate(producers)]
            if listener != "none":
                port = broker.server.addresses[listener].rpartition(":")[2]
                flags = [f"-port={port}", f"-tls={listener == 'SASL_SSL'}", f"-user={USER}",
                         f"-rate={options.login_rate}", f"-warm-up={WARM_UP}s", f"-duration={options.seconds}s"]
                rejected[listener] += int(subprocess.check_output(["nice", "-n", "19", generator, *flags]))
            samples[listener] += [sample for client in clients for sample in client.result()]
    p99 = {listener: statistics.quantiles(it, n=100)[98] for listener, it in samples.items()}
    for listener, values in samples.items():
        yield [broker.name, listener, f"{rejected[listener] / options.rounds / options.seconds:.0f}",
               *(f"{it:.2f}" for it in (statistics.median(values), p99[listener], p99[listener] / p99["none"]))]


def main(parser: argparse.ArgumentParser) -> int:
    add = parser.add_argument
    add("tidelog", help="the executable to measure")
    add("--before", help="also measure this older executable in plaintext")
    add("--kafka", metavar="DIR", help="also measure Apache Kafka, from the jars in this directory")
    add("--only", choices=["throughput", "logins"], help="run one part")
    add("--dir", help="keep the brokers' data under this directory during the run")
    add("--rounds", type=positive(int), default=3, help="repeat each measurement this often")
    add("--seconds", type=positive(int), default=3, help="produce for this long in each measurement")
    add("--mb", type=positive(int), default=500, help="produce at most this much in each measurement")
    add("--record-bytes", type=positive(int), default=16384, help="use values of this size for throughput")
    add("--acls", type=positive(int), default=10_000, help="create this many ACLs")
    add("--login-rate", type=positive(int), default=1000, help="start this many failed logins a second")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir=options.dir) as directory, contextlib.ExitStack() as stack:
        run(options.tidelog, "cert", "--dir", directory, "broker")
        generator, source = f"{directory}/failed_logins", pathlib.Path(__file__).with_name("failed_logins.go")
        if options.only != "throughput":
            subprocess.run(["go", "build", "-o", generator, source], check=True)
        launcher = Launcher(stack, pathlib.Path(directory).absolute(), options.acls)
        secure = [launcher.secure("secure", options.tidelog)]
        secure += [launcher.kafka("kafka", options.kafka)] if options.kafka else []
        if options.only != "logins":
            programs = {"before": options.before, "plaintext": options.tidelog}
            throughput([launcher.plaintext(name, it) for name, it in programs.items() if it] + secure, options)
        if options.only != "throughput":
            header = ["Broker", "Failed logins", "Rejected per second", "Median, ms", "p99, ms", "p99 / none"]
            rows = [row for broker in secure for row in logins(broker, generator, options)]
            print(f"\n{markdown(header, rows)}")
    return 0
