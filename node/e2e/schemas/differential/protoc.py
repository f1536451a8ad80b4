"""Compiles Protobuf texts with protoc."""

import functools
import importlib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory  # type: ignore[import-untyped]
from grpc_tools import protoc  # type: ignore[import-untyped]
from harness import scratch_directory

from .protobuf import json_name

MAIN = "main.proto"
#: The modules of the files that a schema may import without a reference.
BUILT_IN = [
    *(f"google.protobuf.{it}" for it in ("descriptor", "duration", "struct", "timestamp", "wrappers")),
    *(f"google.type.{it}" for it in ("date", "timeofday")),
    *(f"confluent_kafka.schema_registry.confluent.{it}" for it in ("meta", "type.decimal")),
]


@functools.cache
def workspace() -> Path:
    directory = scratch_directory()
    files = descriptor_pb2.FileDescriptorSet()
    for module in BUILT_IN:
        importlib.import_module(f"{module}_pb2").DESCRIPTOR.CopyToProto(files.file.add())
    (directory / "built-in").write_bytes(files.SerializeToString())
    return directory


def messages(types: Any) -> Iterator[Any]:
    for message in types:
        yield message
        yield from messages(message.nested_type)


def drop_json_names(file: Any) -> None:
    """Removes the JSON names that are the default."""
    for field in (field for message in messages(file.message_type) for field in message.field):
        if field.json_name == json_name(field.name):
            field.ClearField("json_name")


def compile_text(text: str, references: Mapping[str, str], has_json_names: bool = False) -> Any:
    """Returns a pool with the text as the file `MAIN`, or None if protoc refuses it and prints the reason.

    The descriptors in generated code have the JSON name of each field for Go, and not for Java or Python.
    """
    directory = workspace()
    for path, content in {**references, MAIN: text}.items():
        (directory / path).parent.mkdir(parents=True, exist_ok=True)
        (directory / path).write_text(content)
    flags = [f"--descriptor_set_in={directory}/built-in", f"--descriptor_set_out={directory}/out", "--include_imports"]
    if protoc.main(["protoc", f"-I{directory}", *flags, MAIN]) != 0:
        return None
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString((directory / "out").read_bytes()).file:
        if file.name == MAIN and not has_json_names:
            drop_json_names(file)
        pool.Add(file)
    return pool


def compile_served(text: str, references: Mapping[str, str]) -> Any:
    """Compiles a text that tidelog has printed. As Confluent's do, it may spell out the entries of a map, and use the
    options of `confluent/meta.proto` without importing it."""
    text = text.replace("option map_entry = true;", "")
    if "(confluent." in text and '"confluent/meta.proto"' not in text:
        text += 'import "confluent/meta.proto";'
    return compile_text(text, references)


def message_class(pool: Any, name: str | None) -> Any:
    """Without a name, returns the class of the first message."""
    file = pool.FindFileByName(MAIN)
    first = descriptor_pb2.FileDescriptorProto.FromString(file.serialized_pb).message_type[0].name
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(name or f"{file.package}.{first}"))


def meaning(pool: Any) -> list[str]:
    """Returns the lines of the file's descriptor, with its custom options, and in the order of the names."""
    # The descriptor's class comes from the pool if that has it, so that it knows the options.
    content = pool.FindFileByName(MAIN).serialized_pb
    try:
        file = message_class(pool, "google.protobuf.FileDescriptorProto").FromString(content)
    except KeyError:
        file = descriptor_pb2.FileDescriptorProto.FromString(content)
    file.dependency.sort()
    drop_json_names(file)
    for message in messages(file.message_type):
        if message.options.map_entry:
            message.ClearField("options")
        for members in (message.nested_type, message.enum_type, message.field):
            members.sort(key=lambda it: it.name)
    return str(file).splitlines()
