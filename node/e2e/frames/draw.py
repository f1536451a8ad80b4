"""Draws compressed batches with all that each format allows, and damages them under a correct CRC."""

import struct
import zlib
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

import cramjam
import lz4.frame  # type: ignore[import-untyped]
import zstandard
from harness.wire import batch_header, record

WORDS = [word.encode() for word in ("tide", "log", "offset", "leader", "epoch", "record", "of", "the", "and", "a",
                                    "partition", "fsync", "17", "2048", "\n")]


class Frame(NamedTuple):
    codec: str
    records: int
    payload: bytes
    batch: bytes
    is_intact: bool


def content(rng: Random, size: int) -> bytes:
    """Returns noise, repetitions or text, which codecs treat differently."""
    kind = rng.random()
    if kind < 0.25:
        return rng.randbytes(size)
    if kind < 0.4:
        return (rng.randbytes(rng.choice([1, 7])) * size)[:size]
    words = WORDS + [rng.randbytes(3) for _ in range(9)]
    return b" ".join(rng.choices(words, k=size // 3 + 1))[:size]


def draw_records(rng: Random) -> list[bytes]:
    records = []
    for index in range(rng.randint(1, 6)):
        size = rng.choice([3, 40, 400, 9000]) if rng.random() < 0.96 else 140000
        records.append(record(content(rng, size), offset_delta=index, timestamp_delta=index))
    return records


def gzip_member(data: bytes, rng: Random) -> bytes:
    """Uses any header field of RFC 1952, and each kind of block."""
    flags = rng.choice([0, 0, 0, rng.randrange(32)])
    modified = rng.choice([0, 1700000000])
    head = struct.pack("<HBBIBB", 0x8B1F, 8, flags, modified, rng.choice([0, 2, 4]), rng.choice([0, 3, 255]))
    if flags & 4:
        extra = rng.randbytes(rng.choice([0, 1, 6, 300]))
        head += struct.pack("<H", len(extra)) + extra
    if flags & 8:
        head += rng.choice([b"", b"records", b"r\xe9cords" * 50]) + b"\0"
    if flags & 16:
        head += rng.choice([b"", b"a comment"]) + b"\0"
    if flags & 2:
        head += struct.pack("<H", zlib.crc32(head) & 0xFFFF)
    deflate = zlib.compressobj(
        rng.choice([0, 1, 6, 9]), zlib.DEFLATED, -rng.choice([9, 12, 15, 15]), 8,
        rng.choice([zlib.Z_DEFAULT_STRATEGY, zlib.Z_DEFAULT_STRATEGY, zlib.Z_FIXED, zlib.Z_HUFFMAN_ONLY, zlib.Z_RLE]))
    half = rng.randrange(len(data) + 1)
    body = deflate.compress(data[:half])
    if rng.random() < 0.2:
        body += deflate.flush(rng.choice([zlib.Z_SYNC_FLUSH, zlib.Z_FULL_FLUSH]))
    body += deflate.compress(data[half:]) + deflate.flush()
    return head + body + struct.pack("<II", zlib.crc32(data), len(data) & 0xFFFFFFFF)


def snappy_block(data: bytes, _: Random) -> bytes:
    return bytes(cramjam.snappy.compress_raw(data))


def xerial(data: bytes, rng: Random) -> bytes:
    out, step = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01", rng.choice([300, 32768])
    for at in range(0, len(data), step):
        block = snappy_block(data[at:at + step], rng)
        out += struct.pack(">i", len(block)) + block
    return out


def lz4_frame(data: bytes, rng: Random) -> bytes:
    return bytes(lz4.frame.compress(
        data, block_size=rng.choice([4, 5, 7]), block_linked=rng.random() < 0.1, content_checksum=rng.random() < 0.5,
        block_checksum=rng.random() < 0.3, store_size=rng.random() < 0.3, compression_level=rng.choice([0, 0, 9])))


def zstd_frame(data: bytes, rng: Random) -> bytes:
    chosen: dict[str, Any] = {"compression_level": rng.choice([1, 3, 9, 19]), "write_checksum": rng.random() < 0.3}
    if rng.random() < 0.3:
        chosen["window_log"] = rng.choice([10, 14, 17])
    chosen["write_content_size"] = rng.random() < 0.7
    encoder = zstandard.ZstdCompressor(compression_params=zstandard.ZstdCompressionParameters(**chosen))
    if rng.random() < 0.5:
        return encoder.compress(data)
    # As streams write it: no size, and blocks that end where the writer flushed.
    stream, half = encoder.compressobj(), rng.randrange(len(data) + 1)
    body = stream.compress(data[:half])
    if rng.random() < 0.5:
        body += stream.flush(zstandard.COMPRESSOBJ_FLUSH_BLOCK)
    return body + stream.compress(data[half:]) + stream.flush()


#: The number in a batch's attributes, and the function that compresses.
CODECS: dict[str, tuple[int, Callable[[bytes, Random], bytes]]] = {
    "gzip": (1, gzip_member),
    "snappy": (2, snappy_block),
    "xerial": (2, xerial),
    "lz4": (3, lz4_frame),
    "zstd": (4, zstd_frame),
}


def damage(intact: bytes, codec: str, rng: Random) -> bytes:
    def near() -> int:
        """Prefers the header."""
        return rng.randrange(min(len(payload), 24)) if rng.random() < 0.5 else rng.randrange(len(payload))

    payload = bytearray(intact)
    kind = rng.randrange(10)
    if kind == 0:
        payload[near()] ^= 1 << rng.randrange(8)
    elif kind == 1:
        del payload[len(payload) - rng.randint(1, min(len(payload), 12)):]
    elif kind == 2:
        payload += rng.choice([b"\0", b"\0\0\0\0", rng.randbytes(9), b"\x50\x2a\x4d\x18\x02\0\0\0ab"])
    elif kind == 3:
        payload[near()] = rng.randrange(256)
    elif kind == 4:
        at = len(payload) - rng.randint(1, min(len(payload), 9))
        payload[at] ^= 1 << rng.randrange(8)
    elif kind == 5:
        payload += CODECS[codec][1](rng.choice([b"", b"more"]), rng)
    elif kind == 6:
        at = near()
        del payload[at:at + rng.randint(1, 3)]
    elif kind == 7:
        at = near()
        payload[at:at] = rng.randbytes(rng.randint(1, 3))
    else:
        # Only sequences and tables reveal damage in the middle. A damaged LZ4 header gets a correct checksum.
        for _ in range(rng.choice([1, 1, 2])):
            payload[rng.randrange(len(payload))] ^= 1 << rng.randrange(8)
        if codec == "lz4" and kind == 9 and len(payload) > 20:
            payload[rng.choice([4, 5, 6])] ^= 1 << rng.randrange(8)
            end = 14 if payload[4] & 8 else 6
            payload[end] = xxh32(bytes(payload[4:end])) >> 8 & 255
    return bytes(payload)


def xxh32(data: bytes) -> int:
    """Hashes less than 16 bytes."""
    def rotate(number: int, bits: int) -> int:
        return (number << bits | number >> 32 - bits) & mask

    mask = 0xFFFFFFFF
    state = 374761393 + len(data) & mask
    while len(data) >= 4:
        state = rotate(state + int.from_bytes(data[:4], "little") * 3266489917 & mask, 17) * 668265263 & mask
        data = data[4:]
    for byte in data:
        state = rotate(state + byte * 374761393 & mask, 11) * 2654435761 & mask
    state = (state ^ state >> 15) * 2246822519 & mask
    state = (state ^ state >> 13) * 3266489917 & mask
    return state ^ state >> 16


def draw_frames(seed: str, count: int) -> list[Frame]:
    """Returns `count` damaged batches of each codec, and a tenth as many intact ones."""
    rng = Random(seed)
    frames = []
    for codec, (attributes, compress) in CODECS.items():
        for index in range(count + (count + 9) // 10):
            records = draw_records(rng)
            payload = intact = compress(b"".join(records), rng)
            while index < count and payload == intact:
                payload = damage(intact, codec, rng)
            header = batch_header(payload, len(records), attributes, timestamps=(1000, 999 + len(records)))
            frames.append(Frame(codec, len(records), payload, header + payload, index >= count))
    return frames
