"""The command line of a benchmark: types of arguments, and the exit status."""

import argparse
import sys
from collections.abc import Callable

from protocol import BenchmarkError


def pair(text: str) -> tuple[str, str]:
    name, value = text.split("=", 1)
    return name, value


def within(low: float, high: float) -> Callable[[str], float]:
    def bounded(text: str) -> float:
        if not low <= (value := type(low)(text)) <= high:
            raise argparse.ArgumentTypeError(f"{text} is not between {low} and {high}")
        return value

    return bounded


def run_and_exit(main: Callable[[], int]) -> None:
    try:
        sys.exit(main())
    except (BenchmarkError, OSError) as failure:
        sys.exit(f"Cannot run the benchmark: {failure}")
    except KeyboardInterrupt:
        sys.exit("The benchmark was interrupted.")
