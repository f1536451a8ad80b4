"""Draws JSON Schemas and their values."""

import itertools
import json
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

from . import samples
from .samples import DEPTH_MAX, STRINGS, Case, Draw, JsonText, Sample, array, recursive, same, several, struct

DRAFTS = {
    "http://json-schema.org/draft-07/schema#": "definitions",
    "https://json-schema.org/draft/2019-09/schema": "$defs",
    "https://json-schema.org/draft/2020-12/schema": "$defs",
}


class Type(NamedTuple):
    schema: dict[str, Any]
    draw: Draw
    #: Connect and SQL cannot tell a null from a missing property, so a property is never both nullable and missing.
    is_nullable: bool = False


def debezium(random: Random, name: str) -> Type:
    def draw(_: int) -> Sample:
        return same(samples.debezium(random, name)[0].plain)

    meaning = {"title": name, "connect.version": 1}
    if name == samples.DEBEZIUM_DECIMAL:
        parts = {"scale": ("integer", "int32"), "value": ("string", "bytes")}
        properties = {part: {"type": it[0], "connect.type": it[1]} for part, it in parts.items()}
        return Type({"type": "object", "properties": properties, **meaning}, draw)
    return Type({"type": "integer", "connect.type": f"int{samples.DEBEZIUM_TIMES[name][0]}", **meaning}, draw)


