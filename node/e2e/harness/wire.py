"""Encodes and decodes Kafka's messages and record batches, and sends single requests.

The codec is driven by the message definitions in the jar of kafka-clients, so it shares nothing with tidelog's. A
message is a dictionary with Kafka's field names. A missing field takes its default, and a field that the version does
not have is left out, so one dictionary serves all versions. Tagged fields are read but not written.

The records of a decoded message are slices of its frame, so a memoryview avoids their copy.
"""

import functools
import json
import re
import socket
import struct
import time
import zipfile
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple, Self

from crc32c import crc32c

from .install import jars
from .process import TIMEOUT

Message = dict[str, Any]
Buffer = bytes | bytearray | memoryview

LAYOUTS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d",
           "uuid": "16s"}
FIXED = {kind: struct.Struct(f">{layout}") for kind, layout in LAYOUTS.items()}
INT8, INT16, INT32 = FIXED["int8"], FIXED["int16"], FIXED["int32"]
NO_TAGS = b"\0"
#: The most buffers that sendmsg(2) accepts.
IOV_MAX = 1024
BATCH_HEADER_BYTES = 61
#: The attribute of a batch that belongs to a transaction.
TRANSACTIONAL = 16


@functools.cache
def definitions() -> dict[str, Message]:
    """Returns the definitions of all requests and responses by name. The first call may download the jar."""
    with zipfile.ZipFile(next(jars("pom.xml").glob("kafka-clients-*.jar"))) as jar:
        texts = [jar.read(it).decode() for it in jar.namelist() if it.endswith(("Request.json", "Response.json"))]
    return {it["name"]: it for it in (json.loads(re.sub(r"(?m)^\s*//.*", "", text)) for text in texts)}


def api_key(api: str) -> int:
    return int(definitions()[f"{api}Request"]["apiKey"])


def api_names() -> dict[int, str]:
    return {it["apiKey"]: name.removesuffix("Request") for name, it in definitions().items() if it["type"] == "request"}


def versions(text: str) -> range:
    if text == "none":
        return range(0)
    first, _, last = text.replace("+", "-999").partition("-")
    return range(int(first), int(last or first) + 1)


def unsigned_varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + unsigned_varint(number >> 7)


def varint(number: int) -> bytes:
    return unsigned_varint(number << 1 ^ number >> 63)


def default(field: Message) -> object:
    text = str(field.get("default", "")).lower()
    if text == "null":
        return None
    if field["type"] == "bool":
        return text == "true"
    if field["type"].startswith(("int", "uint", "float")):
        return int(text or "0", 0)
    return b""


class Reader:
    def __init__(self, data: Buffer, position: int = 0) -> None:
        self.data = data
        self.position = position

    def take(self, length: int) -> Buffer:
        self.position += length
        return self.data[self.position - length:self.position]

    def fixed(self, layout: struct.Struct) -> Any:
        (value,) = layout.unpack_from(self.data, self.position)
        self.position += layout.size
        return value

    def unsigned_varint(self) -> int:
        (byte,) = self.take(1)
        return byte if byte < 128 else byte & 127 | self.unsigned_varint() << 7


class Field(NamedTuple):
    name: str
    kind: str
    default: object
    #: Only a type of fixed size has a layout.
    layout: struct.Struct | None
    is_nullable_structure: bool


