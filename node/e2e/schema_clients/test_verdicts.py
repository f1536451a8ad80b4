"""Compares stored texts and verdicts with those of Confluent's library."""

import copy
import json
import random
from collections.abc import Iterator
from typing import Any

from harness import Registry, http_request, java, run
from harness.kafka import compile_java

from .programs import execute

RANDOM_PAIRS = 300
PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
DEFAULTS: dict[str, Any] = {
    "null": None, "boolean": True, "int": 1, "long": 2**40, "float": 1.5, "double": 1e21, "bytes": "ÿ",
    "string": 'a"\n€', "array": [], "map": {}, "enum": "A", "fixed": "ab",
}
ANNOTATED: list[dict[str, Any]] = [
    {"type": "long", "logicalType": "timestamp-millis", "connect.version": 1},
    {"scale": 2, "type": "bytes", "precision": 9, "logicalType": "decimal"},
    {"type": "string", "z": {"b": 1.0, "a": [0.00001]}, "avro.java.string": "String"},
    {"type": "int"},
]


def record(*fields: object, **attributes: object) -> dict[str, Any]:
    return {"type": "record", "name": "R", "fields": list(fields), **attributes}


def field(kind: object, **attributes: object) -> dict[str, Any]:
    return {"name": "f", "type": kind, **attributes}


SPECIAL: list[object] = [
    record(field("int", default="1")),
    record(field("int", default=2**31)),
    record(field("long", default=1.0)),
    record(field("double", default="1.5")),
    record(field("double", default=3)),
    record(field("string", default=None)),
    record(field("int", order="DESCENDING", doc="")),
    record(field("int"), field("long")),
    record(field(["null", "R"], default=None), namespace="a.b", aliases=["x.Old", "Older"]),
    # A type without a namespace inside one is left out, because Confluent's normal form moves it into that namespace.
    record(field({"type": "fixed", "name": "F", "namespace": "b", "size": 0}), namespace="a"),
    record(field("int", aliases=["f"])),
    record(field({"type": "enum", "name": "b.E", "symbols": ["A"], "default": "B"})),
    record(field({"type": "enum", "name": "E", "symbols": ["1"]})),
    record(field(record(name="Inner"), default={})),
    record(field("Missing")),
    record(name="a-b"),
    record(name="größe"),
    record(name="int"),
    record(namespace="with-hyphen"),
    record(type="error"),
    ["int", "int"],
    ["int", ["long"]],
    [],
    {"type": "array"},
    {"type": {"type": "int"}},
    {"type": "bytes", "logicalType": "decimal", "precision": -1},
]


def random_type(rng: random.Random, depth: int, in_union: bool = False) -> Any:
    kinds = ["primitive"] * 3 + ["annotated", "enum", "fixed"] + ["array", "map", "record", "record", "union"] * depth
    named = {"name": f"N{rng.randrange(10**6)}", **rng.choice([{}, {"namespace": "a.b"}, {"doc": "d"}])}
    match rng.choice([kind for kind in kinds if kind != "union" or not in_union]):
        case "primitive":
            return rng.choice(PRIMITIVES)
        case "annotated":
            return dict(rng.choice(ANNOTATED))
        case "enum":
            return {"type": "enum", **named, "symbols": ["A", *rng.sample("BCD", rng.randrange(3))]}
        case "fixed":
            return {"type": "fixed", **named, "size": 2}
        case "array":
            return {"type": "array", "items": random_type(rng, depth - 1)}
        case "map":
            return {"values": random_type(rng, depth - 1), "type": "map"}
        case "union":
            return [random_type(rng, depth - 1, True) for _ in range(rng.randrange(1, 4))]
    return {**record(*(random_field(rng, name, depth - 1) for name in "abc"[: rng.randrange(4)])), **named}


def random_field(rng: random.Random, name: str, depth: int) -> dict[str, Any]:
    kind = random_type(rng, depth)
    first = kind[0] if isinstance(kind, list) else kind
    keyword = first if isinstance(first, str) else first["type"]
    default = {"default": DEFAULTS[keyword]} if keyword in DEFAULTS and rng.random() < 0.6 else {}
    return {**default, **rng.choice([{}, {"x": 1, "aliases": ["z", "y"]}]), "type": kind, "name": name}


def objects(schema: Any) -> Iterator[dict[str, Any]]:
    """Yields the fields and the types that are JSON objects."""
    if isinstance(schema, dict):
        yield schema
    for child in schema if isinstance(schema, list) else []:
        yield from objects(child)
    for key in ("type", "fields", "items", "values") if isinstance(schema, dict) else ():
        yield from objects(schema.get(key))


