"""The Python source of the benchmark `plugins`: sends each line of a file as a record with its own offset."""

from collections.abc import Iterator

from tidelog_connect import Config, Key, Offsets, Record, Source, run


class LineSource(Source):
    name = "bench.LineSource"
    keys = (Key("file", required=True), Key("topic", required=True))

    def open(self, config: Config, offsets: Offsets) -> None:
        self.path, self.topic = config["file"], config["topic"]
        self.source = {"filename": self.path}
        self.position = offsets.get(self.source).get("position", 0)

    def poll(self) -> Iterator[Record]:
        schema = {"type": "string", "optional": False}
        with open(self.path, "rb") as file:
            file.seek(self.position)
            for line in file:
                self.position += len(line)
                offset = {"position": self.position}
                yield Record(self.topic, line[:-1].decode(), source=self.source, offset=offset, value_schema=schema)


if __name__ == "__main__":
    run(LineSource)