class Codec:
    """Encodes and decodes one version of one message. Its outermost structure has the type `Body`."""

    def __init__(self, definition: Message, version: int) -> None:
        self.version = version
        self.flexible = version in versions(definition["flexibleVersions"])
        self.structures: dict[str, list[Field]] = {}
        self.tagged: dict[tuple[str, int], Message] = {}
        self.names: dict[str, set[str]] = {}
        self.define("Body", definition["fields"])
        for common in definition.get("commonStructs", []):
            self.define(common["name"], common["fields"])

    def define(self, kind: str, fields: list[Message]) -> None:
        self.names[kind] = {field["name"] for field in fields}
        self.structures[kind] = []
        for field in fields:
            own_kind = field["type"]
            if "fields" in field:
                self.define(own_kind.removeprefix("[]"), field["fields"])
            if self.version not in versions(field["versions"]):
                continue
            if "tag" in field:
                self.tagged[kind, int(field["tag"])] = field
                continue
            # Kafka capitalizes the names of structures, and only those.
            is_nullable = own_kind[0].isupper() and self.version in versions(field.get("nullableVersions", "none"))
            layout = FIXED.get(own_kind)
            self.structures[kind].append(Field(field["name"], own_kind, default(field), layout, is_nullable))

    def encode(self, message: Message) -> bytes:
        out = bytearray()
        self.write_structure("Body", message, out)
        return bytes(out)

    def write_structure(self, kind: str, message: Message, out: bytearray) -> None:
        assert message.keys() <= self.names[kind], f"{kind} has no fields {message.keys() - self.names[kind]}"
        for name, own_kind, absent, layout, is_nullable_structure in self.structures[kind]:
            value = message.get(name, absent)
            if layout:
                out += layout.pack(value)
            elif not is_nullable_structure:
                self.write(own_kind, value, out)
            elif value is None:
                out += INT8.pack(-1)
            else:
                out += INT8.pack(1)
                self.write_structure(own_kind, value, out)
        if self.flexible:
            out += NO_TAGS

    def write(self, kind: str, value: Any, out: bytearray) -> None:
        if kind in self.structures:
            self.write_structure(kind, value, out)
        elif kind in FIXED:
            out += FIXED[kind].pack(value)
        elif value is None:
            out += self.length(kind, -1)
        elif kind[0] == "[":
            out += self.length(kind, len(value))
            for item in value:
                self.write(kind[2:], item, out)
        else:
            data = value.encode() if isinstance(value, str) else value
            out += self.length(kind, len(data))
            out += data

    def length(self, kind: str, length: int) -> bytes:
        return unsigned_varint(length + 1) if self.flexible else (INT16 if kind == "string" else INT32).pack(length)

    def decode(self, data: Buffer, start: int = 0) -> Message:
        source = Reader(data, start)
        message = self.read_structure("Body", source)
        assert source.position == len(data), f"a message of {len(data)} bytes ends at {source.position}: {message}"
        return message

    def read_structure(self, kind: str, source: Reader) -> Message:
        message = {}
        for name, own_kind, _, layout, is_nullable_structure in self.structures[kind]:
            if layout:
                message[name] = source.fixed(layout)
            elif is_nullable_structure and source.fixed(INT8) < 0:
                message[name] = None
            else:
                message[name] = self.read(own_kind, source)
        if self.flexible:
            for _ in range(source.unsigned_varint()):
                field = self.tagged.get((kind, source.unsigned_varint()))
                content = source.take(source.unsigned_varint())
                if field:
                    message[field["name"]] = self.read(field["type"], Reader(content))
        return message

    def read(self, kind: str, source: Reader) -> Any:
        if kind in self.structures:
            return self.read_structure(kind, source)
        if kind in FIXED:
            return source.fixed(FIXED[kind])
        length = source.unsigned_varint() - 1 if self.flexible else source.fixed(INT16 if kind == "string" else INT32)
        if length < 0:
            return None
        if kind[0] == "[":
            return [self.read(kind[2:], source) for _ in range(length)]
        return str(source.take(length), "utf-8") if kind == "string" else source.take(length)


@functools.cache
def codec(name: str, version: int) -> Codec:
    return Codec(definitions()[name], version)


def request_header(key: int, version: int, flexible: bool = False, correlation_id: int = 0) -> bytes:
    return struct.pack(">hhih4s", key, version, correlation_id, 4, b"wire") + NO_TAGS * flexible


def encode_request(api: str, version: int, request: Message) -> bytes:
    """Returns the header and the body, without the length of the frame."""
    body = codec(f"{api}Request", version)
    return request_header(api_key(api), version, body.flexible) + body.encode(request)


def decode_response(api: str, version: int, frame: Buffer) -> Message:
    """Takes the header and the body, without the length of the frame."""
    body = codec(f"{api}Response", version)
    # The header of an ApiVersions response never has tagged fields (KIP-511).
    return body.decode(frame, 5 if body.flexible and api != "ApiVersions" else 4)


