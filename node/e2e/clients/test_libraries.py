"""Runs the same checks with each library that has no tests of its own, against a broker that is killed.

A small program around the library takes the broker's address. It reads commands from standard input and responds on
standard output, with one JSON object on each line: {"done": RESULT} or {"error": TEXT}. A command has its name in "do":

    about                                     {"version", "codecs", "idempotent"}
    create   topic partitions configs         null
    topics                                    {NAME: NUMBER OF PARTITIONS}
    configs  topic                            {NAME: VALUE}, or null if the library cannot describe configs
    delete   topic                            null
    produce  topic codec records              null, once all are acknowledged (acks=all). Before that, it prints
                                              {"some": true} once, as soon as some are
    read     topic partition offset count     that many records from that offset, of an assigned partition
    offset   topic partition at               of "earliest", "latest", or the first record at that time, or null

A record is {"partition", "key", "value", "headers": [[NAME, VALUE]...], "timestamp"}, and "offset" once it was read.
"""

import contextlib
import json
import queue
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from harness import Broker, Program, wait_until

from .programs import LANGUAGES, command_of

FIRST_TIME_MS = 1_700_000_000_000
PARTITIONS = 3
RECORDS_PER_CODEC = 600
STREAMED_RECORDS = 30_000
#: How long one response may take, in seconds.
TIMEOUT = 60


class ClientError(Exception):
    """The library returned an error."""


class Client(Program):
    """The program around a library."""

    def start(self) -> None:
        process = self.spawn(stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=-1)
        self.responses = queue.Queue[dict[str, Any]]()
        threading.Thread(target=self.listen, args=[process], daemon=True).start()

    def listen(self, process: subprocess.Popen[bytes]) -> None:
        for line in process.stdout or ():
            self.responses.put(json.loads(line))
        self.responses.put({"error": f"the program exited with status {process.wait()}"})

    def send(self, command: str, **arguments: object) -> None:
        assert self.process and self.process.stdin
        self.process.stdin.write(json.dumps({"do": command, **arguments}).encode() + b"\n")
        self.process.stdin.flush()

    def receive(self) -> dict[str, Any]:
        with contextlib.suppress(queue.Empty):
            return self.responses.get(timeout=TIMEOUT)
        raise AssertionError(f"no response in {TIMEOUT} s")

    def result(self) -> Any:
        while True:
            response = self.receive()
            if "error" in response:
                raise ClientError(response["error"])
            if "done" in response:
                return response["done"]

    def request(self, command: str, **arguments: object) -> Any:
        self.send(command, **arguments)
        return self.result()

    def topics_after_restart(self) -> Any:
        """Some libraries fail a request when its connection is lost, as with any broker, and reconnect for the next."""
        def topics() -> Any:
            self.assert_running()
            return self.request("topics")

        return wait_until(topics, "a new connection", TIMEOUT, retry_on=(ClientError,))

    def read_all(self, topic: str, partition: int) -> Any:
        count = self.request("offset", topic=topic, partition=partition, at="latest")
        return self.request("read", topic=topic, partition=partition, offset=0, count=count) if count else []


@pytest.fixture(params=LANGUAGES)
def library(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture
def client(library: str, node: Broker) -> Iterator[Client]:
    with Client(*command_of(library), node.address) as client:
        yield client


def record(codec: str, number: int) -> dict[str, object]:
    return {
        "partition": number % PARTITIONS,
        "key": f"key {number % 7}" if number % 4 else None,
        "value": f"{codec} {number} " * (number % 40 + 1) if number % 11 or not number % 4 else None,
        "headers": [["number", str(number)], ["again", "ü"]][: number % 3],
        "timestamp": FIRST_TIME_MS + 10 * number,
    }


def test_topics_are_created_described_and_deleted(
    node: Broker, client: Client, library: str, report_version: Callable[..., None]
) -> None:
    report_version(library, LANGUAGES[library], client.request("about")["version"])
    client.request("create", topic="one", partitions=1, configs={"max.message.bytes": "65536"})
    client.request("create", topic="many", partitions=7, configs={})
    assert client.request("topics") == {"one": 1, "many": 7}
    configs = client.request("configs", topic="one")
    assert configs is None or configs["max.message.bytes"] == "65536"
    with pytest.raises(ClientError, match="(?i)exist"):
        client.request("create", topic="one", partitions=1, configs={})
    client.request("delete", topic="many")
    node.kill_and_restart()
    assert client.topics_after_restart() == {"one": 1}


def test_records_of_each_codec_survive_a_kill_and_are_found_by_offset_and_time(node: Broker, client: Client) -> None:
    codecs = client.request("about")["codecs"]
    records = {codec: [record(codec, number) for number in range(RECORDS_PER_CODEC)] for codec in codecs}
    for codec in codecs:
        client.request("create", topic=f"trip-{codec}", partitions=PARTITIONS, configs={})
        client.request("produce", topic=f"trip-{codec}", codec=codec, records=records[codec])
    node.kill_and_restart()
    client.topics_after_restart()
    for codec in codecs:
        for partition in range(PARTITIONS):
            expected = [{**it, "offset": offset} for offset, it in enumerate(records[codec][partition::PARTITIONS])]
            assert client.read_all(f"trip-{codec}", partition) == expected

    topic = f"trip-{codecs[-1]}"
    (found,) = client.request("read", topic=topic, partition=1, offset=77, count=1)
    assert (found["offset"], found["timestamp"]) == (77, FIRST_TIME_MS + 10 * (77 * PARTITIONS + 1))
    first = FIRST_TIME_MS
    last = FIRST_TIME_MS + 10 * (RECORDS_PER_CODEC - 3)
    offsets = {"earliest": 0, "latest": 200, first - 5: 0, first + 1: 1, first + 300: 10, last: 199, last + 1: None}
    assert {at: client.request("offset", topic=topic, partition=0, at=at) for at in offsets} == offsets


def test_records_in_flight_during_a_kill_are_stored(node: Broker, client: Client) -> None:
    """An idempotent producer must store each one once and in order."""
    about = client.request("about")
    client.request("create", topic="stream", partitions=PARTITIONS, configs={})
    records: list[dict[str, object]] = [
        {"partition": number % PARTITIONS, "key": None, "value": str(number), "headers": [], "timestamp": FIRST_TIME_MS}
        for number in range(STREAMED_RECORDS)
    ]
    client.send("produce", topic="stream", codec=about["codecs"][-1], records=records)
    assert client.receive() == {"some": True}
    node.kill()
    assert client.responses.empty(), "no record was in flight when the broker was killed"
    # The producer's retries must meet a closed port.
    time.sleep(0.5)
    node.start()
    client.result()
    node.kill_and_restart()
    client.topics_after_restart()
    for partition in range(PARTITIONS):
        values = [int(it["value"]) for it in client.read_all("stream", partition)]
        expected = list(range(partition, STREAMED_RECORDS, PARTITIONS))
        assert (values if about["idempotent"] else sorted(set(values))) == expected
