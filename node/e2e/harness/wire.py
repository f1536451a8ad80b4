"""Sends single Kafka requests. The codec is driven by the message definitions in the jar of kafka-clients.

A message is a dictionary with Kafka's field names. A missing field takes its default, and a field that the version does
not have is left out, so one dictionary serves all versions. Tagged fields are read but not written.
"""

import io
import json
import pathlib
import re
import socket
import struct
import time
import zipfile
from typing import Any

Message = dict[str, Any]

FIXED = {"bool": ">?", "int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "int64": ">q", "float64": ">d",
         "uuid": "16s"}


def versions(text: str) -> range:
    if text == "none":
        return range(0)
    first, _, last = text.replace("+", "-999").partition("-")
    return range(int(first), int(last or first) + 1)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(source: io.BytesIO) -> int:
    (byte,) = source.read(1)
    return byte if byte < 128 else byte & 127 | read_varint(source) << 7


def read_fixed(source: io.BytesIO, kind: str) -> Any:
    return struct.unpack(FIXED[kind], source.read(struct.calcsize(FIXED[kind])))[0]


def default(field: Message) -> object:
    text = str(field.get("default", "")).lower()
    if text == "null":
        return None
    if field["type"] == "bool":
        return text == "true"
    if field["type"].startswith(("int", "uint", "float")):
        return int(text or "0", 0)
    return b""


class Codec:
    """Encodes and decodes one version of one message. Its outermost structure has the type `Body`."""

    def __init__(self, definition: Message, version: int) -> None:
        self.version = version
        self.flexible = version in versions(definition["flexibleVersions"])
        self.structures: dict[str, list[Message]] = {}
        self.names: dict[str, set[str]] = {}
        self.define("Body", definition["fields"])
        for common in definition.get("commonStructs", []):
            self.define(common["name"], common["fields"])

    def define(self, kind: str, fields: list[Message]) -> None:
        self.names[kind] = {field["name"] for field in fields}
        self.structures[kind] = [field for field in fields if self.version in versions(field["versions"])]
        for field in fields:
            if "fields" in field:
                self.define(field["type"].removeprefix("[]"), field["fields"])

    def encode(self, kind: str, value: Any) -> bytes:
        if kind in FIXED:
            return struct.pack(FIXED[kind], value)
        if kind in self.structures:
            assert value.keys() <= self.names[kind], f"{kind} has no fields {value.keys() - self.names[kind]}"
            fields = (field for field in self.structures[kind] if "tag" not in field)
            parts = (self.encode_field(it, value.get(it["name"], default(it))) for it in fields)
            return b"".join(parts) + b"\0" * self.flexible
        value = value.encode() if isinstance(value, str) else value
        length = -1 if value is None else len(value)
        prefix = varint(length + 1) if self.flexible else struct.pack(">h" if kind == "string" else ">i", length)
        if kind.startswith("[]"):
            return prefix + b"".join(self.encode(kind[2:], item) for item in value or [])
        return prefix + (value or b"")

    def is_nullable_structure(self, field: Message) -> bool:
        return field["type"] in self.structures and self.version in versions(field.get("nullableVersions", "none"))

    def encode_field(self, field: Message, value: Any) -> bytes:
        if not self.is_nullable_structure(field):
            return self.encode(field["type"], value)
        return b"\xff" if value is None else b"\1" + self.encode(field["type"], value)

    def decode(self, kind: str, source: io.BytesIO) -> Any:
        if kind in FIXED:
            return read_fixed(source, kind)
        if kind in self.structures:
            return self.decode_structure(self.structures[kind], source)
        prefix = "int16" if kind == "string" else "int32"
        length = read_varint(source) - 1 if self.flexible else read_fixed(source, prefix)
        if length < 0:
            return None
        if kind.startswith("[]"):
            return [self.decode(kind[2:], source) for _ in range(length)]
        return source.read(length).decode() if kind == "string" else source.read(length)

    def decode_structure(self, fields: list[Message], source: io.BytesIO) -> Message:
        message = {}
        for field in fields:
            if "tag" not in field:
                is_null = self.is_nullable_structure(field) and read_fixed(source, "int8") < 0
                message[field["name"]] = None if is_null else self.decode(field["type"], source)
        for _ in range(read_varint(source) if self.flexible else 0):
            tag = read_varint(source)
            content = io.BytesIO(source.read(read_varint(source)))
            message |= {it["name"]: self.decode(it["type"], content) for it in fields if it.get("tag") == tag}
        return message


