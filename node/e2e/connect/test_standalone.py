"""Copies files through topics with the connectors of Kafka's quick start."""

import itertools
import json
import random
import subprocess
import time
from collections.abc import Sequence

import pytest
from harness import TIDELOG, Broker, attempt, free_address, stop_all

from .quick_start import OURS, REST, SINK, SOURCE, Worker, consume, kafkas, until

LINES = 'foo\nbar\n\nquotes " and \\ and / and\ttabs\näöü €\n😀\n\x01\x1b\x7f\nwindows\r\nlast\n'
QUIET = (TIDELOG, "--log", "error", "connect", "standalone")
#: Each line becomes a field of an object in another topic, with a header. Records of other topics would be dropped.
TRANSFORMS = """
transforms=drop,hoist,stamp,mark,route
transforms.drop.type=org.apache.kafka.connect.transforms.Filter
transforms.drop.predicate=other
transforms.hoist.type=org.apache.kafka.connect.transforms.HoistField$Value
transforms.hoist.field=line
transforms.stamp.type=org.apache.kafka.connect.transforms.InsertField$Value
transforms.stamp.static.field=origin
transforms.stamp.static.value=quick start
transforms.mark.type=org.apache.kafka.connect.transforms.InsertHeader
transforms.mark.header=version
transforms.mark.value.literal=1.50
transforms.route.type=org.apache.kafka.connect.transforms.RegexRouter
transforms.route.regex=(.*)-raw
transforms.route.replacement=$1
predicates=other
predicates.other.type=org.apache.kafka.connect.transforms.predicates.TopicNameMatches
predicates.other.pattern=other-.*
"""
PROVIDERS = """config.providers=env,file
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
"""
DEAD_LETTERS = """errors.tolerance=all
errors.deadletterqueue.topic.name=letters
errors.deadletterqueue.context.headers.enable=true
"""
#: A connector's file, and a part of the message that refuses it.
MISTAKES = {
    "unknown-class": (SOURCE.replace("FileStreamSource", "FileStreamSorce"), "did you mean FileStreamSource?"),
    "java-class": (
        SOURCE.replace("FileStreamSource", "io.debezium.connector.oracle.OracleConnector"),
        "does not load Java connectors",
    ),
    "no-file": (SOURCE.replace("file=", "fil="), "add file="),
    "transform-without-class": (SOURCE + "transforms=a\n", "transforms.a.type"),
    "broken-json": ('{"name": "a",', "invalid JSON"),
}


def records(node: Broker) -> bytes:
    """Returns the keys, values and headers of the quick start's topic, without any conversion of line ends."""
    flags = ["--from-beginning", "--exit-at-end", "--format", r"%k|%s|%h\n", "--bootstrap-server", node.address]
    return subprocess.check_output([TIDELOG, "consume", "connect-test", *flags], env=node.environment, timeout=30)


@pytest.mark.parametrize(("source", "hint"), MISTAKES.values(), ids=MISTAKES)
def test_invalid_connector_is_refused_in_one_line_with_a_hint(source: str, hint: str) -> None:
    worker = Worker(free_address(), source=source, sink="", program=QUIET)
    worker.spawn()
    assert worker.wait(timeout=20) == 1
    (message,) = worker.log().strip().splitlines()
    assert hint in message


def test_quick_start_writes_the_bytes_of_kafkas_worker_and_resumes_from_its_offsets(node: Broker) -> None:
    with Broker() as other_node:
        # Both would want the default port for REST.
        theirs = Worker(other_node.address, REST, program=kafkas())
        ours = Worker(node.address)
        for worker in (theirs, ours):
            worker.append(f"{LINES}half a line")
        with theirs, ours:
            until("the last line of both", lambda: b"last\n" in ours.read() and b"last\n" in theirs.read())
            assert records(node) == records(other_node)
            assert ours.read() == theirs.read()
            # It saves its offsets when it stops.
            theirs.stop()

            assert b"half" not in ours.read()
            ours.append(" and its end\nmore\n")
            until("the appended lines", lambda: b"half a line and its end\nmore\n" in ours.read())

            stop_all([ours], timeout=2)
            before = ours.read()
            ours.append("meanwhile\n")
            ours.start()
            until("the line of the pause", lambda: b"meanwhile" in ours.read())
            assert ours.read() == before + b"meanwhile\n"

            assert_takes_over(theirs)


def assert_takes_over(worker: Worker) -> None:
    """Runs tidelog in the directory of Kafka's worker. It must use the offsets there, and leave their file alone."""
    offsets = worker.read("connect.offsets")
    assert b"position" in offsets
    before = worker.read()
    worker.append(" and its end\nmore\n")
    worker.program = OURS
    worker.start()
    until("the appended lines", lambda: worker.read().endswith(b"more\n"))
    # Kafka counts characters and tidelog bytes, so the last lines may be repeated.
    assert worker.read().startswith(before) and worker.read().count(b"foo\n") == 1
    worker.stop()
    assert worker.read("connect.offsets") == offsets
    assert (worker.directory / "connect.offsets.tidelog").exists()


def transformed_by(program: Sequence[str]) -> bytes:
    source = SOURCE.replace("topic=connect-test", "topic=connect-test-raw") + TRANSFORMS
    with Broker() as node:
        node.cli("topic", "create", "connect-test")
        worker = Worker(node.address, REST, source, "", program)
        worker.append(LINES)
        with worker:
            until("the last line", lambda: b'"last"' in records(node))
            return records(node)


