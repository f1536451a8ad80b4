"""A drawn value in the form that each way reads and writes, and the comparison with what a way returns."""

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from random import Random
from typing import Any, NamedTuple

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
STRINGS = ("", "a", "null", "12.5", "2024-05-03", 'q"\\/', "line\nfeed\t\0", "é日本\U0001f30a", '{"a": 1}', "NaN")
#: Values at this depth of recursion or below have no recursive parts.
DEPTH_MAX = 2
#: The starts of names. In upper case, `straße` has one more letter.
NAMES = ("f", "snake_f", "camelF", "año", "straße", "Цена")
#: Debezium's times, each with its bits, the type that a column may declare, and its units in one of that type.
DEBEZIUM_TIMES = {
    f"io.debezium.time.{name}": it for name, it in {
        "Date": (32, "DATE", 1), "Time": (32, "TIME", 1), "MicroTime": (64, "TIME", 10**3),
        "NanoTime": (64, "TIME", 10**6), "Timestamp": (64, "TIMESTAMP", 1), "MicroTimestamp": (64, "TIMESTAMP", 10**3),
        "NanoTimestamp": (64, "TIMESTAMP", 10**6),
    }.items()
}
DEBEZIUM_DECIMAL = "io.debezium.data.VariableScaleDecimal"
DEBEZIUM = (*DEBEZIUM_TIMES, DEBEZIUM_DECIMAL)


class Sample(NamedTuple):
    """One value in five forms."""

    #: For Confluent's serializers.
    native: Any
    #: The format's own JSON encoding.
    standard: Any
    #: The default style of `tidelog consume`.
    plain: Any
    #: What a sink gets, as `JsonConverter` spells it.
    connect: Any
    #: What a query returns.
    sql: Any


#: Draws a value of one type, at a depth of recursion.
Draw = Callable[[int], Sample]


@dataclass
class JsonText:
    """A string with this JSON, which is how SQL gives a recursive type or a choice of types."""

    json: Any
    #: What SQL gives instead where a recursive type appears for the first time.
    structured: Any = None


@dataclass
class Unscaled:
    """A decimal in Connect: base64 of this number, with any padding."""

    data: bytes


@dataclass
class AnyOf:
    """A value that has several correct forms."""

    forms: list[Any]


@dataclass
class Case:
    """A schema, and values of it."""

    schema_type: str
    seed: int
    text: str
    #: The texts that the schema refers to, by the name of the reference.
    references: dict[str, str]
    samples: list[Sample]
    #: The full name of the Protobuf message, unless it is the first.
    message: str | None = None
    #: The ways that cannot take this case, each with its documented reason.
    limits: dict[str, str] = field(default_factory=dict)

    def __str__(self) -> str:
        references = "".join(f"\n{name}:\n{text}" for name, text in self.references.items())
        return f"{self.schema_type} with SCHEMA_SEED={self.seed} {self.message or ''}\n{self.text}{references}"


def recursion(seed: int) -> float:
    """Returns the share of recursive fields. Only every third seed has any."""
    return 0.1 if seed % 3 == 0 else 0


def same(value: Any, **other_forms: Any) -> Sample:
    return Sample(value, value, value, value, value)._replace(**other_forms)


def array(items: Sequence[Sample]) -> Sample:
    return Sample(*([item[form] for item in items] for form in range(len(Sample._fields))))


def struct(members: Mapping[str, Sample]) -> Sample:
    return Sample(*({name: it[form] for name, it in members.items()} for form in range(len(Sample._fields))))


def recursive(sample: Sample) -> Sample:
    return sample._replace(sql=JsonText(sample.plain, sample.sql))


def several(random: Random, draw: Draw, depth: int) -> list[Sample]:
    return [draw(depth) for _ in range(random.randrange(3) if depth < DEPTH_MAX else 0)]


def integer(random: Random, bits: int, is_signed: bool = True) -> int:
    low, high = (-(1 << bits - 1), (1 << bits - 1) - 1) if is_signed else (0, (1 << bits) - 1)
    return random.choice([0, 1, low, high, random.randint(low, high), random.randint(max(low, -200), 200)])


def real(random: Random, bits: int) -> float:
    exact = random.randint(-999, 999) / 8
    return exact if bits == 32 else random.choice([exact, 0.1, -1e300, 5e-324, random.random()])


def binary(random: Random) -> bytes:
    return random.choice([b"", b"1234", b"\xfb\xff\0", random.randbytes(5)])


