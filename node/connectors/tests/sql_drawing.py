"""Draws Postgres tables and changes of their rows from a seed, with every type and its extreme values."""

import random
from dataclasses import dataclass, field

from postgres_workload import EXTREMES, SCALARS, literal

SETUP = """
    CREATE EXTENSION hstore; CREATE EXTENSION ltree; CREATE EXTENSION citext;
    CREATE TYPE mood AS ENUM ('sad', 'happy'); CREATE TYPE pair AS (a int, b text);
    CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE DOMAIN price AS numeric(8,3);
    CREATE DOMAIN sale_price AS price; CREATE DOMAIN feeling AS mood; CREATE DOMAIN moment AS timestamp(3);
    CREATE TYPE span AS RANGE (subtype = float8)
"""
MORE: dict[str, list[str]] = {
    "int2": ["32767"],
    "int4": ["-2147483648"],
    "int8": ["9223372036854775807"],
    "float4": ["3.4028235e38", "1e-45"],
    "float8": ["1.7976931348623157e308", "5e-324", "NaN"],
    "numeric": ["1e1000", "1e-1000"],
    "numeric(3,-2)": ["99900", "0"],
    "numeric(2,4)": ["-0.0099"],
    "money": ["92233720368547758.07", "-92233720368547758.08"],
    "text": ["\\.", "\\N", "007", "{}", " a ", "\r\n", "\ufeff\U0010ffff"],
    '"char"': [""],
    "varbit": ["", "0001"],
    "date": ["4713-01-01 BC", "0001-01-01 BC", "0001-01-01", "9999-12-31", "5874897-12-31"],
    "time": ["23:59:59.999999"],
    "timetz": ["24:00:00-15:59", "00:00:00+15:59", "01:02:03+00"],
    "timestamp": ["4713-01-01 00:00 BC", "0001-12-31 23:59:59.999999 BC", "200000-02-29 01:02:03.000004"],
    "timestamp(3)": ["294276-12-31 23:59:59.999"],
    "timestamptz": ["4713-01-01 00:00+00 BC", "0001-06-01 00:00+00 BC", "294276-12-31 23:59:59.999999+00"],
    "interval": ["1 mon", "-1 mon +1 day -00:00:00.000001", "24:00:00", "1 day", "-2562047788:00:54.775807"],
    "json": ["null", '"text"', "1e400", '{"a": 1, "a": 2}', " [ ] "],
    "jsonb": ["null", '"1"', "12345678901234567890.123456789"],
    "xml": ["text", ""],
    "point": ["(NaN,-Infinity)"],
    "hstore": ['"{"=>"}"'],
    "pair": ['(,"a ""b"" \\\\")'],
    "line": ["{1,2,3}"],
    "lseg": ["[(0,0),(1,1)]"],
    "path": ["[(0,0),(1,1)]", "((0,0),(1,1))"],
    "polygon": ["((0,0),(1,1),(1,0))"],
    "circle": ["<(0,0),1.5>"],
    "tsquery": ["a & !b"],
    "jsonpath": ["$.a[*] ? (@ > 1)"],
    "tid": ["(1,2)"],
    "xid8": ["18446744073709551615"],
    "int2vector": ["1 2"],
    "regclass": ["pg_class"],
    "span": ["[1.5,2)"],
    "tstzmultirange": ["{[2024-01-01 10:00+02,)}", "{}"],
}
#: What Debezium's encodings cannot hold, or the JSONB of a table that the sink creates for them.
NEEDS_TEXT: dict[str, list[str]] = {
    "numeric": ["NaN", "Infinity", "-Infinity", "1e131071", "1e-16383"],
    "numeric(10,2)": ["NaN"],
    "varbit(1)": ["", "1"],
    "timestamp": ["294276-12-31 23:59:59.999999"],
    "interval": ["178000000 years", "-178000000 years", "2147483647 days"],
    "json": ['"\\u0000"'],
}
KEY_TYPES = [
    "int2", "int8", "float8", "numeric", "numeric(10,2)", "money", "text", "char(4)", "bytea", "varbit", "bit(10)",
    "date", "time", "timetz", "timestamp", "timestamptz", "interval", "uuid", "inet", "int4range", "mood", "feeling",
    "pair", "jsonb", "bool",
]  # fmt: skip
#: Text that does not compress, so that the server stores it outside its row.
LONG = "(SELECT string_agg(md5(n::text || '{}'), '') FROM generate_series(1, {}) n)"


@dataclass
class Column:
    name: str
    declaration: str
    #: SQL expressions. A generated column has none.
    values: list[str] = field(default_factory=list)


@dataclass
class Table:
    name: str
    key: list[Column]
    others: list[Column]
    #: The statements that create it.
    definition: str = ""


