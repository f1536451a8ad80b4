"""The results that `storage` and `defaults` save as JSON, and the cells of Markdown tables."""

import json
import os
import platform
import statistics
import time
from pathlib import Path
from typing import TextIO, TypedDict

from . import Figures

#: The names of the systems that tidelog builds are compared with.
KAFKA, DISK, SINK = "Kafka", "Raw disk", "Null sink"
#: These metrics are summed over the rounds. All others show their median.
COUNTS = ("snapshots", "elections", "retries")


class Sample(TypedDict):
    section: str
    case: str
    system: str
    figures: dict[str, float]


class Results(TypedDict):
    machine: str
    systems: list[str]
    samples: list[Sample]
    failures: list[str]


class Recorder:
    """Collects the results of a run. Each change prints a line, and rewrites the JSON file if there is one."""

    def __init__(self, systems: list[str], file: Path | None, output: TextIO) -> None:
        machine = f"{os.cpu_count()} cores, Linux {platform.release()}"
        self.results: Results = {"machine": machine, "systems": systems, "samples": [], "failures": []}
        self.file = file
        self.output = output
        self.started = time.monotonic()

    def report(self, progress: str) -> None:
        print(f"{time.monotonic() - self.started:4.0f} s  {progress}", file=self.output, flush=True)
        if self.file:
            self.file.write_text(json.dumps(self.results, indent=1) + "\n")

    def record(self, section: str, case: str, system: str, figures: Figures) -> None:
        self.results["samples"].append({"section": section, "case": case, "system": system, "figures": figures})
        self.report(f"{section}: {case}: {system}: " + " ".join(f"{key}={number(it)}" for key, it in figures.items()))

    def fail(self, message: str, logs: dict[str, str]) -> None:
        self.results["failures"].append(message)
        self.report("\n".join([message, *(f"Log of {system}:\n{log[-1500:]}" for system, log in logs.items())]))


#: The values of all rounds, by system.
Row = dict[str, list[float]]


def select(results: Results, section: str, metric: str) -> dict[str, Row]:
    rows: dict[str, Row] = {}
    for it in results["samples"]:
        if it["section"] == section and metric in it["figures"]:
            rows.setdefault(it["case"], {}).setdefault(it["system"], []).append(it["figures"][metric])
    return rows


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def spread(values: list[float]) -> str:
    """Formats the median, and the range of several values."""
    extremes = f" ({number(min(values))} to {number(max(values))})" if len(values) > 1 else ""
    return number(statistics.median(values)) + extremes


def cell(values: list[float] | None, metric: str, ranges: bool) -> str:
    if not values:
        return ""
    if metric in COUNTS:
        return f"{sum(values):.0f}"
    return spread(values) if ranges else number(statistics.median(values))


def ratio(values: list[float] | None, baseline: list[float] | None) -> str:
    if not values or not baseline or not statistics.median(baseline):
        return ""
    return number(statistics.median(values) / statistics.median(baseline))


def markdown(header: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(it.replace("|", r"\|") for it in row) + " |" for row in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])
