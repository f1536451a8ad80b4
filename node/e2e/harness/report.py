"""Parses the sizes of a benchmark, and prints its results."""

import argparse
import math
from collections.abc import Callable, Mapping


def positive(kind: Callable[[str], float]) -> Callable[[str], float]:
    """Returns an argument type for numbers of this kind that are above zero."""
    def number(text: str) -> float:
        if not 0 < (value := kind(text)) < math.inf:
            raise argparse.ArgumentTypeError("must be above 0")
        return value

    return number


def print_table(title: str, columns: Mapping[str, Mapping[str, float]], ratio: tuple[str, str] | None = None) -> None:
    """Prints a Markdown table. Each column maps rows to values. `ratio` names two columns to divide in a last one."""
    def cell(value: float | None) -> str:
        return "" if value is None else f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"

    columns = dict(columns)
    if ratio:
        first, second = (columns[name] for name in ratio)
        columns[" / ".join(ratio)] = {row: value / second[row] for row, value in first.items() if second.get(row)}
    print(f"\n| {title} | {' | '.join(columns)} |\n|---{'|---' * len(columns)}|")
    for row in dict.fromkeys(row for column in columns.values() for row in column):
        print(f"| {row} | {' | '.join(cell(column.get(row)) for column in columns.values())} |", flush=True)
