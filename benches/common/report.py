"""The results that `storage` and `defaults` save as JSON, and the cells of Markdown tables."""

import statistics
from typing import TypedDict

DISK, SINK = "Raw disk", "Null sink"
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


def cell(values: list[float] | None, metric: str, ranges: bool) -> str:
    if not values:
        return ""
    if metric in COUNTS:
        return f"{sum(values):.0f}"
    spread = f" ({number(min(values))} to {number(max(values))})" if ranges and len(values) > 1 else ""
    return number(statistics.median(values)) + spread


def ratio(values: list[float] | None, baseline: list[float] | None) -> str:
    if not values or not baseline or not statistics.median(baseline):
        return ""
    return number(statistics.median(values) / statistics.median(baseline))


def markdown(header: list[str], rows: list[list[str]]) -> str:
    lines = ["| " + " | ".join(it.replace("|", r"\|") for it in row) + " |" for row in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])
