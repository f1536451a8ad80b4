"""A source that sends each file of a directory as one record."""

import os
import zlib
from collections.abc import Iterator
from pathlib import Path

from tidelog_connect import Config, Key, Offsets, Record, Source, run


class DirectorySource(Source):
    """Sends each file with its name as the key and its text as the value, and again when it has changed.

    Names that start with a dot are ignored, so a writer can finish a file under such a name and then rename it.
    """

    name = "example.DirectorySource"
    keys = (
        Key("directory", "The directory to read.", required=True),
        Key("topic", "The topic to write to.", required=True),
    )
    max_tasks = None
    can_replay = True

    def open(self, config: Config, offsets: Offsets) -> None:
        self.directory = Path(config["directory"])
        self.topic = config["topic"]
        self.task = config.task
        # Each file is a source partition, and has an offset once its record is in Kafka.
        self.sent = {source.get("path"): offset.get("version") for source, offset in offsets}

    def poll(self) -> Iterator[Record]:
        for file in sorted(self.directory.iterdir()):
            if file.name.startswith(".") or not self.is_mine(file) or not file.is_file():
                continue
            path = os.fsencode(file).decode(errors="backslashreplace")
            status = file.stat()
            version = f"{status.st_size}-{status.st_mtime_ns}"
            # An offset without a version stands for the file as it is now.
            is_sent = path in self.sent and self.sent[path] in (version, None)
            self.sent[path] = version
            if not is_sent:
                # With "surrogateescape", bytes that are not UTF-8 reach Kafka unchanged.
                text = file.read_bytes().decode(errors="surrogateescape")
                yield Record(self.topic, text, key=file.name, source={"path": path}, offset={"version": version})

    def is_mine(self, file: Path) -> bool:
        """Divides the files among the tasks. Unlike `hash`, a checksum is the same in every process."""
        return zlib.crc32(os.fsencode(file.name)) % self.task.count == self.task.index


if __name__ == "__main__":
    run(DirectorySource)