class Protocol:
    """The definitions of all requests and responses."""

    def __init__(self, jars: pathlib.Path) -> None:
        with zipfile.ZipFile(next(jars.glob("kafka-clients-*.jar"))) as jar:
            texts = [jar.read(it).decode() for it in jar.namelist() if it.endswith(("Request.json", "Response.json"))]
        self.definitions = {it["name"]: it for it in (json.loads(re.sub(r"(?m)^\s*//.*", "", it)) for it in texts)}
        self.keys = {re.sub("(Request|Response)$", "", name): it["apiKey"] for name, it in self.definitions.items()}
        self.codecs: dict[tuple[str, int], Codec] = {}

    def codec(self, name: str, version: int) -> Codec:
        if (name, version) not in self.codecs:
            self.codecs[name, version] = Codec(self.definitions[name], version)
        return self.codecs[name, version]

    def encode_request(self, api: str, version: int, request: Message) -> bytes:
        """Returns the header and the body, without the length of the frame."""
        codec = self.codec(f"{api}Request", version)
        header = struct.pack(">hhih4s", self.keys[api], version, 0, 4, b"wire") + b"\0" * codec.flexible
        return header + codec.encode("Body", request)

    def decode_response(self, api: str, version: int, frame: bytes) -> Message:
        """Takes the header and the body, without the length of the frame."""
        codec = self.codec(f"{api}Response", version)
        source = io.BytesIO(frame)
        source.seek(5 if codec.flexible and api != "ApiVersions" else 4)
        response: Message = codec.decode("Body", source)
        assert not source.read(), f"the response to {api} version {version} has trailing bytes"
        return response


class Connection:
    """A connection to a listener on this machine. A user logs in with PLAIN."""

    def __init__(self, protocol: Protocol, port: int, user: str = "", password: str = "") -> None:
        self.protocol, self.port, self.user, self.password = protocol, port, user, password
        self.connect()

    def connect(self) -> None:
        """Opens a new connection in place of the current one."""
        self.socket = socket.create_connection(("127.0.0.1", self.port), timeout=120)
        self.reader = self.socket.makefile("rb")
        self.last_request = b""
        if not self.user:
            return
        self.call("SaslHandshake", 1, {"Mechanism": "PLAIN"})
        response = self.call("SaslAuthenticate", 2, {"AuthBytes": f"\0{self.user}\0{self.password}"})
        assert response["ErrorCode"] == 0, f"{self.user} cannot log in: {response}"

    def call(self, api: str, version: int, request: Message) -> Message:
        """Returns the response, or raises ConnectionError if the broker closes the connection."""
        self.last_request = self.protocol.encode_request(api, version, request)
        self.socket.sendall(struct.pack(">i", len(self.last_request)) + self.last_request)
        if not (length := self.reader.read(4)):
            raise ConnectionError(f"the broker closed the connection after {api} version {version}")
        return self.protocol.decode_response(api, version, self.reader.read(int.from_bytes(length, "big")))


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def batch(producer_id: int = -1, epoch: int = -1, transactional: bool = False, value: bytes = b"x") -> bytes:
    """Returns a batch of one record, which is the first of its producer."""
    now, sequence = int(time.time() * 1000), min(producer_id, 0)
    record = b"\0\0\0\x01" + varint(2 * len(value)) + value + b"\0"
    record = varint(2 * len(record)) + record
    body = struct.pack(">hiqqqhii", 16 * transactional, 0, now, now, producer_id, epoch, sequence, 1) + record
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body
