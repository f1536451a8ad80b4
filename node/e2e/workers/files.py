"""File connectors, and the means to count the lines that pass through them."""

import collections
import contextlib
import pathlib
import threading
from collections.abc import Iterable, Iterator, Sequence

from harness import Settings
from harness.observer import COMMITTED, expect_same_records, wait_for


class Source:
    """A file of distinct lines, and the source connector that reads it."""

    def __init__(self, directory: pathlib.Path, name: str, topic: str, settings: Settings | None = None) -> None:
        self.name, self.topic, self.path, self.count = name, topic, directory / f"{name}.in", 0
        self.path.touch()
        self.config: dict[str, object] = {"connector.class": "FileStreamSource", "file": str(self.path), "topic": topic}
        self.config.update(settings or {})

    def append(self, count: int) -> None:
        with open(self.path, "a") as file:
            file.write("".join(f"{self.name} {number}\n" for number in range(self.count, self.count + count)))
        self.count += count


def lines_of(sources: Iterable[Source]) -> list[str]:
    return [f"{source.name} {number}" for source in sources for number in range(source.count)]


class Sink:
    """A sink connector that writes the committed records of one topic to a file."""

    def __init__(self, directory: pathlib.Path, name: str, topic: str, settings: Settings | None = None) -> None:
        self.name, self.topic, self.path = name, topic, directory / f"{name}.out"
        self.path.touch()
        self.config: dict[str, object] = {"connector.class": "FileStreamSink", "file": str(self.path), "topics": topic}
        self.config.update({"consumer.override.isolation.level": COMMITTED, **(settings or {})})
        self.position = 0
        self.lines: collections.Counter[str] = collections.Counter()

    def read(self) -> None:
        """Adds the file's new complete lines to `lines`."""
        with open(self.path, "rb") as file:
            file.seek(self.position)
            text = file.read()
        text = text[: text.rfind(b"\n") + 1]
        self.position += len(text)
        self.lines.update(text.decode().splitlines())

    def await_lines(self, sources: Iterable[Source]) -> None:
        """Waits for every line that the sources of this sink's topic have now."""
        missing = lines_of(source for source in sources if source.topic == self.topic)

        def has_all() -> bool:
            nonlocal missing
            self.read()
            missing = [line for line in missing if line not in self.lines]
            return not missing

        try:
            wait_for(f"the lines of {self.path.name}", has_all)
        except AssertionError as error:
            raise AssertionError(f"{error}; {len(missing)} are missing, such as {missing[:5]}") from None


def expect_lines(where: str, sources: Iterable[Source], actual: Iterable[str], exactly_once: bool) -> int:
    """Asserts that `actual` has all lines of the sources and no others. Returns the number of duplicates."""
    expected, found = lines_of(sources), list(actual)
    expect_same_records(where, expected, found if exactly_once else list(set(found)))
    return len(found) - len(expected)


@contextlib.contextmanager
def appending(sources: Sequence[Source], lines_per_second: int) -> Iterator[None]:
    """Appends to every source at this rate until the block ends."""
    ended = threading.Event()

    def run() -> None:
        while not ended.wait(0.1):
            for source in sources:
                source.append(max(1, lines_per_second // 10))

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
