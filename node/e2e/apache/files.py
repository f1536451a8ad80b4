"""Two files, and the connectors that copy the lines of one to the other through a topic."""

from pathlib import Path

from harness import Settings


class Files:
    def __init__(self, directory: Path) -> None:
        self.source = directory / "test.txt"
        self.sink = directory / "test.sink.txt"
        self.source.touch()
        self.sink.touch()
        self.written: list[str] = []

    def connectors(self) -> dict[str, Settings]:
        return {
            "source": {"connector.class": "FileStreamSource", "tasks.max": 1, "file": self.source, "topic": "lines"},
            "sink": {"connector.class": "FileStreamSink", "tasks.max": 1, "file": self.sink, "topics": "lines"},
        }

    def write(self, count: int) -> None:
        lines = [f"line {number}" for number in range(len(self.written), len(self.written) + count)]
        with self.source.open("a") as file:
            file.writelines(f"{line}\n" for line in lines)
        self.written += lines

    def copied(self) -> set[str]:
        return set(self.sink.read_text().splitlines())

    def are_copied(self) -> bool:
        return set(self.written) <= self.copied()
