"""What the brokers of a cluster spend on a load: CPU time, bytes written, context switches and system calls."""

import dataclasses
import re
import time
from typing import Self

from harness import http_request

from . import Figures, disk
from .cluster import JIT_THREADS, Cluster

#: The lines of a thread's status with its voluntary and its other context switches.
SWITCHES = re.compile(r"ctxt_switches:\s*(\d+)")
PRODUCE_REQUESTS = 'tidelog_requests_total{api="Produce"}'
STEP_CPU = "tidelog_step_cpu_seconds_sum"
#: The share of a core below which brokers count as idle, and the longest wait for that in seconds.
IDLE_CPU, IDLE_TIMEOUT = 0.2, 10


@dataclasses.dataclass(frozen=True)
class Usage:
    """Counters since the start of the brokers, summed over all of them."""

    cpu: float
    jit_cpu: float
    step_cpu: float
    device_bytes: int
    written_bytes: int
    switches: int
    #: Calls of read(2), write(2) and their variants. /proc counts no others, not even recv(2) and send(2).
    calls: int
    #: Produce requests. Only tidelog reports them.
    requests: int

    @classmethod
    def of(cls, cluster: Cluster) -> Self:
        return cls(
            cpu=cluster.cpu_seconds(),
            jit_cpu=cluster.thread_cpu_seconds(JIT_THREADS),
            step_cpu=metric(cluster, STEP_CPU),
            device_bytes=disk.device_bytes(cluster.directory),
            written_bytes=cluster.counter("io", "write_bytes"),
            switches=sum(int(it) for status in cluster.thread_files("status") for it in SWITCHES.findall(status)),
            calls=cluster.counter("io", "sysc[rw]"),
            requests=produce_requests(cluster),
        )

    def figures_until_now(self, cluster: Cluster, size: int) -> Figures:
        """Waits for the brokers' deferred writes, and returns the cost of the `size` bytes that they got since."""
        kind = cluster.system.kind
        if kind != "sink":
            cluster.finish_writes()
        now = self.of(cluster)
        cpu = now.cpu - self.cpu
        figures = {"cpu": cpu / size * 1e9}
        if kind != "sink":
            figures["device"] = (now.device_bytes - self.device_bytes) / size / len(cluster.ports)
            figures["written"] = (now.written_bytes - self.written_bytes) / size / len(cluster.ports)
        if kind == "kafka":
            figures["jit"] = (now.jit_cpu - self.jit_cpu) / size * 1e9
        if step_cpu := now.step_cpu - self.step_cpu:
            figures["steps"] = step_cpu / size * 1e9
        if requests := now.requests - self.requests:
            figures["request_kib"] = size / 1024 / requests
            figures["switches"] = (now.switches - self.switches) / requests
            figures["calls"] = (now.calls - self.calls) / requests
        return figures


def metric(cluster: Cluster, series: str) -> float:
    """Returns the sum of a series over the brokers, or 0 if they do not have it."""
    if cluster.system.kind != "tidelog":
        return 0
    pages = (http_request("GET", f"http://{it.admin_address}/metrics")[1] for it in cluster.brokers)
    return sum(float(value) for page in pages for value in re.findall(rf"(?m)^{re.escape(series)} (\S+)$", page))


def produce_requests(cluster: Cluster) -> int:
    return round(metric(cluster, PRODUCE_REQUESTS))


def wait_until_idle(clusters: list[Cluster]) -> None:
    """Keeps the work that follows one system's load, such as JIT compilation, out of the next measurement."""
    disk.sync(clusters[0].directory)
    deadline = time.monotonic() + IDLE_TIMEOUT
    pause = 0.25
    while time.monotonic() < deadline:
        before = sum(it.process_cpu_seconds() for it in clusters)
        time.sleep(pause)
        if sum(it.process_cpu_seconds() for it in clusters) - before < IDLE_CPU * pause:
            return