def framed(*parts: Buffer) -> bytes:
    return b"".join([INT32.pack(sum(map(len, parts))), *parts])


class Connection:
    """A blocking connection. A user logs in with PLAIN. Raises ConnectionError if the broker closes it."""

    def __init__(
        self, port: int, user: str = "", password: str = "", host: str = "127.0.0.1", timeout: float = TIMEOUT
    ) -> None:
        self.address = (host, port)
        self.user = user
        self.password = password
        self.timeout = timeout
        self.buffer = bytearray()
        # Loading them later would add to the time of the first request.
        definitions()
        self.connect()

    def connect(self) -> None:
        """Opens a new connection in place of the current one."""
        self.socket = socket.create_connection(self.address, self.timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.last_request = b""
        if not self.user:
            return
        self.call("SaslHandshake", 1, {"Mechanism": "PLAIN"})
        response = self.call("SaslAuthenticate", 2, {"AuthBytes": f"\0{self.user}\0{self.password}"})
        assert response["ErrorCode"] == 0, f"{self.user} cannot log in: {response}"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()

    def read(self, length: int) -> memoryview:
        """The result is valid until the next read overwrites the buffer."""
        if len(self.buffer) < length:
            self.buffer = bytearray(length)
        rest = whole = memoryview(self.buffer)[:length]
        while rest:
            if not (count := self.socket.recv_into(rest)):
                raise ConnectionError("the broker closed the connection")
            rest = rest[count:]
        return whole

    def read_frame(self) -> memoryview:
        return self.read(int.from_bytes(self.read(4)))

    def write_frame(self, *parts: Buffer) -> None:
        parts = (INT32.pack(sum(map(len, parts))), *parts)
        sent = self.socket.sendmsg(parts[:IOV_MAX])
        for part in parts:
            if sent < len(part):
                self.socket.sendall(memoryview(part)[max(sent, 0):])
            sent -= len(part)

    def call(self, api: str, version: int, request: Message) -> Message:
        self.last_request = encode_request(api, version, request)
        self.write_frame(self.last_request)
        return decode_response(api, version, bytes(self.read_frame()))


def record(value: bytes, offset_delta: int = 0, timestamp_delta: int = 0) -> bytes:
    """Encodes a record without a key and headers."""
    body = b"\0" + varint(timestamp_delta) + varint(offset_delta) + varint(-1) + varint(len(value)) + value + varint(0)
    return varint(len(body)) + body


def batch_header(
    records: bytes,
    count: int,
    attributes: int = 0,
    producer: Sequence[int] = (-1, -1, -1),
    timestamps: Sequence[int] = (),
) -> bytes:
    """`producer` is the id, the epoch and the first sequence. `timestamps` are the first and the largest, or now."""
    timestamps = timestamps or [int(time.time() * 1000)] * 2
    checked = struct.pack(">hiqqqhii", attributes, count - 1, *timestamps, *producer, count)
    crc = crc32c(records, crc32c(checked))
    return struct.pack(">qiibI", 0, BATCH_HEADER_BYTES - 12 + len(records), -1, 2, crc) + checked


def batch(producer_id: int = -1, epoch: int = -1, transactional: bool = False, value: bytes = b"x") -> bytes:
    """Returns a batch of one record, which is the first of its producer."""
    records = record(value)
    return batch_header(records, 1, TRANSACTIONAL * transactional, (producer_id, epoch, min(producer_id, 0))) + records


def batches(data: Buffer) -> Iterator[tuple[range, int]]:
    """Yields the offsets and the timestamp of each complete batch, and checks its CRC."""
    data = memoryview(data)
    while len(data) >= BATCH_HEADER_BYTES:
        offset, length, crc, timestamp, count = struct.unpack_from(">qi5xI6xq22xi", data)
        if 12 + length > len(data):
            return
        if crc32c(data[21:12 + length]) != crc:
            raise ValueError(f"the batch at offset {offset} has a wrong CRC")
        yield range(offset, offset + count), timestamp
        data = data[12 + length:]