class Drawing:
    """`is_lossless` includes the values that need tidelog.lossless.types. `is_polled` adds the column `at`."""

    def __init__(self, seed: int, table_count: int, is_lossless: bool, is_polled: bool) -> None:
        self.random = random.Random(seed)
        self.is_lossless = is_lossless
        self.is_polled = is_polled
        self.values: dict[str, list[str]] = {}
        for source in [SCALARS, EXTREMES, MORE, NEEDS_TEXT if is_lossless else {}]:
            for kind, texts in source.items():
                self.values.setdefault(kind, []).extend(f"{literal(text)}::{kind}" for text in texts)
        # Every type is in some table, alone and as an array.
        kinds = [(kind, is_array) for kind in self.values for is_array in (False, True)]
        kinds.remove(("int2vector", True))
        self.random.shuffle(kinds)
        self.tables = [self.table(f"t{nth}", kinds[nth::table_count]) for nth in range(table_count)]

    def column(self, name: str, kind: str, is_array: bool) -> Column:
        values = self.values[kind]
        if is_array:
            whole = f"ARRAY[{', '.join(values)}, NULL]::{kind}[]"
            values = [whole, f"'{{}}'::{kind}[]", f"array_fill({values[0]}, '{{2}}', '{{-1}}')"]
            if self.is_lossless:
                values.append(f"ARRAY[{whole}, {whole}]")
            kind += "[]"
        if self.random.random() < 0.2:
            return Column(name, f"{kind} NOT NULL", values)
        return Column(name, kind, [*values, "NULL"])

    def table(self, name: str, kinds: list[tuple[str, bool]]) -> Table:
        draw = self.random
        numbers = [str(number) for number in range(-3, 30)]
        key = [Column("id", draw.choice(["int", "bigint GENERATED BY DEFAULT AS IDENTITY"]), numbers)]
        if draw.random() < 0.3:
            key = [Column("id", "int GENERATED ALWAYS AS IDENTITY")]
        for nth, kind in enumerate(draw.sample(KEY_TYPES, draw.randint(0, 2))):
            # An index cannot hold the longest numbers.
            key.append(Column(f"k{nth}", kind, [value for value in self.values[kind] if "1e" not in value]))
        others = [self.column(f'"C {nth}"', *kind) for nth, kind in enumerate(kinds)]
        others.append(Column("body", "text", ["'short'", LONG.format("a", 200), LONG.format("b", 200)]))
        if draw.random() < 0.5:
            others.append(Column("number", "bigint GENERATED ALWAYS AS IDENTITY (START 500)"))
        if draw.random() < 0.5:
            others.append(Column("twice", "bigint GENERATED ALWAYS AS (id * 2) STORED"))
        if self.is_polled:
            others.append(Column("at", "timestamptz NOT NULL", ["clock_timestamp()"]))
        columns = key + others
        draw.shuffle(columns)
        parts = [f"{column.name} {column.declaration}" for column in columns]
        parts.append(f"PRIMARY KEY ({', '.join(column.name for column in key)})")
        definition = f"CREATE TABLE {name} ({', '.join(parts)})"
        leaves = [name]
        if draw.random() < 0.4:
            definition += " PARTITION BY HASH (id)"
            for nth in range(2):
                leaves.append(f"{name}_{nth}")
                bounds = f"FOR VALUES WITH (MODULUS 2, REMAINDER {nth})"
                definition += f"; CREATE TABLE {leaves[-1]} PARTITION OF {name} {bounds}"
        if draw.random() < 0.3:
            definition += "".join(f"; ALTER TABLE {leaf} REPLICA IDENTITY FULL" for leaf in leaves)
        return Table(name, key, others, definition)

    def insert(self, table: Table, nth: int | None = None) -> str:
        """With `nth`, that is the id, and each column gets its value of that number modulo their count."""
        given = {it.name: self.random.choice(it.values) for it in table.key + table.others if it.values}
        if nth is not None:
            given |= {it.name: it.values[nth % len(it.values)] for it in table.others if it.values}
            given |= {"id": str(nth)} if "id" in given else {}
        return f"INSERT INTO {table.name} ({', '.join(given)}) VALUES ({', '.join(given.values())})"

    def all_values(self, first_id: int) -> list[str]:
        """Returns inserts that together have every value of every column."""
        count = max(map(len, self.values.values())) + 1
        return [self.insert(table, first_id + nth) for table in self.tables for nth in range(count)]

    def change(self) -> str:
        """Returns a statement, which may violate the primary key. Polling sees neither deletes nor changes of a key."""
        draw = self.random
        table = draw.choice(self.tables)
        rows = f"WHERE id % 5 = {draw.randrange(5)}"
        choice = draw.random()
        if choice < 0.35:
            return self.insert(table)
        if choice < 0.45 and not self.is_polled:
            return f"DELETE FROM {table.name} {rows} AND id % 2 = {draw.randrange(2)}"
        if choice < 0.46 and self.is_lossless and not self.is_polled:
            return f"TRUNCATE {table.name}"
        columns = draw.sample(table.others, 3)
        if choice < 0.65 and not self.is_polled:
            columns.append(draw.choice(table.key))
            rows = f"WHERE id = (SELECT {draw.choice(['min', 'max'])}(id) FROM {table.name})"
        columns += [it for it in table.others if it.name == "at" or (it.name == "number" and choice > 0.9)]
        assigned = {column.name: draw.choice(column.values or ["DEFAULT"]) for column in columns}
        return f"UPDATE {table.name} SET {', '.join(f'{name} = {value}' for name, value in assigned.items())} {rows}"