class Generator:
    def __init__(self, random: Random, recursion: float, draft: str) -> None:
        self.random = random
        self.recursion = recursion
        self.draft = draft
        self.numbers = itertools.count()
        self.references: dict[str, str] = {}
        self.definitions: dict[str, Any] = {}
        #: The references to the objects that are being defined.
        self.enclosing: list[Type] = []

    def integer(self) -> Type:
        bits = self.random.choice([32, 64, None])
        schema = {"type": "integer"} | ({"connect.type": f"int{bits}"} if bits else {})
        return Type(schema, lambda _: same(samples.integer(self.random, bits or 64)))

    def number(self) -> Type:
        return Type({"type": "number"}, lambda _: same(samples.real(self.random, 64)))

    def boolean(self) -> Type:
        return Type({"type": "boolean"}, lambda _: same(self.random.random() < 0.5))

    def text(self) -> Type:
        choices: list[tuple[dict[str, Any], tuple[str, ...]]] = [
            ({"type": "string"}, STRINGS),
            ({"type": "string", "maxLength": 40, "description": "Drawn."}, STRINGS),
            ({"type": "string", "pattern": r"^[a-z]+\d?$"}, ("a", "bc1")),
            ({"type": "string", "format": "date-time"}, ("2024-05-03T10:15:00+02:00",)),
            ({"type": "string", "enum": ["b", "a a"]}, ("b", "a a")),
            ({"enum": ["b", "1"]}, ("b", "1")),
            ({"const": "c"}, ("c",)),
        ]
        schema, values = self.random.choice(choices)
        return Type(schema, lambda _: same(self.random.choice(values)))

    def logical(self) -> Type:
        name, bits = self.random.choice([("Date", 32), ("Time", 32), ("Timestamp", 64)])

        def draw(_: int) -> Sample:
            if name == "Date":
                day, days = samples.day(self.random)
                return same(days, sql=day.isoformat())
            millis, text = (samples.time_of_day if name == "Time" else samples.instant)(self.random)[1:]
            return same(millis, sql=text)

        title = f"org.apache.kafka.connect.data.{name}"
        return Type({"type": "integer", "title": title, "connect.type": f"int{bits}", "connect.version": 1}, draw)

    def array(self, item: Type) -> Type:
        schema = {"type": "array", "items": item.schema}
        return Type(schema, lambda depth: array(several(self.random, item.draw, depth)))

    def map(self, item: Type) -> Type:
        def draw(depth: int) -> Sample:
            return struct(dict(zip(self.random.sample(STRINGS, 2), several(self.random, item.draw, depth))))

        return Type({"type": "object", "connect.type": "map", "additionalProperties": item.schema}, draw)

    def nullable(self, inner: Type) -> Type:
        def draw(depth: int) -> Sample:
            return same(None) if depth >= DEPTH_MAX or self.random.random() < 0.3 else inner.draw(depth)

        schemas = [{keyword: [{"type": "null"}, inner.schema]} for keyword in ("oneOf", "anyOf")]
        if "type" in inner.schema and not inner.schema.keys() & {"enum", "allOf"}:
            schemas.append(inner.schema | {"type": [inner.schema["type"], "null"]})
        return Type(self.random.choice(schemas), draw, True)

    def union(self) -> Type:
        branches = self.random.sample([self.integer(), self.boolean(), self.array(self.number())], 2)

        def draw(depth: int) -> Sample:
            index = self.random.randrange(len(branches))
            sample = branches[index].draw(depth)
            connect = {f"io.confluent.connect.json.OneOf.field.{index}": sample.connect}
            return sample._replace(connect=connect, sql=JsonText(sample.plain))

        return Type({self.random.choice(["oneOf", "anyOf"]): [branch.schema for branch in branches]}, draw)

    def object(self, level: int, pointer: str | None = None) -> Type:
        """With a `pointer` to itself, the object may be recursive."""
        members: dict[str, Type] = {}
        required: list[str] = []

        def draw(depth: int) -> Sample:
            present = [name for name, it in members.items() if name in required or it.is_nullable]
            present += [name for name in members if name not in present and self.random.random() < 0.7]
            return struct({name: members[name].draw(depth) for name in present})

        def part(names: list[str]) -> dict[str, Any]:
            properties = {name: members[name].schema for name in names}
            return {"type": "object", "properties": properties, "required": [it for it in names if it in required]}

        if pointer:
            self.enclosing.append(Type({"$ref": pointer}, lambda depth: recursive(draw(depth + 1))))
        for _ in range(self.random.randint(2, 3) if level else self.random.randint(4, 8)):
            name = f"{self.random.choice([*samples.NAMES, 'with-dash'])}{next(self.numbers)}"
            members[name] = self.any(level + 1)
            required += [name] if self.random.random() < 0.5 else []
        if pointer:
            self.enclosing.pop()
        first, *others = members
        schemas = [part([first, *others]), part([first, *others]) | {"additionalProperties": False}]
        schemas += [{"allOf": [part([first]), part(others)]}, part(others) | {"allOf": [part([first])]}]
        return Type(self.random.choices(schemas, [3, 3, 1, 1])[0], draw)

    def defined(self, level: int) -> Type:
        name = f"Type{next(self.numbers)}"
        pointer = f"#/{DRAFTS[self.draft]}/{name}"
        self.definitions[name], draw, _ = self.object(level, pointer)
        return Type({"$ref": pointer}, draw)

    def imported(self) -> Type:
        other = Generator(self.random, self.recursion, self.draft)
        other.numbers = self.numbers
        name = f"type{next(self.numbers)}.json"
        root = other.object(2, "#")
        self.references[name] = other.document(root)
        return Type({"$ref": name}, root.draw)

    def single(self, level: int) -> Type:
        choices: list[Callable[[], Type]] = [self.integer, self.number, self.boolean, self.text, self.logical]
        choices.append(lambda: debezium(self.random, self.random.choice(samples.DEBEZIUM)))
        if level < 3:
            choices += [lambda: self.array(self.any(level + 1)), lambda: self.map(self.any(level + 1))]
            choices += [lambda: self.object(level), lambda: self.defined(level), self.imported]
        return self.random.choice(choices)()

    def any(self, level: int) -> Type:
        chance = self.random.random()
        if chance < self.recursion:
            again = self.random.choice(self.enclosing)
            return self.random.choice([self.array(again), self.nullable(again)])
        if chance < 0.3:
            return self.nullable(self.single(level))
        return self.union() if chance < 0.36 else self.single(level)

    def document(self, root: Type) -> str:
        definitions = {DRAFTS[self.draft]: self.definitions} if self.definitions else {}
        return json.dumps({"$schema": self.draft, "title": f"Type{next(self.numbers)}", **root.schema, **definitions})


def draw_case(seed: int, count: int) -> Case:
    random = Random(seed)
    generator = Generator(random, samples.recursion(seed), random.choice(list(DRAFTS)))
    root = generator.object(0, "#")
    return Case("JSON", seed, generator.document(root), generator.references, [root.draw(0) for _ in range(count)])
