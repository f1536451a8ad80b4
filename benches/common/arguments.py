"""The options and the types of arguments that several benchmarks share."""

import argparse
from collections.abc import Callable


def pair(text: str) -> tuple[str, str]:
    name, value = text.split("=", 1)
    return name, value


def within(low: float, high: float) -> Callable[[str], float]:
    def bounded(text: str) -> float:
        if not low <= (value := type(low)(text)) <= high:
            raise argparse.ArgumentTypeError(f"{text} is not between {low} and {high}")
        return value

    return bounded
