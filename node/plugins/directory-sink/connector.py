"""A sink that appends the records of each partition to a file."""

import json
import os
from collections.abc import Sequence
from pathlib import Path

from tidelog_connect import Config, Key, Sink, SinkRecord, run


class DirectorySink(Sink):
    """Writes each value as a line of TOPIC-PARTITION.txt: text and bytes as they are, and anything else as JSON."""

    name = "example.DirectorySink"
    keys = (Key("directory", "The directory to write to. It is created if it is missing.", required=True),)

    def open(self, config: Config) -> None:
        self.directory = Path(config["directory"])
        self.directory.mkdir(parents=True, exist_ok=True)
        self.unflushed: set[Path] = set()

    def put(self, records: Sequence[SinkRecord]) -> None:
        lines: dict[str, list[bytes]] = {}
        for record in records:
            line = to_bytes(record.value)
            if b"\n" in line:
                record.reject("the value contains a line break")
            else:
                lines.setdefault(f"{record.original_topic}-{record.partition}.txt", []).append(line + b"\n")
        for name, new_lines in lines.items():
            with (self.directory / name).open("ab") as file:
                file.write(b"".join(new_lines))
            self.unflushed.add(self.directory / name)

    def flush(self) -> None:
        # The directory is synced too, because a new file is not durable until its name is.
        for path in [*self.unflushed, self.directory]:
            descriptor = os.open(path, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)
        self.unflushed.clear()


def to_bytes(value: object) -> bytes:
    if isinstance(value, bytes):
        return value
    return (value if isinstance(value, str) else json.dumps(value)).encode()


if __name__ == "__main__":
    run(DirectorySink)
