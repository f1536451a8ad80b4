"""A sink that appends the records that it gets to a file, and a source that sends the records of such a file."""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path

from tidelog_connect import (  # type: ignore[import-not-found]
    Config,
    Key,
    Offsets,
    Record,
    Sink,
    SinkRecord,
    Source,
    run,
)


class Recorder(Sink):  # type: ignore[misc]
    name = "test.Recorder"
    keys = (Key("file", required=True),)

    def open(self, config: Config) -> None:
        self.path = Path(config["file"])

    def put(self, records: Sequence[SinkRecord]) -> None:
        with self.path.open("a") as file:
            for it in records:
                line = {"topic": it.topic, "offset": it.offset, "schema": it.value_schema, "value": it.value}
                print(json.dumps(line), file=file)

    def flush(self) -> None:
        pass


class Player(Source):  # type: ignore[misc]
    name = "test.Player"
    keys = (Key("file", required=True),)

    def open(self, config: Config, offsets: Offsets) -> None:
        self.lines = Path(config["file"]).read_text().splitlines()

    def poll(self) -> Iterator[Record]:
        lines, self.lines = self.lines, []
        for line in map(json.loads, lines):
            yield Record(line["topic"], line["value"], offset={}, value_schema=line["schema"])


if __name__ == "__main__":
    run(Recorder, Player)
