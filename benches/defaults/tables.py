"""Prints the results as Markdown tables: the medians of each section, and then each build's ratios."""

import itertools

from benches.common.report import KAFKA, SINK, Results, cell, markdown, ratio, select

TITLES = {"one": "One broker", "connections": "Single records", "replay": "Replay", "three": "Three brokers",
          "follow": "Mostly idle partitions", "latency": "From producer to consumer"}
METRICS = {
    "rate": "Acknowledged, MB/s",
    "records": "Records per second",
    "records_per_cpu": "Records per broker CPU second",
    "cpu": "Broker CPU, s/GB",
    "steps": "The part of it in steps of the state machine, s/GB",
    "jit": "JIT compiler besides the broker CPU, s/GB",
    "device": "Device bytes per byte and replica",
    "written": "The same, counting only the brokers' writes",
    "request_kib": "KiB per Produce request",
    "switches": "Context switches per request",
    "calls": "Read and write calls per request",
    "read": "Cold read, MB/s",
    "read_cpu": "Broker CPU of a cold read, s/GB",
    "read_bytes": "Bytes read from disk per byte consumed",
    "read_operations": "Read operations of the device per MB",
    "follow_cpu": "Broker CPU, ms per second",
    "alone_cpu": "The same without the consumer",
    "p50": "Median latency, ms",
    "p99": "p99 latency, ms",
}
#: The metrics that the last table compares.
COMPARED = ("rate", "records_per_cpu", "cpu", "read", "follow_cpu", "p99")


def section_table(results: Results, section: str) -> str:
    rows = [(metric, case, row) for metric in METRICS for case, row in select(results, section, metric).items()]
    systems = [it for it in results["systems"] if any(it in row for _, _, row in rows)]
    lines = [[METRICS[metric], case, *(cell(row.get(it), metric, ranges=True) for it in systems)]
             for metric, case, row in rows]
    return markdown([TITLES[section], "Load", *systems], lines) if lines else ""


def ratio_table(results: Results, baseline: str) -> str:
    builds = [it for it in results["systems"] if it not in (KAFKA, SINK)]
    lines = []
    for divisor, metric, section in itertools.product((KAFKA, SINK, baseline), COMPARED, TITLES):
        for case, row in select(results, section, metric).items():
            cells = ["" if it == divisor else ratio(row.get(it), row.get(divisor)) for it in builds]
            if any(cells) and (divisor != SINK or metric == "rate"):
                lines.append([f"{METRICS[metric]}, relative to {divisor}", f"{TITLES[section]}, {case}", *cells])
    return markdown(["Figure", "Load", *builds], lines) if lines else ""


def tables(results: Results, baseline: str) -> str:
    parts = [*(section_table(results, it) for it in TITLES), ratio_table(results, baseline), *results["failures"]]
    return "\n\n".join(filter(None, parts))
