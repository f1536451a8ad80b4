"""Draws the first table of docs/test/benchmarks.md as a chart, with one bar for each ratio on a logarithmic axis.

The table's figures must be in results.tsv, all from one machine and from the versions that its header names.
"""

import argparse
import csv
import html
import itertools
import math
import re
import sys
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).resolve().parent.parent / "docs"
RESULTS = Path(__file__).resolve().with_name("results.tsv")
COLUMNS = re.compile(r"Measurement\|tidelog (?P<version>[^|]+)\|(?P<peer>[^|]+)\|Ratio")
LINK = re.compile(r"\[([^]]*)\]\([^)]*\)")
#: How far a ratio may be from that of its row's figures, which are rounded.
TOLERANCE = 0.05

#: Blue and orange also differ for readers with a color vision deficiency.
BETTER, WORSE = "#0072b2", "#d55e00"
TEXT, MUTED, GRID, BACKGROUND = "#1f2328", "#57606a", "#d0d7de", "#f6f8fa"
MARGIN, HEADER, LINE, BAR, AXIS_WIDTH, VALUE_WIDTH = 20, 62, 20, 13, 340, 40
#: A generous average, because the viewer chooses the font.
CHARACTER_WIDTH = 6.2


class ChartError(Exception):
    """The table cannot be drawn."""


class Row(NamedTuple):
    measurement: str
    ours: float
    theirs: float
    ratio: float


class Table(NamedTuple):
    version: str
    peer: str
    rows: list[Row]


def cells(line: str) -> list[str]:
    """Returns the text of each cell, without links and code marks."""
    parts = re.split(r"(?<!\\)\|", line.strip().strip("|"))
    return [LINK.sub(r"\1", it).replace("`", "").replace(r"\|", "|").strip() for it in parts]


def parse_row(line: str) -> Row:
    try:
        measurement, ours, theirs, ratio = cells(line)
        figures = [float(it.replace(",", "")) for it in (ours, theirs, ratio)]
    except ValueError:
        raise ChartError(f"expected a name and three numbers in this row: {line}") from None
    if not all(0 < it < math.inf for it in figures):
        raise ChartError(f"the numbers must be above 0 in this row: {line}")
    quotient = figures[0] / figures[1]
    if not any(math.isclose(figures[2], it, rel_tol=TOLERANCE) for it in (quotient, 1 / quotient)):
        raise ChartError(f"the ratio must be {quotient:.3g}, or {1 / quotient:.3g} if less is better: {line}")
    return Row(measurement, *figures)


def first_table(page: str) -> Table:
    rest = itertools.dropwhile(lambda line: not line.startswith("|"), page.splitlines())
    lines = list(itertools.takewhile(lambda line: line.startswith("|"), rest))
    header = COLUMNS.fullmatch("|".join(cells(lines[0]))) if len(lines) >= 3 else None
    if not header:
        raise ChartError("the first table needs a row, and the columns Measurement, tidelog VERSION, a peer and Ratio")
    return Table(header["version"], header["peer"], [parse_row(line) for line in lines[2:]])


def check_against_results(table: Table) -> None:
    with RESULTS.open(encoding="utf-8", newline="") as file:
        results = [
            it for it in csv.DictReader(file, delimiter="\t", restval="")
            if it["tidelog"] and it["version"] == table.version and it["compared with"] == table.peer
        ]
    machines = {it["machine"] for it in results}
    for row in table.rows:
        figures = (row.ours, row.theirs)
        machines &= {it["machine"] for it in results if (float(it["tidelog"]), float(it["comparison"])) == figures}
        if not machines:
            raise ChartError(
                f"{RESULTS.name} lacks these figures for tidelog {table.version} and {table.peer}, "
                f"or has them from another machine than the rows above: {row.measurement}"
            )


def text(x: float, y: float, content: str, anchor: str = "start", color: str = TEXT) -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" text-anchor="{anchor}" fill="{color}">{html.escape(content)}</text>'


def chart(table: Table) -> str:
    """The chart has its own background, because an image cannot know the color of the page around it."""
    rows = table.rows
    title = f"tidelog {table.version} relative to {table.peer}, on a logarithmic axis"
    # The axis ends at powers of two, and has room for the legend on each side of 1.
    low = min(-2, math.floor(math.log2(min(it.ratio for it in rows))))
    high = max(2, math.ceil(math.log2(max(it.ratio for it in rows))))
    axis_start = MARGIN + CHARACTER_WIDTH * max(len(it.measurement) for it in rows) + VALUE_WIDTH
    width = round(axis_start + AXIS_WIDTH + VALUE_WIDTH + MARGIN)
    bottom = HEADER + LINE * len(rows)
    height = bottom + MARGIN

    def position(ratio: float) -> float:
        return axis_start + AXIS_WIDTH * (math.log2(ratio) - low) / (high - low)

    parity = position(1)
    parts = [
        (f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
         'role="img" font-family="Helvetica, Arial, sans-serif" font-size="12">'),
        f"<title>{html.escape(title)}</title>",
        f'<rect width="{width}" height="{height}" rx="8" fill="{BACKGROUND}"/>',
        text(MARGIN, 30, title, color=MUTED),
        text(parity - 8, 30, "tidelog is worse", "end", WORSE),
        text(parity + 8, 30, "tidelog is better", color=BETTER),
    ]
    for power in range(low, high + 1):
        x = position(2**power)
        parts.append(f'<path d="M{x:.1f} {HEADER - 4}V{bottom}" stroke="{GRID if power else MUTED}"/>')
        parts.append(text(x, HEADER - 10, f"1/{2**-power}" if power < 0 else str(2**power), "middle", MUTED))
    for index, row in enumerate(rows):
        y = HEADER + LINE * index + 14
        end = position(row.ratio)
        is_worse = row.ratio < 1
        parts += [
            text(MARGIN, y, row.measurement),
            (f'<rect x="{min(parity, end):.1f}" y="{y - 11}" width="{abs(end - parity):.1f}" height="{BAR}" '
             f'fill="{WORSE if is_worse else BETTER}"/>'),
            text(end - 5, y, f"{row.ratio:g}", "end") if is_worse else text(end + 5, y, f"{row.ratio:g}"),
        ]
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if the chart is out of date")
    options = parser.parse_args()
    image = DOCS / "images/benchmarks.svg"
    try:
        table = first_table((DOCS / "test/benchmarks.md").read_text(encoding="utf-8"))
        check_against_results(table)
        drawn = chart(table)
        if not options.check:
            image.write_text(drawn, encoding="utf-8")
        elif image.read_text(encoding="utf-8") != drawn:
            sys.exit(f"{image} is out of date. Run `python3 benches/chart.py`.")
    except (ChartError, OSError, ValueError) as error:
        sys.exit(f"Cannot draw the chart: {error}")


if __name__ == "__main__":
    main()
