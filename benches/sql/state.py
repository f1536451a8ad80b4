"""Measures each stateful SQL operator with a state that just fits into its cache, and with ten times as much.

The variable TIDELOG names the executable, which is target/release/tidelog by default.
"""

import argparse
import contextlib
import json
import math
import random
import time
from typing import NamedTuple

from confluent_kafka import KafkaException, Producer
from harness import TIMEOUT, Broker, SqlServer
from harness.report import positive, print_table

from benches.common import BenchmarkError, Figures

from .load import Results

#: The cache of 48 MiB also holds the changes that the store lacks: up to 16 MiB, and those of the current step.
FITTING_MIB = 28
NOTE_BYTES = 2000
#: The approximate memory of an entry in the cache with its key, and of a row with a note.
ENTRY_BYTES = 220
ROW_BYTES = NOTE_BYTES + 150
#: Midnight, so that all records are in the same windows.
START = (int(time.time()) // 86_400 - 1) * 86_400_000
SUMS = "SELECT id, SUM(n) AS n, LEN(LATEST_BY_OFFSET(note)) AS len FROM l {} GROUP BY id"
JOIN = "SELECT l.id, l.n + r.n AS n, LEN(l.note) + LEN(r.note) AS len FROM l JOIN r {} ON l.{} = r.id"


class Operator(NamedTuple):
    select: str
    left: str = "STREAM"
    right: str | None = None
    #: The state of one key: its entries in the cache, and how many of them have a note.
    entries: int = 1
    notes: int = 1
    windows: int = 1
    #: For a foreign-key join, the number of right rows.
    referred: int = 0

    @property
    def result(self) -> str:
        return self.left if self.right else "TABLE"


OPERATORS = {
    "stream-aggregate": Operator(SUMS.format("")),
    "table-aggregate": Operator("SELECT id, SUM(n) AS n, COUNT(note) AS len FROM l GROUP BY id", "TABLE", entries=2),
    "table-filter": Operator("SELECT id, n FROM l WHERE n >= 0", "TABLE", notes=0),
    "tumbling": Operator(SUMS.format("WINDOW TUMBLING (SIZE 1 DAY)")),
    "hopping": Operator(SUMS.format("WINDOW HOPPING (SIZE 2 DAYS, ADVANCE BY 1 DAY)"), entries=2, notes=2, windows=2),
    "sessions": Operator(SUMS.format("WINDOW SESSION (1 DAY)"), entries=2),
    "stream-table": Operator(JOIN.format("", "id"), right="TABLE"),
    "stream-stream": Operator(
        JOIN.format("WITHIN {span} MILLISECONDS GRACE PERIOD 0 SECONDS", "id"), right="STREAM", entries=4, notes=2),
    "table-table": Operator(JOIN.format("", "id"), "TABLE", "TABLE", entries=2, notes=2),
    "foreign-key": Operator(JOIN.format("", "ref"), "TABLE", "TABLE", entries=2, referred=10),
    "fan-out": Operator(JOIN.format("", "ref"), "TABLE", "TABLE", entries=2, referred=1),
}


class Load:
    """Writes the topics `l` and `r`. The column `n` numbers the left rows."""

    def __init__(self, broker: Broker, operator: Operator) -> None:
        self.operator = operator
        self.draw = random.Random(1)
        #: The key of each left row.
        self.keys: list[int] = []
        own = {"transactional.id": "load", "transaction.timeout.ms": 900_000, "linger.ms": 20}
        self.producer = Producer({**broker.client_settings(), **own})
        self.producer.init_transactions(TIMEOUT)
        self.producer.begin_transaction()

    def send(self, topic: str, key: int, n: int) -> None:
        note = self.draw.randbytes(NOTE_BYTES // 2).hex() if self.operator.notes else ""
        value = f'{{"n":{n},"ref":"{self.draw.randrange(self.operator.referred or 1):09}","note":"{note}"}}'
        timestamp = START + 2 * len(self.keys) + (topic == "l")
        self.producer.produce(topic, key=f"{key:09}", value=value, timestamp=timestamp)

    def add(self, key: int | None = None) -> None:
        """Writes a left row with this key or a new one, after the right row that a join needs."""
        n = len(self.keys)
        is_needed = n < self.operator.referred if self.operator.referred else key is None
        if self.operator.right == "STREAM" or (self.operator.right and is_needed):
            self.send("r", n, 0)
        self.send("l", n if key is None else key, n)
        self.keys.append(n if key is None else key)
        if n % 10_000 == 0:
            self.producer.flush(TIMEOUT)

    def process(self, server: SqlServer, results: Results) -> float:
        """Gives the query all new records at once, and returns the CPU time until their last result."""
        self.add()
        assert self.producer.flush(TIMEOUT) == 0
        before = server.cpu_seconds()
        self.producer.commit_transaction(TIMEOUT)
        self.producer.begin_transaction()
        results.wait_for(f"{self.keys[-1]:09}", server)
        return server.cpu_seconds() - before

    def verify(self, results: Results, right_n: int) -> None:
        """Compares the number of the results, and their sum of `n`, which includes that of a changed right row."""
        latest = {key: n for n, key in enumerate(self.keys)}
        numbers = latest.values() if self.operator.left == "TABLE" else range(len(self.keys))
        count = len(self.keys) if self.operator.result == "STREAM" else len(latest) * self.operator.windows
        expected = (count, sum(numbers) * self.operator.windows + count * right_n)
        records = ((message.key(), message.value()) for message in results.read(0))
        rows = records if self.operator.result == "STREAM" else dict(records).items()
        found = [json.loads(value)["N"] for _, value in rows if value is not None]
        assert (len(found), sum(found)) == expected, f"rows and sum are {len(found), sum(found)}, and not {expected}"


def measure(operator: Operator, state_mib: float, records: int) -> float:
    """Returns the records per CPU second, or for a change of the only right row, the results."""
    keys = math.ceil(state_mib * (1 << 20) / (operator.entries * ENTRY_BYTES + operator.notes * ROW_BYTES))
    with Broker() as broker, SqlServer(broker.address) as server, contextlib.closing(Results(broker)) as results:
        for topic in ("l", "r", "out"):
            broker.create_topic(topic)
        for topic, kind in (("l", operator.left), ("r", operator.right or "STREAM")):
            columns = f"id STRING {'PRIMARY KEY' if kind == 'TABLE' else 'KEY'}, n BIGINT, ref STRING, note STRING"
            server.execute(f"CREATE {kind} {topic} ({columns}) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON');")
        select = operator.select.format(span=2 * keys)
        server.execute(f"CREATE {operator.result} results WITH (KAFKA_TOPIC='out') AS {select};")
        load = Load(broker, operator)
        for _ in range(keys):
            load.add()
        load.process(server, results)
        changes, seconds = 0, 0.0
        if operator.referred == 1:
            while changes * keys < records:
                changes += 1
                load.send("r", 0, changes)
                seconds += load.process(server, results)
            records = changes * keys
        else:
            for _ in range(records):
                # In a join of streams, the window moves on, and has the newest keys.
                load.add(load.draw.randrange(keys) + (len(load.keys) + 1 - keys if operator.right == "STREAM" else 0))
            seconds = load.process(server, results)
            records *= 2 if operator.right == "STREAM" else 1
        load.verify(results, changes)
    # The kernel counts in hundredths of a second.
    return records / max(seconds, 0.01)


def main(parser: argparse.ArgumentParser) -> int:
    add = parser.add_argument
    add("--only", choices=OPERATORS, nargs="+", default=list(OPERATORS), metavar="NAME", help="measure these operators")
    add("--state-mib", type=positive(float), default=FITTING_MIB, help="the size of the smaller state")
    add("--records", type=positive(int), default=40_000, help="measure with this many records")
    add("--smoke", action="store_true", help="only check the benchmark, with tiny sizes and any build; print no table")
    if parser.parse_args().smoke:
        parser.set_defaults(state_mib=0.05, records=100)
    options = parser.parse_args()
    Broker.is_measured = not options.smoke
    small, large = (f"{factor * options.state_mib:g} MiB" for factor in (1, 10))
    figures: dict[str, Figures] = {small: {}, large: {}}
    for name in options.only:
        for label, factor in ((small, 1), (large, 10)):
            try:
                figures[label][name] = measure(OPERATORS[name], factor * options.state_mib, options.records)
            except (AssertionError, KafkaException) as error:
                raise BenchmarkError(f"`{name}` failed with {label} of state: {error}") from error
    if not options.smoke:
        print_table("Records per CPU second", figures, (large, small))
    return 0
