"""One client library against a node that is killed: the same checks for each.

    further.py NAME COMMAND...

COMMAND is a small program around the library. It reads commands from standard input and answers on standard output, one JSON object a
line: {"done": RESULT} or {"error": TEXT}. A command has its name in "do":

    about                                             {"version", "codecs", "idempotent"}
    create   topic partitions configs                 null
    topics                                            {NAME: NUMBER OF PARTITIONS}
    configs  topic                                    {NAME: VALUE}, or null if the library cannot ask
    delete   topic                                    null
    produce  topic codec records                      null, when all are acknowledged (acks=all). Says {"some": true} before it, once,
                                                      as soon as some are
    read     topic partition offset count             so many records from there on, by an assigned partition
    offset   topic partition at                       of "earliest", "latest", or the first record at that time (null if there is none)

A record is {"partition", "key", "value", "headers": [[NAME, VALUE]...], "timestamp"}, and "offset" when it was read.
"""

import json
import queue
import subprocess
import sys
import threading
import time

from harness import Broker
from harness.checks import Checks, expect_equal

FIRST_TIME_MS = 1_700_000_000_000
PARTITIONS = 3
#: For each codec.
RECORDS = 600
#: While the node is killed.
STREAM = 30_000
#: How long one answer may take, in seconds.
PATIENCE = 60


class Client:
    """The program, as something that can be asked."""

    def __init__(self, command, address, log):
        self.process = subprocess.Popen([*command, address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        self.lines = queue.Queue()
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self):
        for line in self.process.stdout:
            self.lines.put(json.loads(line))
        self.lines.put({"error": f"the program ended with {self.process.wait()}"})

    def tell(self, do, **what):
        self.process.stdin.write(json.dumps({"do": do, **what}).encode() + b"\n")
        self.process.stdin.flush()

    def hear(self):
        try:
            return self.lines.get(timeout=PATIENCE)
        except queue.Empty:
            raise AssertionError(f"no answer in {PATIENCE} s") from None

    def ask(self, do, **what):
        self.tell(do, **what)
        return self.result()

    def result(self):
        while True:
            answer = self.hear()
            if "error" in answer:
                raise AssertionError(answer["error"])
            if "done" in answer:
                return answer["done"]

    def settle(self):
        """Some libraries give up a question when its connection is lost, as with any broker, and go on with the next."""
        until = time.monotonic() + PATIENCE
        while True:
            try:
                return self.ask("topics")
            except AssertionError:
                if self.process.poll() is not None or time.monotonic() > until:
                    raise
                time.sleep(0.1)

    def end(self):
        self.process.stdin.close()
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()


def record(codec, number):
    return {
        "partition": number % PARTITIONS,
        "key": f"key {number % 7}" if number % 4 else None,
        "value": f"{codec} {number} " * (number % 40 + 1) if number % 11 or not number % 4 else None,
        "headers": [["number", str(number)], ["again", "ü"]][: number % 3],
        "timestamp": FIRST_TIME_MS + 10 * number,
    }


def read(client, topic, partition, count):
    """All of it: so many records, and no more."""
    expect_equal(count, client.ask("offset", topic=topic, partition=partition, at="latest"))
    return client.ask("read", topic=topic, partition=partition, offset=0, count=count) if count else []


def administration(node, client, checks, name):
    with checks.check(f"{name}: creates a topic, lists it, reads its config; a second of the name is refused"):
        client.ask("create", topic="one", partitions=1, configs={"max.message.bytes": "65536"})
        client.ask("create", topic="many", partitions=7, configs={})
        expect_equal({"one": 1, "many": 7}, client.ask("topics"))
        configs = client.ask("configs", topic="one")
        expect_equal("65536", "65536" if configs is None else configs["max.message.bytes"])
        try:
            client.ask("create", topic="one", partitions=1, configs={})
        except AssertionError as error:
            assert "exist" in str(error).lower(), error
        else:
            raise AssertionError("it was made again")
    with checks.check(f"{name}: deletes a topic; it is gone after kill -9"):
        client.ask("delete", topic="many")
        node.kill_and_restart()
        expect_equal({"one": 1}, client.settle())


def round_trips(node, client, checks, name, codecs):
    records = {codec: [record(codec, number) for number in range(RECORDS)] for codec in codecs}
    for codec in codecs:
        with checks.check(f"{name}: produce with acks=all, {codec}"):
            client.ask("create", topic=f"trip-{codec}", partitions=PARTITIONS, configs={})
            client.ask("produce", topic=f"trip-{codec}", codec=codec, records=records[codec])
    node.kill_and_restart()
    client.settle()
    for codec in codecs:
        with checks.check(f"{name}: keys, values, nulls, headers, timestamps and offsets after kill -9, {codec}"):
            for partition in range(PARTITIONS):
                expected = [{**it, "offset": at} for at, it in enumerate(records[codec][partition::PARTITIONS])]
                expect_equal(expected, read(client, f"trip-{codec}", partition, len(expected)))
    with checks.check(f"{name}: reads from an offset, looks offsets up by time"):
        topic = f"trip-{codecs[-1]}"
        (one,) = client.ask("read", topic=topic, partition=1, offset=77, count=1)
        expect_equal((77, FIRST_TIME_MS + 10 * (77 * PARTITIONS + 1)), (one["offset"], one["timestamp"]))
        last = FIRST_TIME_MS + 10 * (RECORDS - 3)
        asked = {"earliest": 0, "latest": 200, FIRST_TIME_MS - 5: 0, FIRST_TIME_MS + 1: 1, FIRST_TIME_MS + 300: 10, last: 199, last + 1: None}
        expect_equal(asked, {at: client.ask("offset", topic=topic, partition=0, at=at) for at in asked})


def stream(node, client, checks, name, codec, idempotent):
    """The node dies while records are on their way, and is back half a second later."""
    what = "each once, in order" if idempotent else "each is there"
    with checks.check(f"{name}: {STREAM} records, kill -9 on the way: {what}"):
        client.ask("create", topic="stream", partitions=PARTITIONS, configs={})
        records = [{"partition": at % PARTITIONS, "key": None, "value": str(at), "headers": [], "timestamp": FIRST_TIME_MS} for at in range(STREAM)]
        client.tell("produce", topic="stream", codec=codec, records=records)
        expect_equal({"some": True}, client.hear())
        node.kill()
        assert client.lines.empty(), "nothing was on its way when the node was killed"
        time.sleep(0.5)
        node.start()
        client.result()
        node.kill_and_restart()
        client.settle()
        for partition in range(PARTITIONS):
            expected = list(range(partition, STREAM, PARTITIONS))
            end = client.ask("offset", topic="stream", partition=partition, at="latest")
            got = [int(it["value"]) for it in read(client, "stream", partition, end)]
            expect_equal(expected, got if idempotent else sorted(set(got)))


def main():
    name, *command = sys.argv[1:]
    checks = Checks()
    with Broker() as node, open(node.directory / "client.log", "wb") as log:
        client = Client(command, node.address, log)
        try:
            about = client.ask("about")
            print(f"version: {about['version']}", flush=True)
            administration(node, client, checks, name)
            round_trips(node, client, checks, name, about["codecs"])
            stream(node, client, checks, name, about["codecs"][-1], about["idempotent"])
        finally:
            client.end()
        with checks.check(f"{name}: the node is alive and logged no error"):
            node.assert_healthy()
        if checks.failed:
            print((node.directory / "client.log").read_text(errors="replace")[-3000:], file=sys.stderr)
    sys.exit(1 if checks.failed else 0)


main()
