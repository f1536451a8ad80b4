"""Draws backward compatible versions of a schema, and models what one version reads of the records of another."""

import itertools
import json
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from . import avro, json_schema, protobuf, samples
from .samples import DEBEZIUM, DEBEZIUM_DECIMAL, STRINGS, AnyOf, Case, JsonText, same, to_base64

VARINTS = ["int", "long", "boolean", "enum"]
TEXTS = {"string": ["bytes"], "bytes": ["string"]}
#: The types that a type may become.
PROMOTIONS = {
    "AVRO": {"int": ["long", "double"], "long": ["double"], **TEXTS},
    "PROTOBUF": dict.fromkeys(VARINTS, VARINTS) | TEXTS,
    "JSON": {"int": ["double"], "long": ["double"]},
}


@dataclass(frozen=True)
class Field:
    #: Identifies the field in all versions.
    number: int
    name: str
    #: As Avro names it, or one of Debezium's.
    type: str
    #: The types of the field in all versions, which share this set.
    history: set[str]
    is_nullable: bool
    members: list[Field]
    aliases: tuple[str, ...] = ()
    symbols: int = 2
    #: Whether there is a second branch, `boolean`. No value takes it, because the other versions could not hold it.
    is_union: bool = False
    is_repeated: bool = False
    oneof: str = ""

    @property
    def label(self) -> str:
        return f"{self.type.title()}{self.number}" if self.type in ("record", "enum") else self.type

    def symbol(self, number: int) -> str:
        return f"S{self.number}_{number}"


#: A record: each field of the writer with its value, by number.
Values = dict[int, tuple[Field, Any]]


def oneofs(fields: list[Field]) -> list[str]:
    return list(dict.fromkeys(it.oneof for it in fields if it.oneof))


