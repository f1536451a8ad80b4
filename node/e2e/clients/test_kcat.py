"""Produces and consumes with kcat, which uses librdkafka."""

import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from harness import TIMEOUT, Broker, attempt, need, run

pytestmark = pytest.mark.quick

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
LINES = [f"key-{n % 97}:line {n} of many, with some text that a codec can work on\n" for n in range(1, 5001)]


@pytest.fixture(scope="module", autouse=True)
def install(report_version: Callable[..., None]) -> None:
    need("need_kcat")
    version, library = re.findall(r"Version (\S+) .*(librdkafka [\d.]+)", run("kcat", "-V"))[0]
    report_version("kcat", "C", f"{version} ({library})")


def kcat(node: Broker, *arguments: object, stdin: str = "") -> str:
    return run("kcat", "-q", "-b", node.address, *arguments, stdin=stdin)


def read(node: Broker, topic: str, offset: object, *flags: object) -> str:
    # kcat learns of the end from an empty fetch, which by default takes half a second.
    return kcat(node, "-C", "-e", "-Xfetch.wait.max.ms=20", "-t", topic, "-o", offset, *flags)


def failure(node: Broker, *arguments: object) -> str:
    result = attempt("kcat", "-b", node.address, *arguments)
    assert result.returncode != 0, result
    return result.stderr


def write_lines(node: Broker, codec: str) -> None:
    """Fills the topic that has the codec's name."""
    kcat(node, "-P", "-t", codec, "-z", codec, "-K:", "-H", f"codec={codec}", "-H", "empty", stdin="".join(LINES))


def random_file(path: Path, size: int) -> Path:
    path.write_bytes(os.urandom(size))
    return path


def test_topics_are_listed_and_records_of_each_codec_survive_a_kill(node: Broker) -> None:
    for codec in CODECS:
        write_lines(node, codec)
    listed = kcat(node, "-L")
    assert " 5 topics:" in listed and 'topic "none" with 1 partitions' in listed
    assert " 1 brokers" in listed and f"broker 1 at {node.address} (controller)" in listed
    assert "partition 0, leader 1, replicas: 1, isrs: 1" in listed
    node.kill_and_restart()
    for codec in CODECS:
        expected = [f"{offset} codec={codec},empty=NULL {line}" for offset, line in enumerate(LINES)]
        assert read(node, codec, "beginning", "-f", r"%o %h %k:%s\n").splitlines(keepends=True) == expected


def test_record_of_900_kib_survives_a_kill(node: Broker, tmp_path: Path) -> None:
    file = random_file(tmp_path / "large", 900 * 1024)
    kcat(node, "-P", "-t", "large", file)
    node.kill_and_restart()
    command = ["kcat", "-q", "-b", node.address, "-C", "-e", "-t", "large", "-o", "beginning", "-f", "%s"]
    assert subprocess.check_output(command, timeout=TIMEOUT) == file.read_bytes()


def test_consumer_starts_at_an_offset_within_the_log(node: Broker) -> None:
    write_lines(node, "zstd")
    node.kill_and_restart()
    assert read(node, "zstd", 4321, "-K:") == "".join(LINES[4321:])
    assert read(node, "zstd", -7, "-K:") == "".join(LINES[-7:])
    assert read(node, "zstd", 4000, "-c", 3, "-K:") == "".join(LINES[4000:4003])
    assert read(node, "zstd", 5000) == ""
    assert "Offset out of range" in failure(node, "-C", "-e", "-t", "zstd", "-o", 5001, "-Xauto.offset.reset=error")


def test_offsets_are_found_by_timestamp(node: Broker) -> None:
    write_lines(node, "gzip")
    node.kill_and_restart()
    times = [int(it) for it in read(node, "gzip", "beginning", "-f", r"%T\n").split()]
    first = next(offset for offset, time in enumerate(times) if time >= times[2499])
    assert read(node, "gzip", f"s@{times[2499]}", "-c", 1, "-f", "%o") == str(first)
    assert read(node, "gzip", "s@1", "-c", 1, "-f", "%o") == "0"
    assert read(node, "gzip", "s@9999999999999", "-f", "%o") == ""
    assert kcat(node, "-Q", "-t", f"gzip:0:{times[2499]}") == f"gzip [0] offset {first}\n"


def test_keys_and_values_can_be_null(node: Broker) -> None:
    node.create_topic("nulls")
    kcat(node, "-P", "-t", "nulls", "-K:", "-Z", stdin=":value\nkey:\n:\n")
    assert read(node, "nulls", "beginning", "-f", "%K/%S ") == "-1/5 3/-1 -1/-1 "


def test_record_above_max_message_bytes_is_refused_and_not_stored(node: Broker, tmp_path: Path) -> None:
    node.create_topic("small", configs={"max.message.bytes": 10_000})
    for topic, size in (("small", 20_000), ("default", 3_000_000)):
        file = random_file(tmp_path / topic, size)
        assert "Message size too large" in failure(node, "-P", "-t", topic, "-Xmessage.max.bytes=4000000", file)
    kcat(node, "-P", "-t", "small", stdin="fits\n")
    assert read(node, "small", "beginning", "-f", r"%o %s\n") == "0 fits\n"
