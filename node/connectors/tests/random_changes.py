"""Draws changes to the rows and columns of a PostgreSQL database."""

import contextlib
import itertools
import random
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import psycopg

LARGE = "(SELECT string_agg(md5((n + {})::text), '') FROM generate_series(1, 300) n)"
#: Returns an expression for a value of each type.
VALUES: dict[str, Callable[[random.Random], str]] = {
    "int": lambda draw: str(draw.randint(-3, 30)),
    "bigint": lambda draw: str(draw.choice([draw.randint(-9, 9), draw.getrandbits(56)])),
    "boolean": lambda draw: draw.choice(["true", "false"]),
    "numeric(8,2)": lambda draw: f"{draw.randint(-999, 99999)} / 100.0",
    "numeric(14,4)": lambda draw: f"{draw.getrandbits(40)} / 10000.0",
    "numeric": lambda draw: f"{draw.getrandbits(50)}.{draw.randint(0, 99999)}",
    "float8": lambda draw: repr(draw.uniform(-1e9, 1e9)),
    "varchar(9)": lambda draw: draw.choice(["'Norway'", "'France'", "'日本'", "''", "'it''s'"]),
    "text": lambda draw: draw.choice([LARGE.format(draw.getrandbits(20)), f"'note {draw.getrandbits(9)}'"]),
    "bytea": lambda draw: f"'\\x{draw.randbytes(draw.randint(0, 5)).hex()}'",
    "date": lambda draw: f"date '2024-05-03' + {draw.randint(-900, 900)}",
    "timestamp": lambda draw: f"timestamp '2024-05-03' + interval '{draw.getrandbits(39)} microseconds'",
    "timestamptz": lambda draw: f"timestamptz '2024-05-03 00:00+02' + interval '{draw.getrandbits(44)} microseconds'",
}
WIDER = {"int": "bigint", "numeric(8,2)": "numeric(14,4)", "varchar(9)": "text"}


@dataclass
class Table:
    """`key` has an expression of a number for each key column. Only the columns in `added` change."""

    name: str
    key: dict[str, tuple[str, str]]
    columns: dict[str, str]
    added: dict[str, str] = field(default_factory=dict)

    def values(self) -> dict[str, str]:
        return self.columns | self.added

    def key_of(self, number: object) -> str:
        return ", ".join(expression.format(number) for _, expression in self.key.values())


def tables() -> list[Table]:
    orders = {"customer": "int", "price": "numeric(8,2)", "placed": "timestamp", "note": "text", "weight": "numeric"}
    pair = {"shelf": ("text", "'é ' || {} % 7"), "place": ("int", "{} / 7")}
    return [
        Table("customers", {"id": ("int", "{}")}, {"country": "varchar(9)", "seen": "timestamptz", "note": "text"}),
        Table("orders", {"id": ("bigint", "{}")}, orders),
        Table("stock", pair, {"units": "int", "checked": "date"}),
        Table("visits", {}, {"customer": "int", "at": "timestamp"}),
    ]