class Generator:
    def __init__(self, schema_type: str, seed: int) -> None:
        self.schema_type = schema_type
        self.seed = seed
        self.random = Random(seed)
        self.numbers = itertools.count(1)
        self.has_root_union = schema_type == "AVRO" and seed % 4 == 3

    def name(self) -> str:
        # protoc takes only ASCII.
        starts = [it for it in samples.NAMES if it.isascii() or self.schema_type != "PROTOBUF"]
        return f"{self.random.choice(starts)}{next(self.numbers)}"

    def field(self, level: int, kind: str = "") -> Field:
        kinds = [*VARINTS, "string", *PROMOTIONS[self.schema_type], self.random.choice(DEBEZIUM)]
        kind = kind or self.random.choice(kinds + ["record"] * (2 - level))
        members = [self.field(level + 1) for _ in range(3 if kind == "record" else 0)]
        return Field(next(self.numbers), self.name(), kind, {kind}, self.random.random() < 0.5, members)

    def change(self, field: Field, level: int) -> list[Field]:
        """Returns the fields that replace a field in the next version."""
        if field.members:
            field = replace(field, members=self.evolve(field.members, level + 1))
        added = replace(self.field(level), is_nullable=True)
        promoted = self.random.choice(PROMOTIONS[self.schema_type].get(field.type, [field.type]))
        changes = [[field], [field, added], [replace(field, type=promoted, symbols=field.symbols + 1)]]
        if self.schema_type != "JSON":
            # A field with a default may list only its last name: the registry compares with the last version.
            earlier = () if field.is_nullable and self.random.random() < 0.5 else field.aliases
            changes.append([replace(field, name=self.name(), aliases=(*earlier, field.name))])
            changes += [] if field.oneof or field.members else [[]]
        if self.schema_type == "PROTOBUF":
            oneof = "" if field.oneof else f"choice{next(self.numbers)}"
            if not field.is_repeated:
                changes.append([replace(it, oneof=oneof, is_nullable=True) for it in (field, added)])
            if field.type in TEXTS and not field.oneof:
                changes.append([replace(field, is_repeated=not field.is_repeated)])
        elif field.type in ("int", "long") or self.schema_type == "AVRO" and field.type not in ("boolean", *DEBEZIUM):
            changes += [[replace(field, is_union=True)], [replace(field, is_nullable=True)]]
        changed = self.random.choice(changes)
        field.history.update(it.type for it in changed[:1])
        return changed

    def evolve(self, fields: list[Field], level: int = 0) -> list[Field]:
        changed = [it for field in fields for it in self.change(field, level)] or fields
        return self.random.sample(changed, len(changed)) if self.random.random() < 0.5 else changed

    def value(self, field: Field) -> Any:
        """Returns a value that each version's type can hold. For Debezium's types, it is a sample and its meaning."""
        if field.members:
            return self.values(field.members)
        if field.type in DEBEZIUM:
            sample, meaning = samples.debezium(self.random, field.type)
            return (sample, meaning) if sample.plain or field.is_nullable else self.value(field)
        # Protobuf does not write the zero of a field without presence, so a later version would find it unset.
        first = 0 if field.is_nullable else 1
        if field.type in TEXTS:
            return self.random.choice(STRINGS[first:])
        if field.history & {"boolean", "enum"}:
            return self.random.randrange(first, field.symbols if field.history == {"enum"} else 2)
        return samples.integer(self.random, 64 if field.history == {"long"} else 32) or first

    def values(self, fields: list[Field]) -> Values:
        chosen = [self.random.choice([it for it in fields if it.oneof == name]) for name in oneofs(fields)]
        unset = [it for it in fields if it.oneof and it not in chosen or it.is_nullable and self.random.random() < 0.2]
        return {it.number: (it, None if it in unset else self.value(it)) for it in fields}

    def read_value(self, field: Field, written: Field, value: Any, form: str) -> Any:
        if field.type in DEBEZIUM:
            plain = value[0].plain
            if field.type == DEBEZIUM_DECIMAL:
                plain = plain | {"value": self.read_bytes(value[0].native["value"], form)}
            return {name.upper(): plain[name] for name in plain} if form == "sql" and isinstance(plain, dict) else plain
        match field.type:
            case "record":
                return self.read_record(field.members, value, form)
            case "bytes":
                return self.read_bytes(value.encode(), form)
            case "enum" if form == "sql" and written.type != "enum":
                # The column of an enum is a STRING, and has no symbols.
                return AnyOf([field.symbol(value), json.dumps(self.read_value(written, written, value, form))])
            case "enum":
                return field.symbol(value)
        return bool(value) if field.type == "boolean" else float(value) if field.type == "double" else value

    def read_bytes(self, data: bytes, form: str) -> Any:
        if self.schema_type == "AVRO" and form in ("native", "plain"):
            return data if form == "native" else data.decode("latin-1")
        return to_base64(data)

    def default(self, field: Field) -> Any:
        """Returns what SQL reads if a record's schema lacks the field. Only Protobuf has drawn defaults besides null."""
        if self.schema_type != "PROTOBUF":
            return None
        if field.is_repeated:
            return []
        if field.is_nullable or field.oneof or field.members or field.type == DEBEZIUM_DECIMAL:
            return None
        return {"string": "", "bytes": "", "boolean": False, "enum": field.symbol(0)}.get(field.type, 0)

    def read_record(self, fields: list[Field], values: Values, form: str) -> dict[str, Any]:
        is_tabular = form in ("connect", "sql")
        spell = str.upper if form == "sql" else str
        record: dict[str, Any] = {}
        for field in fields:
            written, value = values.get(field.number, (None, None))
            # Avro's schema resolution knows only the reader's aliases.
            is_lost = written and written.name not in (field.name, *field.aliases)
            if not written or value is None or is_lost and (self.schema_type, form) == ("AVRO", "connect"):
                if form == "sql" and not written and (default := self.default(field)) is not None:
                    record[spell(field.name)] = default
                elif field.is_repeated and (written or form != "sql"):
                    is_list = form != "sql" or written and written.is_repeated
                    record[spell(field.name)] = [] if is_list else AnyOf([None, []])
                elif self.schema_type == "AVRO":
                    record[spell(field.name)] = None
                continue
            value = self.read_value(field, written, value, form)
            if field.is_union and is_tabular and self.schema_type == "JSON":
                value = JsonText(value) if form == "sql" else {"io.confluent.connect.json.OneOf.field.0": value}
            elif field.is_union and is_tabular:
                value = {spell(field.label): value}
            parent = record
            if field.oneof and is_tabular:
                parent = record.setdefault(spell(f"{field.oneof}_{oneofs(fields).index(field.oneof)}"), {})
            parent[spell(field.name)] = [value] if field.is_repeated else value
        return record

    def read(self, fields: list[Field], values: Values, form: str) -> Any:
        """Returns what a reader with these fields gets of a record, in one of the forms of a `Sample`."""
        record = self.read_record(fields, values, form)
        branch = {"connect": "Root", "sql": "ROOT"}.get(form)
        return {branch: record} if self.has_root_union and branch else record

    def avro_record(self, name: str, fields: list[Field], defined: set[str]) -> dict[str, Any]:
        def declare(field: Field) -> dict[str, Any]:
            schema: Any = field.type
            if field.members:
                schema = self.avro_record(field.label, field.members, defined)
            elif field.type == "enum":
                schema = {"type": "enum", "name": field.label, "symbols": [*map(field.symbol, range(field.symbols))]}
            elif field.type in DEBEZIUM and field.type not in defined:
                schema = avro.debezium(self.random, field.type).schema
                defined.update({field.type} & {DEBEZIUM_DECIMAL})
            branches = ["null"] * field.is_nullable + [schema] + ["boolean"] * field.is_union
            declared = {"name": field.name, "type": branches if branches[1:] else schema, "aliases": field.aliases}
            return declared | ({"default": None} if field.is_nullable else {})

        return {"type": "record", "name": name, "fields": [declare(it) for it in fields]}

    def json_object(self, fields: list[Field]) -> dict[str, Any]:
        def declare(field: Field) -> dict[str, Any]:
            names = {"int": "integer", "long": "integer", "double": "number"}
            schema: dict[str, Any] = {"type": names.get(field.type, field.type)}
            if field.members:
                schema = self.json_object(field.members)
            elif field.type == "enum":
                schema = {"type": "string", "enum": [*map(field.symbol, range(field.symbols))]}
            elif field.type in DEBEZIUM:
                schema = json_schema.debezium(self.random, field.type).schema
            return {"oneOf": [schema, {"type": "boolean"}]} if field.is_union else schema

        properties = {it.name: declare(it) for it in fields}
        required = [it.name for it in fields if not it.is_nullable]
        return {"type": "object", "properties": properties, "required": required, "additionalProperties": False}

    def message(self, name: str, fields: list[Field]) -> str:
        def declare(field: Field) -> str:
            kind = {"int": "int32", "long": "int64", "boolean": "bool"}.get(field.type, field.label)
            options = ""
            if field.type in DEBEZIUM:
                known = protobuf.debezium(self.random, field.type)
                kind, options = known.name, f" [{known.options[0]}]"
            label = "repeated " if field.is_repeated else "optional " * (field.is_nullable and not field.oneof)
            return f"{label}{kind} {field.name} = {field.number}{options};"

        lines = [declare(it) for it in fields if not it.oneof]
        for oneof in oneofs(fields):
            lines.append(f"oneof {oneof} {{ {' '.join(declare(it) for it in fields if it.oneof == oneof)} }}")
        lines += [self.message(it.label, it.members) for it in fields if it.members]
        for field in (it for it in fields if it.type == "enum"):
            symbols = " ".join(f"{field.symbol(it)} = {it};" for it in range(field.symbols))
            lines.append(f"enum {field.label} {{ {symbols} }}")
        return f"message {name} {{\n  " + "\n".join(lines).replace("\n", "\n  ") + "\n}"

    def case(self, fields: list[Field], records: list[Values]) -> Case:
        if self.schema_type == "PROTOBUF":
            head = 'syntax = "proto3";\npackage shop;\nimport "confluent/meta.proto";'
            text = "\n".join([head, self.message("Root", fields), protobuf.DECIMAL_MESSAGE])
        elif self.schema_type == "JSON":
            text = json.dumps(self.json_object(fields) | {"title": "Root"}, ensure_ascii=False)
        else:
            root = self.avro_record("Root", fields, set())
            other = {"type": "record", "name": "Other", "fields": [{"name": "id", "type": "long"}]}
            text = json.dumps([other, root] if self.has_root_union else root, ensure_ascii=False)
        return Case(self.schema_type, self.seed, text, {}, [same(self.read(fields, it, "native")) for it in records])
