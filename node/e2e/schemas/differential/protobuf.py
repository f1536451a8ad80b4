"""Draws Protobuf files and their values."""

import itertools
import re
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

from . import samples
from .samples import DEPTH_MAX, STRINGS, Case, Draw, Sample, array, recursive, same, several, struct, to_base64

INTEGERS = ("int32", "sint32", "sfixed32", "uint32", "fixed32", "int64", "sint64", "sfixed64", "uint64", "fixed64")
WRAPPERS = {
    "int32": "Int32", "uint32": "UInt32", "int64": "Int64", "uint64": "UInt64", "float": "Float", "double": "Double",
    "bool": "Bool", "string": "String", "bytes": "Bytes",
}
OPTIONS_FILE = """syntax = "proto3";
package rules;
import "google/protobuf/descriptor.proto";
message Range { int32 min = 1; int32 max = 2; repeated string tags = 3; }
extend google.protobuf.FieldOptions { string unit = 50001; Range range = 50002; repeated int32 marks = 50003; }
"""
OPTIONS = (
    "deprecated = true",
    r'(rules.unit) = "a \"b\"\n\303\251"',
    "(rules.range) = { min: -1 tags: ['a', 'b'] }",
    "(rules.range).min = 1, (rules.range).max = 9",
    "(rules.marks) = 2, (rules.marks) = 1",
)
DECIMAL_MESSAGE = "message VariableScaleDecimal { optional int32 scale = 1; optional bytes value = 2; }"


class Type(NamedTuple):
    name: str
    draw: Draw
    is_message: bool = False
    options: tuple[str, ...] = ()


class Field(NamedTuple):
    name: str
    json_name: str
    #: Returns None for a field that is not set.
    draw: Callable[[int], Sample | None]


def json_name(name: str) -> str:
    return re.sub("_(.)", lambda found: found[1].upper(), name)


def debezium(random: Random, name: str) -> Type:
    """The message of the decimal is `DECIMAL_MESSAGE`."""
    base = "VariableScaleDecimal" if name == samples.DEBEZIUM_DECIMAL else f"int{samples.DEBEZIUM_TIMES[name][0]}"

    def draw(_: int) -> Sample:
        plain = samples.debezium(random, name)[0].plain
        return same(plain, standard=str(plain) if base == "int64" else plain)

    option = f'(confluent.field_meta) = {{ params: [{{ key: "connect.name", value: "{name}" }}] }}'
    return Type(base, draw, name == samples.DEBEZIUM_DECIMAL, (option,))


def as_value(json: Any) -> dict[str, Any]:
    """Returns the `google.protobuf.Value` for some JSON, as a sink gets it."""
    kind: dict[str, Any]
    match json:
        case dict():
            kind = {"struct_value": {"fields": {name: as_value(it) for name, it in json.items()}}}
        case list():
            kind = {"list_value": {"values": [as_value(it) for it in json]}}
        case None:
            kind = {"null_value": "NULL_VALUE"}
        case _:
            kind = {{bool: "bool_value", float: "number_value", str: "string_value"}[type(json)]: json}
    return {"kind_0": kind}