def to_base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def decimal(random: Random, precision: int, scale: int) -> tuple[Decimal, bytes]:
    """Returns a number, and its unscaled value in two's complement."""
    spelled = int.from_bytes(random.choice([b"7", b"42", b"-1", b"100"])) % 10**precision
    unscaled = random.choice([0, 10**precision - 1, random.randrange(10**precision), spelled]) * random.choice([1, -1])
    size = (unscaled + (unscaled < 0)).bit_length() // 8 + 1
    return Decimal(f"{unscaled}e-{scale}"), unscaled.to_bytes(size, signed=True)


def instant(random: Random) -> tuple[datetime, int, str]:
    """Returns a time in whole milliseconds, their number since 1970, and its text in SQL."""
    millis = random.choice([0, -1, random.randint(-(10**12), 4 * 10**12)])
    moment = EPOCH + timedelta(milliseconds=millis)
    return moment, millis, moment.replace(tzinfo=None).isoformat(timespec="milliseconds")


def time_of_day(random: Random) -> tuple[time, int, str]:
    """Like `instant`, but in whole seconds."""
    seconds = random.choice([0, 86_399, random.randrange(86_400)])
    clock = (EPOCH + timedelta(seconds=seconds)).time()
    return clock, 1000 * seconds, clock.isoformat("seconds" if clock.second else "minutes")


def day(random: Random) -> tuple[date, int]:
    days = random.choice([0, -1, random.randint(-20_000, 40_000)])
    return EPOCH.date() + timedelta(days), days


def debezium(random: Random, name: str) -> tuple[Sample, Any]:
    """Returns a value of one of Debezium's types, and what a column that declares its meaning has."""
    if name == DEBEZIUM_DECIMAL:
        scale = random.randrange(5)
        number, data = decimal(random, 9, scale)
        return struct({"scale": same(scale), "value": same(to_base64(data), native=data)}), number
    _, column, units = DEBEZIUM_TIMES[name]
    if column == "DATE":
        calendar_day, days = day(random)
        return same(days), calendar_day.isoformat()
    millis, text = (time_of_day if column == "TIME" else instant)(random)[1:]
    return same(millis * units + random.randrange(units)), text


def to_json(value: Any) -> str:
    """Unlike `json.dumps`, writes a `Decimal` with all its digits."""
    if isinstance(value, dict):
        return "{" + ",".join(f"{json.dumps(name)}:{to_json(it)}" for name, it in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(to_json, value)) + "]"
    return str(value) if isinstance(value, Decimal) else json.dumps(value)


def from_json(text: str | bytes) -> Any:
    return json.loads(text, parse_float=Decimal)


def difference(expected: Any, found: Any, is_tabular: bool = False, path: str = "value") -> str | None:
    """Describes the first difference. In Connect and SQL (`is_tabular`), a member that is missing is null."""
    if isinstance(expected, AnyOf):
        differences = [difference(it, found, is_tabular, path) for it in expected.forms]
        return differences[0] if all(differences) else None
    if isinstance(expected, JsonText):
        if not isinstance(found, str):
            structured = expected.json if expected.structured is None else expected.structured
            return difference(structured, found, is_tabular, path)
        return difference(expected.json, from_json(found), False, path)
    if isinstance(expected, Unscaled) and isinstance(found, str):
        expected, found = (int.from_bytes(it, signed=True) for it in (expected.data, base64.b64decode(found)))
    if isinstance(expected, dict) and is_tabular and isinstance(found, list):
        # `JsonConverter` writes a map as pairs unless its keys are strings.
        found = {key if isinstance(key, str) else json.dumps(key): value for key, value in found}
    if isinstance(expected, dict) and isinstance(found, dict) and (is_tabular or expected.keys() == found.keys()):
        parts = [(expected.get(name), found.get(name), f"{path}.{name}") for name in expected | found]
        # The precision of a Protobuf decimal is that of its number or of its column, and is no part of the value.
        parts = [part for part in parts if not part[2].endswith(".precision")]
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        parts = [(it, found[index], f"{path}[{index}]") for index, it in enumerate(expected)]
    else:
        comparable = float(found) if isinstance(expected, float) and isinstance(found, Decimal | int) else found
        is_equal = expected == comparable and isinstance(expected, bool) == isinstance(found, bool)
        return None if is_equal else f"{path} is {found!r}, not {expected!r}"
    return next(filter(None, (difference(ours, theirs, is_tabular, at) for ours, theirs, at in parts)), None)