def change(rng: random.Random, schema: Any) -> None:
    target = rng.choice(list(objects(schema)))
    keyword = target["type"]
    is_named = keyword in ("record", "enum", "fixed")
    if "name" in target and rng.random() < 0.3:
        target["aliases"] = rng.choice([[target["name"]], []])
        target |= rng.choice([{"name": target["name"] + "2"}, {"namespace": "moved"} if is_named else {}])
    elif keyword == "record":
        target["fields"] = rng.choice([target["fields"][1:], [*target["fields"], random_field(rng, "new", 1)]])
    elif keyword == "enum":
        target |= rng.choice([{"symbols": ["A"]}, {"symbols": ["A"], "default": "A"}, {"symbols": list("DCBA")}])
    elif keyword == "fixed":
        target["size"] = 3
    elif keyword in ("array", "map"):
        target["items" if keyword == "array" else "values"] = random_type(rng, 0)
    elif "name" in target:
        target.pop("default", None)
        branches = keyword if isinstance(keyword, list) else [keyword]
        target["type"] = rng.choice([rng.choice(PRIMITIVES), [*branches, "double"], branches[-1], branches[::-1]])
    else:
        target["type"] = rng.choice(PRIMITIVES)


def pairs() -> Iterator[tuple[object, object]]:
    yield from ((it, it) for it in SPECIAL)
    rng = random.Random(1)
    for _ in range(RANDOM_PAIRS):
        old = record(*(random_field(rng, name, 2) for name in "ab"))
        new = copy.deepcopy(old)
        for _ in range(rng.randrange(1, 3)):
            change(rng, new)
        yield old, new


def own_result(registry: Registry, subject: str, old: str, new: str) -> list[str]:
    """Returns the fields that AvroVerdicts.java prints."""
    texts = []
    for name, query in ((subject, ""), (f"{subject}-normal", "?normalize=true")):
        status, body = http_request("POST", f"{registry.url}/subjects/{name}/versions{query}", {"schema": old})
        if status == 422:
            return ["invalid"]
        texts.append(http_request("GET", f"{registry.url}/schemas/ids/{body['id']}")[1]["schema"])
    path = f"compatibility/subjects/{subject}/versions/latest"
    status, body = http_request("POST", f"{registry.url}/{path}", {"schema": new})
    return [*texts, "invalid" if status == 422 else json.dumps(body["is_compatible"])]


def test_avro_texts_and_verdicts(registry: Registry) -> None:
    cases = [(json.dumps(old), json.dumps(new)) for old, new in pairs()]
    command = java(*compile_java("schemas/AvroVerdicts.java", "avro-verdicts.xml"))
    lines = run(*command, "AvroVerdicts", stdin="".join(f"{old}\t{new}\n" for old, new in cases)).splitlines()
    expected = [line.split("\t") for line in lines]
    assert all(sum(it[-1] == verdict for it in expected) >= 20 for verdict in ("true", "false", "invalid"))
    differences = []
    for number, (case, theirs) in enumerate(zip(cases, expected, strict=True)):
        if (ours := own_result(registry, f"s{number}", *case)) != theirs:
            fields = [f"ours:   {a}\ntheirs: {b}" for a, b in zip(ours, theirs) if a != b]
            differences.append("\n".join([*case, *fields]))
    assert not differences, f"{len(differences)} differ:\n" + "\n\n".join(differences[:20])


def test_protobuf_that_protoc_refuses_has_confluents_text(registry: Registry) -> None:
    bodies = [
        'option (tags) = ["a", "b"]; message M { int32 a = 1 [(tags) = ["c"]]; }',
        "enum A { ONE = 1; } enum B { ZERO = 0; ONE = 1; ALSO = 1; } enum Empty {}",
        "message M { reserved 1 to 3; int32 id = 2; int32 ID = 4; }",
        'import "../unused.proto"; message M { int32 a = 1 [default = 5]; }',
        "message M {} extend M { int32 more = 7; }",
        'import "google/type/date.proto"; import "google/type/date.proto"; message M { int32 a = 1 [packed = true]; }',
    ]
    texts = [f'syntax = "proto3"; {body}' for body in bodies]
    for number, theirs in enumerate(execute("java", registry.url, [{"print": text} for text in texts])):
        body = {"schemaType": "PROTOBUF", "schema": texts[number]}
        assert http_request("POST", f"{registry.url}/subjects/p{number}/versions", body)[0] == 200
        ours = http_request("GET", f"{registry.url}/subjects/p{number}/versions/1")[1]["schema"]
        assert ours.split() == theirs["text"].split()
