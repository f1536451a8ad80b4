"""Runs rolling-deployment.toml in the lab, and with librdkafka on three real nodes. See docs/internals/simulator.md."""

import argparse
import csv
import random
import threading
import time
from collections import defaultdict
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

from confluent_kafka import Consumer, TopicPartition
from harness import ROOT, Cluster, run, scratch_directory, wait_until

from .failover import Results, spread

EXPERIMENT = ROOT / "sim/experiments/rolling-deployment.toml"
#: The settings of the experiment. Times are in seconds.
PARTITIONS, INSTANCES, START, DOWN, GAP = 6, 3, (1, 6), 2, 11
#: Its points, in the order of its sweep.
CONFIGS = {
    "classic, `range`": {"partition.assignment.strategy": "range"},
    "classic, `cooperative-sticky`": {"partition.assignment.strategy": "cooperative-sticky"},
    "KIP-848": {"group.protocol": "consumer"},
}
MEASURES = ["pause_max_ms", "paused_per_partition_ms"]


def run_lab(simulator: str, runs: int) -> list[list[Results]]:
    directory = scratch_directory()
    run(simulator, "lab", EXPERIMENT, "--seeds", runs, "-o", directory, timeout=1200)
    with open(directory / "runs.csv", newline="") as file:
        rows = [{measure: float(row[measure]) for measure in MEASURES} for row in csv.DictReader(file)]
    return [rows[first : first + runs] for first in range(0, len(rows), runs)]


class Group:
    """Runs consumers, and notes how long each partition has none."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = settings
        self.lock = threading.Lock()
        self.owners: dict[int, int] = {}
        self.revoked_at: dict[int, float] = {}
        self.pauses: list[float] = []

    def consume(self, instance: int, stop: threading.Event) -> None:
        def on_assign(_: Consumer, partitions: list[TopicPartition]) -> None:
            with self.lock:
                for index in (it.partition for it in partitions):
                    self.owners[index] = instance
                    if index in self.revoked_at:
                        self.pauses.append(time.monotonic() - self.revoked_at.pop(index))

        def on_revoke(_: Consumer, partitions: list[TopicPartition]) -> None:
            with self.lock:
                for index in (it.partition for it in partitions):
                    del self.owners[index]
                    self.revoked_at[index] = time.monotonic()

        consumer = Consumer(self.settings)
        consumer.subscribe(["orders"], on_assign=on_assign, on_revoke=on_revoke)
        while not stop.is_set():
            consumer.poll(0.2)
        consumer.close()

    def is_balanced(self) -> bool:
        counts: dict[int, int] = defaultdict(int)
        with self.lock:
            for instance in self.owners.values():
                counts[instance] += 1
        return list(counts.values()) == [PARTITIONS // INSTANCES] * INSTANCES


def deploy(settings: dict[str, Any]) -> Results:
    group = Group(settings)
    running: dict[int, tuple[threading.Event, Future[None]]] = {}
    with ThreadPoolExecutor(INSTANCES) as threads:

        def start(instance: int) -> None:
            stop = threading.Event()
            running[instance] = stop, threads.submit(group.consume, instance, stop)

        try:
            for instance in range(INSTANCES):
                start(instance)
            wait_until(group.is_balanced, "the first assignment")
            group.pauses.clear()
            begin = time.monotonic() + random.uniform(*START)
            for instance in range(INSTANCES):
                time.sleep(max(0.0, begin + instance * (DOWN + GAP) - time.monotonic()))
                stop, stopped = running[instance]
                stop.set()
                stopped.result()
                time.sleep(DOWN)
                start(instance)
            time.sleep(GAP)
            wait_until(group.is_balanced, "the last assignment")
            return dict(zip(MEASURES, [1000 * max(group.pauses), 1000 * sum(group.pauses) / PARTITIONS], strict=True))
        finally:
            for stop, _ in running.values():
                stop.set()


def run_real_nodes(runs: int) -> list[list[Results]]:
    """The groups mostly wait for their heartbeats, so all run at once."""
    with Cluster(3) as cluster, ThreadPoolExecutor(runs * len(CONFIGS)) as threads:
        cluster.brokers[0].cli("topic", "create", "orders", "--partitions", PARTITIONS, "--replication-factor", 3)
        common = {"bootstrap.servers": cluster.bootstrap}
        groups = [
            [threads.submit(deploy, common | config | {"group.id": f"billing-{point}-{n}"}) for n in range(runs)]
            for point, config in enumerate(CONFIGS.values())
        ]
        return [[group.result() for group in point] for point in groups]


def main(parser: argparse.ArgumentParser) -> int:
    parser.epilog = "The variable TIDELOG names the node's program."
    parser.add_argument("--simulator", default=str(ROOT / "target/release/tidelog-sim"), help="the simulator's program")
    parser.add_argument("--runs", type=int, default=10, help="the seeds, and the real groups, for each protocol")
    args = parser.parse_args()
    simulated = run_lab(args.simulator, args.runs)
    real = run_real_nodes(args.runs)
    print(f"Median (range) of {args.runs} runs\n\n| Protocol | Measure | Lab | Real nodes |\n|---|---|---|---|")
    for name, *both in zip(CONFIGS, simulated, real, strict=True):
        for measure in MEASURES:
            print(f"| {name} | `{measure}` | {' | '.join(spread(results, measure) for results in both)} |")
    return 0
