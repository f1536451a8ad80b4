"""Connectors on the Python SDK, for the tests of the plugin host. The setting `fault` breaks one rule."""

import json
import os
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from tidelog_connect import Config, ConfigError, Key, Object, Offsets, Position, Record, Sink, SinkRecord, Source, run


class Lines(Source):
    """Sends each line of a file. A line that starts with `{` holds the arguments of its record."""

    name = "test.Lines"
    keys = (Key("file", required=True), Key("topic", required=True), Key("pin", type="password"), Key("fault"))
    max_tasks = 2
    can_replay = True
    idle_interval = 0.05

    def validate(self, config: Config) -> Mapping[str, str]:
        fault = config.get("fault")
        if fault == "crash-in-validate":
            raise RuntimeError(f"cannot log in with {config['pin']}")
        if fault == "slow-validate":
            Path("validating", str(os.getpid())).touch()
            while not Path("proceed").exists():
                time.sleep(0.05)
        return {} if Path(config["file"]).exists() else {"file": "must exist"}

    def check_offset(self, config: Config, source: Object, offset: Object) -> Object:
        if "line" not in offset or config.get("fault") == "rejects-offsets":
            raise ConfigError("an offset needs a line")
        return {"line": int(offset["line"])}

    def open(self, config: Config, offsets: Offsets) -> None:
        self.config, self.source = config, {"task": config.task.index}
        self.next = offsets.get(self.source).get("line", 0)
        if self.next:
            self.next += {"skips": 1, "repeats": -1}.get(config.get("fault", ""), 0)
        print("opened at line", self.next)

    def poll(self) -> Iterator[Record]:
        task = self.config.task
        for line in Path(self.config["file"]).read_text().splitlines()[self.next :]:
            if line == "crash" and not Path("crashed").exists():
                Path("crashed").touch()
                os.kill(os.getpid(), 9)
            self.next += 1
            if (self.next - 1) % task.count == task.index:
                arguments = json.loads(line) if line.startswith("{") else {"value": line}
                offset = None if self.config.get("fault") == "no-offsets" else {"line": self.next}
                yield Record(self.config["topic"], source=self.source, offset=offset, **arguments)

    def close(self) -> None:
        if self.config.get("fault") == "never-closes":
            time.sleep(3600)


class Receipts(Lines):
    """Ends its own transactions, and logs where each record was written."""

    name = "test.Receipts"
    defines_transactions = True

    def produced(self, record: Record, position: Position | None) -> None:
        print(f"{record.value} is at {position and position.offset}, epoch above zero: {self.config.task.epoch > 0}")


class Forgetful(Lines):
    """Ignores its stored offsets."""

    name = "test.Forgetful"
    can_replay = False

    def open(self, config: Config, offsets: Offsets) -> None:
        super().open(config, Offsets())


class Hanging(Source):
    name = "test.Hanging"
    call_timeout = 0.5

    def poll(self) -> None:
        time.sleep(3600)


class JsonLines(Sink):
    """Writes each record as a line of JSON, and rejects those that contain "bad"."""

    name = "test.JsonLines"
    keys = (Key("file", required=True), Key("fault"))

    def open(self, config: Config) -> None:
        self.fault, self.path = config.get("fault"), Path(config["file"])
        self.buffered: list[SinkRecord] = []
        if self.fault == "truncates":
            self.path.write_text("")

    def put(self, records: Sequence[SinkRecord]) -> None:
        for record in records:
            if self.fault == "rejects" or "bad" in str(record.value):
                record.reject("it is bad")
            else:
                self.buffered.append(record)

    def flush(self) -> None:
        with self.path.open("a") as file:
            for record in () if self.fault == "forgets" else self.buffered:
                headers = {name: value and value.decode() for name, value in record.headers}
                fields = {"key": record.key, "value": record.value, "schema": record.value_schema, "headers": headers}
                file.write(json.dumps({"topic": record.topic, **fields}) + "\n")
        self.buffered.clear()

    def close(self) -> None:
        if self.fault == "never-closes":
            time.sleep(3600)


class Pairs(JsonLines):
    """Flushes whenever it has two records or more."""

    name = "test.Pairs"
    aliases = ("com.acme.PairsConnector",)
    own_flush = True

    def flush_due(self) -> list[Position]:
        due = [record.next_position() for record in self.buffered] if len(self.buffered) >= 2 else []
        if due:
            self.flush()
        return [at._replace(offset=at.offset + 1) for at in due] if self.fault == "reports-ahead" else due


if __name__ == "__main__":
    # An argument selects one class.
    classes = (Lines, Receipts, Forgetful, Hanging, JsonLines, Pairs)
    run(*([it for it in classes if it.__name__ in sys.argv] or classes))
