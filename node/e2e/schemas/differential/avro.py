"""Draws Avro schemas and their values."""

import itertools
import json
import re
import uuid
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

from . import samples
from .samples import DEPTH_MAX, STRINGS, Case, Draw, Sample, array, recursive, same, several, struct, to_base64


class Type(NamedTuple):
    schema: Any
    #: The name of the type as a branch of a union.
    label: str
    draw: Draw


def binary(data: bytes) -> Sample:
    return same(data.decode("latin-1"), native=data, connect=to_base64(data), sql=to_base64(data))


def debezium(random: Random, name: str) -> Type:
    def draw(_: int) -> Sample:
        sample = samples.debezium(random, name)[0]
        if name != samples.DEBEZIUM_DECIMAL:
            return sample
        return struct({"scale": same(sample.native["scale"]), "value": binary(sample.native["value"])})

    meaning = {"connect.name": name, "connect.version": 1}
    if name == samples.DEBEZIUM_DECIMAL:
        fields = [{"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"}]
        return Type({"type": "record", "name": name, "fields": fields, **meaning}, name, draw)
    base = "int" if samples.DEBEZIUM_TIMES[name][0] == 32 else "long"
    return Type({"type": base, **meaning}, base, draw)


class Generator:
    def __init__(self, random: Random, recursion: float) -> None:
        self.random = random
        self.recursion = recursion
        self.numbers = itertools.count()
        self.references: dict[str, str] = {}
        #: The records that are being defined, and the named types that are complete.
        self.enclosing: list[Type] = []
        self.defined: list[Type] = []

    def name(self, kind: str) -> str:
        return f"{self.random.choice(['shop', 'shop.eu', 'shop.españa'])}.{kind}{next(self.numbers)}"

    def named(self, schema: dict[str, Any], draw: Draw) -> Type:
        self.defined.append(Type(schema["name"], schema["name"], draw))
        return Type(schema, schema["name"], draw)

    def number(self) -> Type:
        name, bits = self.random.choice([("int", 32), ("long", 64), ("float", 32), ("double", 64)])
        draw = samples.integer if name in ("int", "long") else samples.real
        return Type(name, name, lambda _: same(draw(self.random, bits)))

    def boolean(self) -> Type:
        return Type("boolean", "boolean", lambda _: same(self.random.random() < 0.5))

    def text(self) -> Type:
        random = self.random
        match random.randrange(4):
            case 0:
                return Type("bytes", "bytes", lambda _: binary(samples.binary(random)))
            case 1:
                fixed = {"type": "fixed", "name": self.name("Fixed"), "size": 3}
                return self.named(fixed, lambda _: binary(random.randbytes(3)))
            case 2:
                enum = {"type": "enum", "name": self.name("Enum"), "symbols": ["B", "A", "c_1"]}
                return self.named(enum, lambda _: same(random.choice(enum["symbols"])))
        return Type("string", "string", lambda _: same(random.choice(STRINGS)))

    def decimal(self) -> Type:
        precision, scale = self.random.choice([(4, 0), (9, 2), (18, 18), (38, 9)])
        size = self.random.choice([None, 16])

        def draw(_: int) -> Sample:
            number, short = samples.decimal(self.random, precision, scale)
            data = short.rjust(size or 0, b"\xff" if number < 0 else b"\0")
            # Bytes that spell an amount would be mistaken for it, so they get a leading zero.
            if not size and re.fullmatch(rb"(?=.*\d)[\d+\-.,$eE ]+", data):
                data = b"\0" + data
            return same(number, standard=data.decode("latin-1"), connect=samples.Unscaled(short))

        logical = {"logicalType": "decimal", "precision": precision, "scale": scale}
        if size:
            return self.named({"type": "fixed", "name": self.name("Fixed"), "size": size, **logical}, draw)
        return Type({"type": "bytes", **logical}, "bytes", draw)

    def logical(self) -> Type:
        times = ["time-millis", "time-micros", "timestamp-millis", "timestamp-micros", "local-timestamp-millis"]
        name = self.random.choice(["date", "uuid", *times])
        base = {"date": "int", "time-millis": "int", "uuid": "string"}.get(name, "long")

        def draw(_: int) -> Sample:
            if name == "uuid":
                identifier = uuid.UUID(int=self.random.getrandbits(128))
                return same(str(identifier), native=identifier)
            if name == "date":
                day, days = samples.day(self.random)
                return same(days, native=day, sql=day.isoformat())
            units = 1000 if name.endswith("micros") else 1
            if name.startswith("time-"):
                clock, millis, text = samples.time_of_day(self.random)
                return same(millis * units, native=clock, sql=clock.isoformat("microseconds") if units > 1 else text)
            time, millis, text = samples.instant(self.random)
            text += "000" if units > 1 else ""
            return same(millis * units, native=time.replace(tzinfo=None) if "local" in name else time, sql=text)

        return Type({"type": base, "logicalType": name}, base, draw)

    def debezium(self) -> Type:
        drawn = debezium(self.random, self.random.choice(samples.DEBEZIUM))
        if drawn.label != samples.DEBEZIUM_DECIMAL:
            return drawn
        known = [it for it in self.defined if it.label == drawn.label]
        return known[0] if known else self.named(drawn.schema, drawn.draw)

    def array(self, item: Type) -> Type:
        schema = {"type": "array", "items": item.schema}
        return Type(schema, "array", lambda depth: array(several(self.random, item.draw, depth)))

    def map(self, item: Type) -> Type:
        def draw(depth: int) -> Sample:
            return struct(dict(zip(self.random.sample(STRINGS, 2), several(self.random, item.draw, depth))))

        return Type({"type": "map", "values": item.schema}, "map", draw)

    def union(self, branches: list[Type], is_nullable: bool) -> Type:
        def draw(depth: int) -> Sample:
            if is_nullable and (depth >= DEPTH_MAX or self.random.random() < 0.3):
                return same(None)
            branch = self.random.choice(branches)
            sample = branch.draw(depth)
            sample = sample._replace(standard={branch.label: sample.standard})
            name = branch.label.rpartition(".")[2]
            return sample._replace(connect={name: sample.connect}, sql={name: sample.sql}) if branches[1:] else sample

        schemas = [branch.schema for branch in branches]
        if is_nullable:
            schemas.insert(self.random.randint(0, len(schemas)), "null")
        return Type(schemas, "union", draw)

    def record(self, level: int) -> Type:
        name = self.name(self.random.choice(["Record", "Größe"]))
        members: dict[str, Type] = {}

        def draw(depth: int) -> Sample:
            return struct({field: member.draw(depth) for field, member in members.items()})

        self.enclosing.append(Type(name, name, lambda depth: recursive(draw(depth + 1))))
        for _ in range(self.random.randint(1, 3) if level else self.random.randint(4, 8)):
            members[f"{self.random.choice(samples.NAMES)}{next(self.numbers)}"] = self.any(level + 1)
        self.enclosing.pop()
        fields = [{"name": field, "type": member.schema} for field, member in members.items()]
        for field in fields:
            if field["type"] in ("long", "double") or field["type"] in (["long", "null"], ["double", "null"]):
                field["default"] = 7
        return self.named({"type": "record", "name": name, "doc": "Drawn.", "fields": fields}, draw)

    def imported(self, level: int) -> Type:
        other = Generator(self.random, self.recursion)
        other.numbers = self.numbers
        record = other.record(max(level, 2))
        self.references[record.label] = json.dumps(record.schema, ensure_ascii=False)
        return record._replace(schema=record.label)

    def single(self, level: int) -> Type:
        """Returns a type other than a union."""
        choices: list[Callable[[], Type]] = [self.number, self.boolean, self.text, self.decimal, self.logical]
        if self.defined:
            choices.append(lambda: self.random.choice(self.defined))
        if level < 3:
            choices += [lambda: self.array(self.any(level + 1)), lambda: self.map(self.any(level + 1))]
            choices += [lambda: self.record(level), lambda: self.imported(level), self.debezium]
        return self.random.choice(choices)()

    def any(self, level: int) -> Type:
        chance = self.random.random()
        if chance < self.recursion:
            again = self.random.choice(self.enclosing)
            return self.random.choice([self.array(again), self.map(again), self.union([again], True)])
        if chance < 0.3:
            return self.union([self.single(level)], True)
        if chance < 0.4 and level < 3:
            # A plain value names no branch, so the branches differ in their JSON.
            kinds: list[Callable[[], Type]] = [self.number, self.boolean, self.text, *[lambda: self.record(2)] * 2]
            branches = [kind() for kind in self.random.sample(kinds, 2)]
            # The array comes last, because fastavro takes bytes for one.
            return self.union([*branches, self.array(self.number())], self.random.random() < 0.5)
        return self.single(level)


def draw_case(seed: int, count: int) -> Case:
    generator = Generator(Random(seed), samples.recursion(seed))
    root = generator.record(0)
    if seed % 5 == 2:
        root = generator.union([root, *(generator.record(1) for _ in range(generator.random.randint(1, 2)))], False)
    text = json.dumps(root.schema, ensure_ascii=False)
    return Case("AVRO", seed, text, generator.references, [root.draw(0) for _ in range(count)])