def test_transforms_and_predicates_write_the_bytes_of_kafkas_worker() -> None:
    expected = transformed_by(kafkas())
    assert transformed_by(OURS) == expected
    assert b"quick start" in expected and b"version" in expected


def test_no_line_is_lost_or_torn_when_workers_that_share_a_sink_file_and_the_broker_are_killed(node: Broker) -> None:
    rng = random.Random(1)
    node.create_topic("connect-test", 2)
    settings = "offset.flush.interval.ms=200\n"
    first = Worker(node.address, settings)
    second = Worker(node.address, settings, "", SINK.replace("test.sink.txt", str(first.directory / "test.sink.txt")))
    numbers = itertools.count()
    with first, second:
        for turn in range(8):
            for _ in range(30):
                first.append("".join(f"{next(numbers)} {'x' * rng.randrange(200)}\n" for _ in range(500)))
                time.sleep(0.01)
            victim = node if turn % 4 == 3 else (first, second)[turn % 2]
            victim.kill_and_restart()
        written = set(first.read("test.txt").splitlines())
        until("every line", lambda: written <= set(first.read().splitlines()))
        assert set(first.read().splitlines()) - written == set()


def test_no_line_is_repeated_when_a_second_worker_joins_a_sink(node: Broker) -> None:
    """The sink commits seldom, and takes its file and its pattern of topics from config providers."""
    node.create_topic("connect-test", 2)
    settings = f"offset.flush.interval.ms=60000\n{PROVIDERS}"
    sink = "name=s\nconnector.class=FileStreamSink\nfile=${file:names:out}\ntopics.regex=${env:TOPICS}\n"
    first = Worker(node.address, settings, SOURCE, sink)
    second = Worker(node.address, settings, "", sink)
    for worker in (first, second):
        worker.append("out=test.sink.txt\n", "names")
        worker.environment["TOPICS"] = "connect-t.*"

    def copied() -> list[int]:
        return sorted(int(line) for worker in (first, second) for line in worker.read().splitlines())

    def write(numbers: range) -> None:
        for chunk in itertools.batched(numbers, 100, strict=True):
            first.append("".join(f"{number}\n" for number in chunk))
            time.sleep(0.05)

    def has_two_members() -> bool:
        group = json.loads(node.cli("group", "describe", "connect-s", "--json"))
        return group["state"] == "Stable" and len(group["members"]) == 2

    write(range(100))
    with first:
        until("the first lines", copied)
        write(range(100, 1100))
        until("all lines", lambda: len(copied()) >= 1100)
        with second:
            until("two members", has_two_members)
            write(range(1100, 2100))
            until("all lines", lambda: len(copied()) >= 2100)
            assert copied() == list(range(2100))


def test_node_runs_the_same_files_beside_its_broker() -> None:
    program = (TIDELOG, "node", "--listen", "127.0.0.1:0", "--data-dir", "data", "--connect")
    worker = Worker(free_address(), program=program)
    worker.append("one\ntwo\n")
    with worker:
        worker.await_output(b"one\ntwo\n")
        stop_all([worker])
        assert " ERROR " not in worker.log()


def produce_garbage_between_envelopes(node: Broker) -> None:
    envelope = '{{"schema":{{"type":"string","optional":false}},"payload":"{}"}}'.format
    node.cli("produce", "connect-test", stdin=f"{envelope('one')}\ngarbage\n{envelope('two')}\n")


def test_unreadable_record_fails_a_sink_after_the_records_before_it(node: Broker) -> None:
    produce_garbage_between_envelopes(node)
    with Worker(node.address, REST, source="") as worker:
        path = "/connectors/local-file-sink/tasks/0/status"
        until("the failure", lambda: worker.request("GET", path)[1].get("state") == "FAILED")
        assert "offset 1 of connect-test-0" in worker.request("GET", path)[1]["trace"]
        assert worker.read() == b"one\n"


def test_tolerant_sink_makes_an_unreadable_record_a_dead_letter(node: Broker) -> None:
    produce_garbage_between_envelopes(node)
    with Worker(node.address, source="", sink=SINK + DEAD_LETTERS) as worker:
        worker.await_output(b"one\ntwo\n")
        letter = consume(node, "letters", "--max-messages", 1)
        assert letter.startswith("garbage|") and "__connect.errors.offset" in letter


def test_tolerant_source_makes_a_line_that_a_transform_rejects_a_dead_letter(node: Broker) -> None:
    cast = "transforms=cast\ntransforms.cast.type=Cast$Value\ntransforms.cast.spec=int64\n"
    worker = Worker(node.address, source=SOURCE + cast + DEAD_LETTERS, sink="")
    worker.append("1\nx\n3\n")
    with worker:
        until("both topics", lambda: {"connect-test", "letters"} <= set(node.cli("topic", "list").split()))
        letter = consume(node, "letters", "--max-messages", 1)
        assert '"payload":"x"' in letter and "TRANSFORMATION" in letter and "test.txt" in letter
        lines = consume(node, "connect-test", "--max-messages", 2).splitlines()
        assert [line[line.index('"payload"') :] for line in lines] == ['"payload":1}|', '"payload":3}|']


def test_tolerant_source_skips_an_oversized_line_and_its_offsets_are_locked(node: Broker) -> None:
    worker = Worker(node.address, source=SOURCE + "errors.tolerance=all\n")
    worker.append("one\n" + "x" * 3_000_000 + "\ntwo\n")
    with worker:
        worker.await_output(b"one\ntwo\n")
        second = attempt(*QUIET, *worker.files, cwd=worker.directory, timeout=20)
        assert second.returncode == 1
        assert "another worker has locked" in second.stderr
