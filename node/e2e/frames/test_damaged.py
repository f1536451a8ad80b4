"""The broker must reject every batch that a client cannot read, and accept every intact batch that all can read.

FRAME_COUNT is the number of damaged batches for each codec, and FRAME_SEED selects them. The example `judge_batches`
of the core gives the broker's verdicts. A batch that only franz-go rejects is printed and is no failure, because its
libraries are stricter than the reference decoders.
"""

import collections
import functools
import os
import subprocess
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from typing import Any, NamedTuple

from clients.programs import java_program
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import ROOT
from harness.install import go_clients
from harness.wire import Connection, framed
from kafka.record import MemoryRecords  # type: ignore[import-untyped]

from .draw import CODECS, Frame, draw_frames

SEED = os.environ.get("FRAME_SEED", "1")
COUNT = int(os.environ.get("FRAME_COUNT", "500"))
#: The damaged batches of each codec that are in memory at a time.
ROUND = 500
ROUND_TIMEOUT = 600
BROKER = "tidelog"


class Librdkafka:
    """Its consumer, with its mock broker, which stores batches unchecked."""

    def __init__(self) -> None:
        self.mock = Producer({"test.mock.num.brokers": 1, "log_level": 0})
        (broker,) = self.mock.list_topics("frames", timeout=20).brokers.values()
        self.connection = Connection(broker.port)
        self.consumer: Any = Consumer({
            "bootstrap.servers": f"{broker.host}:{broker.port}", "group.id": "unused", "enable.auto.commit": False,
            "log_level": 0, "check.crcs": True, "fetch.wait.max.ms": 10, "auto.offset.reset": "error",
        })

    def read(self, frame: Frame) -> None:
        topics = [{"Name": "frames", "PartitionData": [{"Records": frame.batch}]}]
        response = self.connection.call("Produce", 7, {"Acks": -1, "TimeoutMs": 5000, "TopicData": topics})
        (stored,) = response["Responses"][0]["PartitionResponses"]
        assert stored["ErrorCode"] == 0
        self.consumer.assign([TopicPartition("frames", 0, stored["BaseOffset"])])
        for index in range(frame.records):
            message = self.consumer.poll(20)
            assert message is not None and not message.error(), message and message.error()
            assert message.offset() == stored["BaseOffset"] + index


def read_with_kafka_python(frame: Frame) -> None:
    batch = MemoryRecords(frame.batch).next_batch()
    assert batch is not None and batch.validate_crc()
    assert sum(1 for _ in batch) == frame.records


def error_of(read: Callable[[Frame], None], frame: Frame) -> str | None:
    try:
        read(frame)
    except KeyboardInterrupt:
        raise
    # The panic of a library in Rust is no Exception.
    except BaseException as error:  # noqa: BLE001
        return f"{type(error).__name__}: {error}"
    return None


def errors_of_program(command: Sequence[str], frames: list[Frame]) -> list[str | None]:
    """The program reads batches after their lengths, and prints `ok` or an error for each."""
    output = subprocess.check_output(command, input=b"".join(framed(it.batch) for it in frames), timeout=ROUND_TIMEOUT)
    lines = output.decode(errors="replace").splitlines()
    assert len(lines) == len(frames), command
    return [None if line == "ok" else line for line in lines]


class Verdict(NamedTuple):
    codec: str
    is_intact: bool
    #: The error of each reader that rejects the batch.
    errors: dict[str, str]
    description: str

    def is_wrong(self) -> bool:
        if BROKER in self.errors:
            return self.is_intact and len(self.errors) == 1
        return bool(self.errors.keys() - {"franz-go"})


def run_round(programs: dict[str, list[str]], first: int) -> list[Verdict]:
    seed = f"{SEED}.{first}"
    frames = draw_frames(seed, min(ROUND, COUNT - first))
    columns = {name: errors_of_program(command, frames) for name, command in programs.items()}
    librdkafka = Librdkafka()
    verdicts = []
    for index, frame in enumerate(frames):
        errors = {name: column[index] for name, column in columns.items()}
        errors["kafka-python"] = error_of(read_with_kafka_python, frame)
        # It is slow, and cannot change the result for a damaged batch that the broker rejects.
        if frame.is_intact or not errors[BROKER]:
            errors["librdkafka"] = error_of(librdkafka.read, frame)
        payload = f"{frame.payload[:64].hex()}...{frame.payload[-12:].hex()} ({len(frame.payload)} bytes)"
        rejections = {name: error[:200] for name, error in errors.items() if error}
        verdicts.append(Verdict(frame.codec, frame.is_intact, rejections, f"batch {index} of round {seed}: {payload}"))
    return verdicts


def test_broker_rejects_what_a_client_cannot_read_and_accepts_intact_batches() -> None:
    programs = {
        BROKER: [str(ROOT / "target/debug/examples/judge_batches")],
        "java": java_program("Frames"),
        "franz-go": [go_clients(), "frames"],
    }
    with ProcessPoolExecutor() as pool:
        rounds = pool.map(functools.partial(run_round, programs), range(0, COUNT, ROUND))
        verdicts = [verdict for some in rounds for verdict in some]
    for codec in CODECS:
        of_codec = [it.errors for it in verdicts if it.codec == codec]
        rejections = collections.Counter(name for errors in of_codec for name in errors)
        alone = sum(errors.keys() == {BROKER} for errors in of_codec)
        print(f"{codec}: {len(of_codec)} batches; rejected by {dict(rejections)}; {alone} only by {BROKER}")
    print(*[it for it in verdicts if it.errors.keys() == {"franz-go"}][:40], sep="\n")
    wrong = [it for it in verdicts if it.is_wrong()]
    assert not wrong, "\n".join([f"{len(wrong)} wrong verdicts with FRAME_SEED={SEED}", *map(str, wrong[:40])])