class Generator:
    """Draws one file."""

    def __init__(self, random: Random, recursion: float, package: str, references: dict[str, str]) -> None:
        self.random = random
        self.recursion = recursion
        self.package = package
        self.references = references
        self.is_proto3 = random.random() < 0.75
        self.numbers = itertools.count(1)
        self.imports: set[str] = set()
        #: The messages that are being defined, and the types that are complete.
        self.enclosing: list[Type] = []
        self.defined: list[Type] = []

    def scalar(self, name: str) -> Type:
        def draw(_: int) -> Sample:
            if name in INTEGERS:
                bits = int(name[-2:])
                # SQL has no type for the upper half of an unsigned 64-bit number.
                number = samples.integer(self.random, min(bits, 63), False) if name[0] in "uf" else None
                number = samples.integer(self.random, bits) if number is None else number
                connect = samples.Unscaled(number.to_bytes(9)) if name in ("uint64", "fixed64") else number
                return same(number, standard=str(number) if bits == 64 else number, connect=connect)
            if name in ("float", "double"):
                return same(samples.real(self.random, 32 if name == "float" else 64))
            if name == "bool":
                return same(self.random.random() < 0.5)
            return same(self.random.choice(STRINGS) if name == "string" else to_base64(samples.binary(self.random)))

        return Type(name, draw)

    def any_scalar(self) -> Type:
        return self.scalar(self.random.choice([self.random.choice(INTEGERS), *WRAPPERS]))

    def well_known(self) -> Type:
        random = self.random
        wrapped = random.choice(list(WRAPPERS))

        def timestamp(_: int) -> Sample:
            text = samples.instant(random)[2]
            return same(text.removesuffix(".000") + "Z", sql=f"{text}000")

        def date(_: int) -> Sample:
            day, days = samples.day(random)
            return same({"year": day.year, "month": day.month, "day": day.day}, connect=days, sql=day.isoformat())

        def time_of_day(_: int) -> Sample:
            time, millis, _text = samples.time_of_day(random)
            parts = {"hours": time.hour, "minutes": time.minute, "seconds": time.second, "nanos": 0}
            return same(parts, connect=millis * 10**6, sql=time.isoformat("microseconds"))

        def decimal(_: int) -> Sample:
            number, data = samples.decimal(random, 9, 2)
            parts = {"value": to_base64(data), "precision": 9, "scale": 2}
            return same(parts, connect=samples.Unscaled(data), sql=number)

        def duration(_: int) -> Sample:
            parts = {"seconds": random.randrange(99), "nanos": 5}
            return same(f"{parts['seconds']}.000000005s", connect=parts, sql=parts)

        def free_form(_: int) -> Sample:
            json = random.choice([{}, {"a": [1.5, None, {"b": "c"}], "d": True}])
            return recursive(same(json))._replace(connect=as_value(json)["kind_0"]["struct_value"])

        path, name, draw = random.choice([
            ("google/protobuf/wrappers", f"{WRAPPERS[wrapped]}Value", self.scalar(wrapped).draw),
            ("google/protobuf/timestamp", "Timestamp", timestamp),
            ("google/protobuf/duration", "Duration", duration),
            ("google/type/date", "Date", date),
            ("google/type/timeofday", "TimeOfDay", time_of_day),
            ("confluent/type/decimal", "Decimal", decimal),
            *([("google/protobuf/struct", "Struct", free_form)] if self.recursion else []),
        ])
        self.imports.add(f"{path}.proto")
        known = Type(f"{path.rpartition('/')[0].replace('/', '.')}.{name}", draw, True)
        if name != "Decimal":
            return known
        self.imports.add("confluent/meta.proto")
        parameters = '{ key: "precision", value: "9" }, { key: "scale", value: "2" }'
        return known._replace(options=(f"(confluent.field_meta) = {{ params: [{parameters}] }}",))

    def debezium(self, body: list[str]) -> Type:
        drawn = debezium(self.random, self.random.choice(samples.DEBEZIUM))
        self.imports.add("confluent/meta.proto")
        if drawn.is_message and DECIMAL_MESSAGE not in body:
            body.append(DECIMAL_MESSAGE)
        return drawn

    def enum(self, scope: str, body: list[str]) -> Type:
        name = f"Enum{next(self.numbers)}"
        symbols = {f"{name.upper()}_{letter}": number for letter, number in zip("ZAB", (0, 5, -1))}
        body.append(f"enum {name} {{ {' '.join(f'{symbol} = {number};' for symbol, number in symbols.items())} }}")
        self.defined.append(Type(f".{scope}.{name}", lambda _: same(self.random.choice(list(symbols)))))
        return self.defined[-1]._replace(name=name)

    def imported(self) -> Type:
        package = f"{self.package}.part{next(self.numbers)}"
        other = Generator(self.random, self.recursion, package, self.references)
        body: list[str] = []
        message = other.message(package, body, 3)
        path = f"{package.replace('.', '/')}.proto"
        self.references[path] = other.file(body)
        self.imports.add(path)
        return message._replace(name=f"{package}.{message.name}")

    def type(self, scope: str, body: list[str], level: int) -> Type:
        if self.random.random() < self.recursion:
            return self.random.choice(self.enclosing)
        choices: list[Callable[[], Type]] = [self.any_scalar, self.any_scalar, self.well_known]
        choices += [lambda: self.enum(scope, body), lambda: self.debezium(body)]
        if self.defined:
            choices.append(lambda: self.random.choice(self.defined))
        if level < 3:
            choices += [lambda: self.message(scope, body, level + 1)] * 2 + [self.imported]
        return self.random.choice(choices)()

    def declare(self, label: str, of: Type, draw: Callable[[int], Sample | None]) -> tuple[str, Field]:
        number = next(self.numbers)
        name = f"{self.random.choice(['f', 'snake_case_', 'camelCase'])}{number}"
        key = json_name(name)
        options = list(of.options)
        if self.random.random() < 0.1:
            key = f"{self.random.choice(samples.NAMES)}-{number}"
            options.append(f'json_name = "{key}"')
        if self.random.random() < 0.2:
            options.append(self.random.choice(OPTIONS))
        if "(rules." in "".join(options):
            self.imports.add("rules.proto")
            self.references["rules.proto"] = OPTIONS_FILE
        if label == "repeated" and of.name in INTEGERS:
            options.append(f"packed = {self.random.choice(['true', 'false'])}")
        suffix = f" [{', '.join(options)}]" if options else ""
        # The order of the numbers is not that of the fields.
        tag = number + self.random.choice([0, 1000, 500_000])
        return f"{label} {of.name} {name} = {tag}{suffix};".strip(), Field(name, key, draw)

    def field(self, of: Type) -> tuple[str, Field]:
        random = self.random
        key = self.scalar(random.choice(["string", "string", "int32", "sint64", "bool"]))

        def entries(depth: int) -> Sample:
            keys = (key.draw(depth).plain for _ in itertools.count())
            texts = (it if isinstance(it, str) else samples.to_json(it) for it in keys)
            return struct(dict(zip(texts, several(random, of.draw, depth))))

        def optional(depth: int) -> Sample | None:
            return None if depth >= DEPTH_MAX or random.random() < 0.3 else of.draw(depth)

        chance = random.random()
        # A decimal's scale or a time's unit is an option of its field, which the value of a map does not have.
        if chance < 0.2 and not of.options:
            return self.declare("", Type(f"map<{key.name}, {of.name}>", entries), entries)
        if chance < 0.4:
            return self.declare("repeated", of, lambda depth: array(several(random, of.draw, depth)))
        if chance < 0.6 or of.is_message:
            return self.declare("" if self.is_proto3 and chance > 0.6 else "optional", of, optional)
        return self.declare("" if self.is_proto3 else "required", of, of.draw)

    def message(self, scope: str, outer_body: list[str], level: int) -> Type:
        """Appends a message to the body of its scope. Messages in different scopes have equal names."""
        name = f"Message{sum(line.startswith('message') for line in outer_body)}"
        full_name = f"{scope}.{name}"
        fields: list[Field] = []
        choices: list[Field] = []

        def draw(depth: int) -> Sample:
            chosen = self.random.choice([None, *choices]) if depth < DEPTH_MAX else None
            drawn = {it: sample for it in [*fields, *filter(None, [chosen])] if (sample := it.draw(depth))}
            sample = struct({it.name: value for it, value in drawn.items()})
            tabular: tuple[dict[str, Any], ...] = (sample.connect, sample.sql)
            for form in tabular if chosen else ():
                form["choice_0"] = {it.name: form.pop(it.name) for it in choices if it is chosen}
            sample = sample._replace(standard={it.json_name: value.standard for it, value in drawn.items()})
            # Which message repeats itself depends on the one that the record has.
            return recursive(sample) if self.recursion else sample

        body: list[str] = []
        self.enclosing.append(Type(f".{full_name}", lambda depth: draw(depth + 1), True))
        for _ in range(self.random.randint(1, 4) if level else self.random.randint(4, 8)):
            line, field = self.field(self.type(full_name, body, level))
            body.append(line)
            fields.append(field)
        if self.random.random() < 0.3:
            types = [self.type(full_name, body, level) for _ in range(2)]
            lines, choices[:] = zip(*(self.declare("", it, it.draw) for it in types))
            body.append(f"oneof choice {{ {' '.join(lines)} }}")
        if self.random.random() < 0.2:
            body.append(self.random.choice(["reserved 900 to 910;", 'reserved "old";', "option deprecated = true;"]))
        self.enclosing.pop()
        outer_body.append(f"message {name} {{\n  " + "\n".join(body).replace("\n", "\n  ") + "\n}")
        self.defined.append(Type(f".{full_name}", draw, True))
        return Type(name, draw, True)

    def file(self, body: list[str]) -> str:
        head = [f'syntax = "proto{3 if self.is_proto3 else 2}";', f"package {self.package};"]
        head += [f'import "{path}";' for path in sorted(self.imports)]
        return "\n".join([*head, 'option java_package = "drawn"; // A comment.', *body, ""])


def draw_case(seed: int, count: int) -> Case:
    random = Random(seed)
    generator = Generator(random, samples.recursion(seed), f"shop{seed}", {})
    body: list[str] = []
    root = generator.message(generator.package, body, 0)
    generator.message(generator.package, body, 2)
    case = Case("PROTOBUF", seed, generator.file(body), generator.references, [])
    if random.random() < 0.35:
        root = random.choice([it for it in generator.defined if it.is_message])
        case.message = root.name[1:]
        case.limits = dict.fromkeys(["proxy v2", "proxy v3"], "the proxy writes only the first message of a file")
    case.samples = [root.draw(0) for _ in range(count)]
    return case
