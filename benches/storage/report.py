"""Prints the JSON results of the storage benchmark as Markdown tables."""

import argparse
import json
from pathlib import Path

from benches.common.report import COUNTS, DISK, SINK, Results, cell, markdown, ratio, select

TITLES = {"one": "One broker", "three": "Three brokers on one disk", "replay": "Replay of 100 partitions",
          "lag": "A consumer that lags", "latency": "Latency, idle cost and restart",
          "scale": "A growing partition", "custom": "Custom load"}
METRICS = {
    "write": "Written to disk, MB/s",
    "acknowledged": "Acknowledged, MB/s",
    "follow": "Read during the writes, MB/s",
    "device": "Device bytes per byte produced",
    "space": "Peak disk space per byte of retention",
    "cpu": "Broker CPU, s/GB",
    "machine_cpu": "CPU of the whole machine, s/GB",
    "snapshots": "Snapshot transfers",
    "elections": "Leader elections",
    "retries": "Producer retries",
    "read": "Cold read, MB/s",
    "read_cpu": "Broker CPU of a cold read, s/GB",
    "read_bytes": "Bytes read from disk per byte consumed",
    "read_operations": "Read operations of the device per MB",
    "file_reads": "Bytes read from files per byte consumed",
    "p50": "Median latency, ms",
    "p99": "p99 latency, ms",
    "idle": "Idle CPU, % of a core",
    "memory": "Resident memory, MiB",
    "memory_read": "Resident memory after the reads, MiB",
    "restart": "Restart after SIGKILL, s",
    "seek_offset": "Cold seek by offset, ms",
    "seek_time": "Cold seek by time, ms",
}


def comparison(results: Results, section: str, metric: str, ranges: bool) -> str:
    """Returns a table with a column for each system, and the ratios of the first system to the others."""
    if not (rows := select(results, section, metric)):
        return ""
    systems = [it for it in [*results["systems"], DISK, SINK] if any(it in row for row in rows.values())]
    first, others = systems[0], [] if metric in COUNTS else systems[1:]
    return markdown([METRICS[metric], *systems, *(f"{first} / {it}" for it in others)], [
        [case, *(cell(row.get(it), metric, ranges) for it in systems),
         *(ratio(row.get(first), row.get(it)) for it in others)] for case, row in rows.items()])


def growth(results: Results, metrics: list[str], ranges: bool) -> str:
    """Returns a table that compares the two sizes of the section `scale`."""
    cases, lines = list(select(results, "scale", "write")), []
    for metric in metrics:
        rows = select(results, "scale", metric)
        for system in [*results["systems"], DISK]:
            if any(values := [rows.get(case, {}).get(system) for case in cases]):
                lines.append([METRICS[metric], system, *(cell(it, metric, ranges) for it in values),
                              ratio(values[1], values[0]) if len(values) > 1 else ""])
    return markdown(["Measurement", "System", *cases, "Ratio"], lines) if lines else ""


def tables(results: Results, metrics: list[str] | None = None, ranges: bool = True) -> str:
    metrics, parts = metrics or list(METRICS), list(results["failures"])
    for section, title in TITLES.items():
        if raw := [it for row in select(results, section, "write").values() for it in row.get(DISK, [])]:
            parts += [f"### {title}", f"The raw disk wrote {cell(raw, 'write', ranges=True)} MB/s in this section."]
        if section == "scale":
            parts.append(growth(results, metrics, ranges))
        else:
            parts += [comparison(results, section, metric, ranges) for metric in metrics]
    return "\n\n".join(filter(None, parts))


def main(parser: argparse.ArgumentParser) -> int:
    parser.add_argument("json", type=Path, nargs="+", help="read these results; a later file replaces whole sections")
    parser.add_argument("--metrics", nargs="+", choices=METRICS, help="print only these tables")
    parser.add_argument("--ranges", action="store_true", help="print the range beside each median")
    options = parser.parse_args()
    try:
        results, *later = (json.loads(it.read_text()) for it in options.json)
        for run in later:
            replaced = {it["section"] for it in run["samples"]}
            results["samples"] = [it for it in results["samples"] if it["section"] not in replaced] + run["samples"]
            results["systems"] = list(dict.fromkeys(results["systems"] + run["systems"]))
            results["failures"] += run["failures"]
        print(tables(results, options.metrics, options.ranges))
    except (OSError, ValueError, KeyError, TypeError) as error:
        raise SystemExit(f"Cannot report the results: {type(error).__name__}: {error}") from error
    return 0
