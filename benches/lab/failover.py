"""Runs failover.toml in the lab and on three real nodes, and prints both results. See docs/internals/simulator.md."""

import argparse
import csv
import json
import os
import signal
import statistics
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO

from harness import ROOT, TIMEOUT, Broker, Cluster, run, scratch_directory, wait_until
from harness.process import clean_environment

EXPERIMENT = Path(__file__).with_name("failover.toml")
#: The settings of the experiment, in seconds and records per second.
DURATION, FAULT_AT, FAULT_FOR, RATE = 8, 2, 4, 100
SIGNALS = {"kill": signal.SIGKILL, "stop": signal.SIGTERM, "pause": signal.SIGSTOP}
MEASURES = ["unavailable_ms", "latency_p50_ms", "latency_p99_ms"]

Results = dict[str, float]


def measure_disk_sync() -> str:
    """Returns the 10th to the 90th percentile of the time to overwrite and sync a block, as a range of a lab file."""
    times = []
    with open(scratch_directory() / "sync", "wb", buffering=0) as file:
        for _ in range(200):
            started = time.monotonic()
            os.pwrite(file.fileno(), bytes(4096), 0)
            os.fdatasync(file.fileno())
            times.append(time.monotonic() - started)
    deciles = statistics.quantiles(times, n=10)
    return f"{deciles[0] * 1e6:.0f}us..{deciles[-1] * 1e6:.0f}us"


def run_lab(simulator: str, runs: int, disk_sync: str) -> dict[str, list[Results]]:
    directory = scratch_directory()
    run(simulator, "lab", EXPERIMENT, "--seeds", runs, "--set", f"cluster.disk_sync={disk_sync}", "-o", directory)
    results: dict[str, list[Results]] = {kind: [] for kind in SIGNALS}
    with open(directory / "runs.csv", newline="") as file:
        for row in csv.DictReader(file):
            results[row["fault.1.kind"]].append({measure: float(row[measure]) for measure in MEASURES})
    return results


def find_leader(cluster: Cluster) -> Broker | None:
    """Returns the leader of the partition once all its replicas are in sync."""
    partition = json.loads(cluster.brokers[0].cli("topic", "describe", "orders", "--json"))["partitions"][0]
    return cluster.nodes.get(partition["leader"]) if len(partition["in_sync"]) == len(cluster.nodes) else None


def inject_fault(node: Broker, kind: str, at: float) -> None:
    time.sleep(max(0.0, at - time.monotonic()))
    node.send_signal(SIGNALS[kind])
    if kind != "pause":
        node.wait()
    time.sleep(FAULT_FOR)
    if kind == "pause":
        node.send_signal(signal.SIGCONT)
    else:
        node.start()


def send(records: IO[str], due_times: list[float]) -> None:
    with records:
        for due in due_times:
            time.sleep(max(0.0, due - time.monotonic()))
            print("." * 100, file=records, flush=True)


def summarize(due_times: list[float], ack_times: list[float]) -> Results:
    """Computes the lab's measures for one partition, whose records are acknowledged in order."""
    latencies = sorted(ack - due for due, ack in zip(due_times, ack_times, strict=True))
    previous_acks = [0.0, *ack_times[:-1]]
    waits = [ack - max(due, before) for due, before, ack in zip(due_times, previous_acks, ack_times, strict=True)]
    p50, p99 = (latencies[-(-len(latencies) * percent // 100) - 1] for percent in (50, 99))
    return {measure: 1000 * seconds for measure, seconds in zip(MEASURES, [max(waits), p50, p99], strict=True)}


def run_real_nodes(kind: str) -> Results:
    with Cluster(3) as cluster, ThreadPoolExecutor() as threads:
        first = cluster.brokers[0]
        first.cli("topic", "create", "orders", "--replication-factor", 3)
        leader = wait_until(lambda: find_leader(cluster), "a leader with all replicas in sync")
        command = [first.program, "produce", "orders", "--verbose", "--timeout=4", "-b", cluster.bootstrap]
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=clean_environment()
        ) as producer:
            assert producer.stdin and producer.stdout
            watchdog = threading.Timer(TIMEOUT, producer.kill)
            watchdog.start()
            try:
                # The first record starts the client.
                print("first", file=producer.stdin, flush=True)
                producer.stdout.readline()
                start = time.monotonic()
                due_times = [start + index / RATE for index in range(DURATION * RATE)]
                fault = threads.submit(inject_fault, leader, kind, start + FAULT_AT)
                threads.submit(send, producer.stdin, due_times)
                ack_times = [time.monotonic() for _ in producer.stdout]
                fault.result()
            finally:
                watchdog.cancel()
        assert producer.returncode == 0, "a record was not acknowledged within the delivery timeout"
        return summarize(due_times, ack_times)


def spread(results: list[Results], measure: str) -> str:
    values = [result[measure] for result in results]
    return f"{statistics.median_low(values):.1f} ({min(values):.1f} to {max(values):.1f})"


def main(parser: argparse.ArgumentParser) -> int:
    parser.epilog = "The variable TIDELOG names the node's program."
    parser.add_argument("--simulator", default=str(ROOT / "target/release/tidelog-sim"), help="the simulator's program")
    parser.add_argument("--runs", type=int, default=10, help="the seeds, and the real clusters, for each fault")
    args = parser.parse_args()
    disk_sync = measure_disk_sync()
    simulated = run_lab(args.simulator, args.runs, disk_sync)
    print(f"Median (range) of {args.runs} runs, with disk_sync = {disk_sync}\n")
    print("| Fault | Measure | Lab | Real nodes |\n|---|---|---|---|")
    for kind in SIGNALS:
        real = [run_real_nodes(kind) for _ in range(args.runs)]
        for measure in MEASURES:
            figures = " | ".join(spread(results, measure) for results in (simulated[kind], real))
            print(f"| `{kind}` | `{measure}` | {figures} |", flush=True)
    return 0
