"""Repeats the measurements of several candidates in alternating order."""

import statistics
from collections.abc import Callable, Mapping

from . import Figures


def medians(candidates: Mapping[str, Callable[[], Figures]], rounds: int) -> dict[str, Figures]:
    samples: dict[str, list[Figures]] = {name: [] for name in candidates}
    for nth in range(rounds):
        for name in list(candidates)[::-1 if nth % 2 else 1]:
            samples[name].append(candidates[name]())
    return {name: {row: statistics.median(it[row] for it in all_figures) for row in all_figures[0]}
            for name, all_figures in samples.items()}
