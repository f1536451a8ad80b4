"""Compares streaming SQL with one thread of Kafka Streams. benches/README.md gives the method.

The variable TIDELOG names the executable, which is target/release/tidelog by default.
"""

import argparse
import contextlib
import functools
import statistics
import sys
import threading
import time
from collections.abc import Callable, Iterator

from confluent_kafka import KafkaException, Producer, TopicPartition
from harness import TIMEOUT, Broker, Server
from harness.report import positive, print_table

from benches.common import Figures
from benches.common.rounds import medians

from .engines import CACHE_BYTES, QUERIES, Streams, Tidelog
from .load import NOTE_BYTES, Load, Results, bid

Engine = Callable[[str, str], Server]

ENGINES: dict[str, Engine] = {"tidelog": Tidelog, "Kafka Streams": Streams}
RATIO = ("tidelog", "Kafka Streams")
#: The figures of which the queries with little state get a geometric mean.
PER_CPU, MEMORY = "records per CPU second", "peak memory in MB"
LATENCY_RATE = 1000


@contextlib.contextmanager
def running(engine: Engine, query: str) -> Iterator[tuple[Broker, Server, Results]]:
    with Broker(settings={"group.initial.rebalance.delay.ms": 0}) as broker:
        for topic in ("bids", "auctions", "out"):
            broker.create_topic(topic)
        with engine(broker.address, query) as server, contextlib.closing(Results(broker)) as results:
            yield broker, server, results


def throughput(engine: Engine, query: str, options: argparse.Namespace, digests: set[tuple[int, int]]) -> Figures:
    keys = max(1, int(options.state_mib * (1 << 20)) // NOTE_BYTES) if query == "large-state" else None
    with running(engine, query) as (broker, server, results):
        load = Load(broker, keys)
        load.prepare(keys or options.warmup, is_first=True)
        load.release()
        results.wait_for(load.last_key, server)
        records = keys or options.records
        load.prepare(records)
        cpu, started = server.cpu_seconds(), time.monotonic()
        load.release()
        seconds = results.wait_for(load.last_key, server) - started
        # The kernel counts in hundredths of a second.
        cpu = max(server.cpu_seconds() - cpu, 0.01)
        memory = server.peak_memory() / 1e6
        digests.add(results.digest(is_table=QUERIES[query][0] == "TABLE"))
    assert len(digests) == 1, f"the results differ: {digests} (rows and hash)"
    return {PER_CPU: records / cpu, "records per second": records / seconds, MEMORY: memory}


def send_steadily(broker: Broker, count: int) -> None:
    """Each bid passes the filter. Its key is the time at which it was due."""
    producer = Producer({**broker.client_settings(), "linger.ms": 0})
    started = time.monotonic()
    for number in range(count):
        due = started + number / LATENCY_RATE
        time.sleep(max(0.0, due - time.monotonic()))
        producer.produce("bids", key=repr(due), value=bid(number, 9999, ""))
    producer.flush(TIMEOUT)


def latency(engine: Engine, options: argparse.Namespace) -> Figures:
    count = max(200, int(options.seconds * LATENCY_RATE))
    delays: list[float] = []
    with running(engine, "filter") as (broker, server, results):
        load = Load(broker)
        load.prepare(options.warmup)
        load.release()
        results.wait_for(load.last_key, server)
        consumer = results.consumer
        end = consumer.get_watermark_offsets(TopicPartition("out", 0), TIMEOUT)[1]
        consumer.assign([TopicPartition("out", 0, end)])
        # The first tenth is not counted, because the clients are still connecting.
        total = count + count // 10
        sender = threading.Thread(target=send_steadily, args=(broker, total), daemon=True)
        sender.start()
        while len(delays) < total:
            message = consumer.poll(TIMEOUT)
            assert message, f"only {len(delays)} of {total} results have arrived"
            if not message.error():
                delays.append(1000 * (time.monotonic() - float(message.key() or b"")))
        sender.join()
    percentiles = statistics.quantiles(delays[-count:], n=100)
    return {"median in ms": percentiles[49], "p99 in ms": percentiles[98]}


def main(parser: argparse.ArgumentParser) -> int:
    sections = [*QUERIES, "latency"]
    add = parser.add_argument
    add("--only", choices=sections, nargs="+", default=sections, metavar="SECTION", help="run only these sections")
    add("--engine", choices=ENGINES, help="measure only this engine")
    add("--rounds", type=positive(int), default=3, help="repeat each measurement this often, and print the medians")
    add("--warmup", type=positive(int), default=500_000, help="pass this many bids through a query before measuring")
    add("--records", type=positive(int), default=1_000_000, help="measure with this many bids")
    add("--state-mib", type=positive(float), default=10 * CACHE_BYTES >> 20, help="the size of the large state")
    add("--seconds", type=positive(float), default=20.0, help="measure the latency for this long")
    options = parser.parse_args()
    engines = {options.engine: ENGINES[options.engine]} if options.engine else ENGINES
    ratio = None if options.engine else RATIO
    small: list[dict[str, Figures]] = []
    status = 0
    for name in options.only:
        digests: set[tuple[int, int]] = set()
        measure = functools.partial(throughput, query=name, digests=digests) if name in QUERIES else latency
        candidates = {label: functools.partial(measure, engine, options=options) for label, engine in engines.items()}
        try:
            figures = medians(candidates, options.rounds)
        except (AssertionError, KafkaException, OSError) as error:
            print(f"The section `{name}` failed: {error}", file=sys.stderr)
            status = 1
            continue
        print_table(f"{name}, {min(digests)[0]:,} equal rows" if digests else name, figures, ratio)
        if name not in ("large-state", "latency"):
            small.append(figures)
    if len(small) > 1:
        means = {
            label: {row: statistics.geometric_mean(it[label][row] for it in small) for row in (PER_CPU, MEMORY)}
            for label in engines
        }
        print_table(f"Geometric mean of {len(small)} queries", means, ratio)
    return status