class Changes:
    """The table without a key starts empty, and gets only inserts and truncates."""

    def __init__(self, seed: int, connect: Callable[[], psycopg.Connection[Any]], rows: int) -> None:
        self.draw = random.Random(seed)
        self.connect = connect
        self.rows = rows
        self.tables = tables()
        self.names = (f"c{number}" for number in itertools.count())
        self.history: list[str] = []

    def create(self) -> None:
        for table in self.tables:
            parts = [f"{name} {kind}" for name, (kind, _) in table.key.items()]
            parts += [f"{name} {kind}" for name, kind in table.columns.items()]
            parts += [f"PRIMARY KEY ({', '.join(table.key)})"] if table.key else []
            self.run(f"CREATE TABLE {table.name} ({', '.join(parts)})")
            if table.key:
                self.run(*(self.insert(table, first, 40) for first in range(0, self.rows, 40)))
            else:
                self.run(f"ALTER TABLE {table.name} REPLICA IDENTITY FULL")

    def run(self, *statements: str) -> None:
        self.history.append("; ".join(statements))
        with self.connect() as connection, connection.transaction():
            for statement in statements:
                connection.execute(statement)

    def value(self, kind: str) -> str:
        return f"({'NULL' if self.draw.random() < 0.15 else VALUES[kind](self.draw)})::{kind}"

    def insert(self, table: Table, first: int, count: int) -> str:
        columns = table.values()
        # A large value in every row would only make the test slow.
        steps = [(8 if kind == "text" else 1, self.value(kind)) for kind in columns.values()]
        values = [f"CASE WHEN k % {step} = 0 THEN {value} END" for step, value in steps]
        values = [table.key_of("k"), *values] if table.key else values
        numbers = f"generate_series({first}, {first + count - 1}) k"
        names = ", ".join([*table.key, *columns])
        return f"INSERT INTO {table.name} ({names}) SELECT {', '.join(values)} FROM {numbers} ON CONFLICT DO NOTHING"

    def change_rows(self, table: Table) -> str:
        first = self.draw.choice([self.draw.randint(0, 30), self.draw.randrange(self.rows + 100)])
        count = self.draw.choice([1, 1, 3, 25])
        kind = self.draw.choice(["insert", "insert", "update", "update", "update", "delete", "move"])
        if kind == "insert" or not table.key:
            return self.insert(table, first, count)
        key = f"({', '.join(table.key)})"
        chosen = f"{key} IN (SELECT {table.key_of('k')} FROM generate_series({first}, {first + count - 1}) k)"
        if kind == "delete":
            return f"DELETE FROM {table.name} WHERE {chosen}"
        if kind == "move":
            target = table.key_of(self.draw.randrange(self.rows + 100))
            is_free = f"NOT EXISTS (SELECT FROM {table.name} WHERE {key} = ({target}))"
            return f"UPDATE {table.name} SET {key} = ROW({target}) WHERE {key} = ({table.key_of(first)}) AND {is_free}"
        name, kind = self.draw.choice(sorted(table.values().items()))
        return f"UPDATE {table.name} SET {name} = {self.value(kind)} WHERE {chosen}"

    def change_columns(self, table: Table) -> str:
        name = next(self.names)
        action = self.draw.choice(["add", "add", "rename", "drop", "widen", "rewrite"] if table.added else ["add"])
        if action == "add":
            kind = table.added[name] = self.draw.choice(sorted(VALUES.keys() - {"text"}))
            default = self.draw.choice(["", f"DEFAULT ({VALUES[kind](self.draw)})"])
            return f"ALTER TABLE {table.name} ADD {name} {kind} {default}"
        old, kind = self.draw.choice(sorted(table.added.items()))
        if action == "rename":
            table.added[name] = table.added.pop(old)
            return f"ALTER TABLE {table.name} RENAME {old} TO {name}"
        # The expression of a rewrite cannot have the subquery of a large value.
        if action == "drop" or kind == "text":
            del table.added[old]
            return f"ALTER TABLE {table.name} DROP {old}"
        if action == "widen" and kind in WIDER:
            table.added[old] = WIDER[kind]
            return f"ALTER TABLE {table.name} ALTER {old} TYPE {WIDER[kind]}"
        return f"ALTER TABLE {table.name} ALTER {old} TYPE {kind} USING {self.value(kind)}"

    def step(self) -> None:
        """Runs one transaction, which may roll back."""
        chance = self.draw.random()
        table = self.draw.choice(self.tables)
        rows = [self.change_rows(self.draw.choice(self.tables)) for _ in range(self.draw.randint(1, 4))]
        if chance < 0.02:
            self.run(*rows, f"TRUNCATE {table.name}", self.insert(table, 0, 35))
        elif chance < 0.1 and table.key:
            rows.append(self.change_columns(table))
            self.run(*rows, *(self.change_rows(table) for _ in range(self.draw.randint(0, 2))))
        elif chance < 0.15:
            with contextlib.suppress(psycopg.errors.DivisionByZero):
                self.run(*rows, "SELECT 1 / 0")
        else:
            self.run(*rows)

    def finish(self) -> None:
        """Adds a row to each table, so that a copy which equals it has every change and column."""
        self.run(*(self.insert(table, 8 * self.rows + 800, 1) for table in self.tables))
