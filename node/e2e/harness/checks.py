"""Reports the results of the scripts in .ci/clients, in the lines that `.ci/smoke` counts. New tests use pytest."""

import contextlib
import traceback
from collections.abc import Iterator


class Checks:
    def __init__(self) -> None:
        self.failed = 0

    @contextlib.contextmanager
    def check(self, name: str) -> Iterator[list[str]]:
        """Prints whether the block passed, with the notes that it appended to the list. The script continues."""
        notes: list[str] = []
        try:
            yield notes
        except Exception:  # noqa: BLE001
            self.failed += 1
            print(f"FAILED: {name}", flush=True)
            traceback.print_exc()
        else:
            print(f"ok: {name} ({'; '.join(notes)})" if notes else f"ok: {name}", flush=True)


def expect_equal(expected: object, actual: object) -> None:
    assert expected == actual, f"\nexpected: {str(expected)[:500]}\n  actual: {str(actual)[:500]}"
