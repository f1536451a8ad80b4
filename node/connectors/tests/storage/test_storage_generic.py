"""The source reads objects that other programs have written."""

import gzip

import pytest
from harness import BYTES, DEAD_LETTERS, wait_until
from servers.object_store import Folder

from . import on

GENERIC = {"mode": "GENERIC", "format.class": "io.confluent.connect.s3.format.json.JsonFormat"}
ALL_OBJECTS = GENERIC | {"topic.regex.list": "t:.*"}


def write(lake, objects):
    for name, content in objects.items():
        lake.store.write(f"{lake.directory}/{name}", content)


def restored(lake, count):
    return [it.value() for it in lake.broker.consume("restored-t", count)]


@on("s3", "azure", "gcs", "hdfs", "folder")
def test_names_of_confluents_sinks_give_the_topic_the_partition_and_the_order(lake, broker):
    broker.create_topic("restored-t", 2)
    write(lake, {
        "t/a=1/b=1/t+1+10+11.json.gz": gzip.compress(b"10\n") + gzip.compress(b"11\n"), "t/a=2/t+1+8.json": b"8\n9\n",
        "t/a=2/t+1+8.keys.json": b"1\n", "t/a=2/t+0+0.json": b"0\n", "t/notes.txt": b"x", "t/_tmp/t+1+0.json": b"1",
    })
    lake.source(GENERIC | {"tasks.max": 2})
    messages = broker.consume("restored-t", 5)
    assert [[int(it.value()) for it in messages if it.partition() == nth] for nth in (0, 1)] == [[0], [8, 9, 10, 11]]


def test_source_resumes_within_an_object_and_finds_late_ones(lake, broker, worker):
    write(lake, {"b.json": b'\xef\xbb\xbf1\r\n\n{"a":\n2', "c.json.gz": b"no gzip", "d.csv": b"a,b", "huge.json": b""})
    with open(lake.store.root / lake.directory / "huge.json", "wb") as sparse:
        sparse.truncate(257 << 20)
    config = GENERIC | {"topic.regex.list": r"t:lake/.*\.json(\.gz)?"}
    lake.source(config)
    assert "the row at byte 7" in worker.wait_for_state("source", "FAILED")["trace"]
    lake.source(config | DEAD_LETTERS)
    wait_until(lambda: [it["offset"].get("done") for it in worker.offsets("source")] == [True] * 3)
    worker.kill()
    write(lake, {"a.json": b"3", "z.json": b"4"})
    worker.start()
    assert restored(lake, 4) == [b"1", b"2", b"3", b"4"]
    assert [it.value() for it in broker.consume("dead", 3)] == [b'{"a":', None, None]


def test_object_that_fills_several_batches_is_read_once(lake):
    lines = [b"%0999d" % n for n in range(5000)]
    write(lake, {"log": b"\r\n".join(lines)})
    lake.source(ALL_OBJECTS | {"format.class": "StringFormat", "value.converter": "StringConverter"})
    assert restored(lake, 5000) == lines


@pytest.mark.parametrize(("separator", "values"), [("\\u0000", [b"\xff\n", b"", b"b"]), ("", [b"\xff\n\0\0b"])])
def test_bytes_are_split_at_the_separator(lake, separator, values):
    write(lake, {"a": b"\xff\n\0\0b"})
    lake.source(ALL_OBJECTS | BYTES | {"format.class": "ByteArrayFormat", "format.bytearray.separator": separator})
    assert restored(lake, len(values)) == values


def test_bad_settings_and_a_pattern_without_a_match_are_reported(lake, worker):
    valid = lake.shared | ALL_OBJECTS | {"connector.class": lake.store.source_class}
    for key, value in {"format.class": "ParquetFormat", "topic.regex.list": "t:(", "mode": "RESTORE_BACKUP"}.items():
        assert key in worker.refusal(valid | {key: value})
    lake.source(ALL_OBJECTS)
    worker.wait_for_trace("source", "no matching objects")


@on("s3", "azure", "gcs", "hdfs", "folder")
def test_replaced_object_is_read_again_and_a_longer_one_is_continued(lake):
    write(lake, {"a.json": b"1\n"})
    lake.source(ALL_OBJECTS)
    assert restored(lake, 1) == [b"1"]
    write(lake, {"a.json": b"2\n"})
    assert restored(lake, 2) == [b"1", b"2"]
    write(lake, {"a.json": b"2\n3\n"})
    assert restored(lake, 3) == [b"1", b"2", b"3"]


@on("hdfs")
def test_interrupted_download_continues_unless_the_file_is_replaced(lake):
    old, new = ([b"%d" % (start + n) for n in range(1000)] for start in (100_000_000, 200_000_000))
    offsets = []

    def intercept(request):
        if request.query.get("op") != "OPEN" or "namenoderpcaddress" not in request.query:
            return None
        offsets.append(int(request.query["offset"]))
        if len(offsets) == 2:
            write(lake, {"a.json": b"\n".join(new)})
        return (503, {}, b"") if len(offsets) == 5 else None

    write(lake, {"a.json": b"\n".join(old)})
    lake.store.intercept = intercept
    lake.store.breaks_after = 4000
    lake.source(ALL_OBJECTS)
    assert restored(lake, 1000) == new
    assert offsets[:7] == [0, 4000, 8000, 0, 4000, 4000, 8000]


def test_offsets_of_release_0_2_0_resume_and_then_apply_only_to_their_content(lake, worker):
    other = Folder()
    other.write(f"{lake.directory}/a.json", b"7\n")
    write(lake, {"a.json": b"1\n", "b.json": b"2\n3\n"})
    lake.source(ALL_OBJECTS | {"topic.regex.list": "t:nothing"})
    offsets = {"a.json": {"done": True}, "b.json": {"position": 2}}
    lake.alter_source_offsets([({"object": f"{lake.directory}/{name}"}, it) for name, it in offsets.items()])
    lake.source(ALL_OBJECTS)
    worker.call("PUT", "/connectors/source/resume")
    wait_until(lambda: all("version" in it["offset"] for it in worker.offsets("source")))
    lake.source(ALL_OBJECTS | other.connection)
    assert restored(lake, 2) == [b"3", b"7"]


def test_bytes_have_a_schema(lake):
    write(lake, {"a": b"on"})
    lake.source(ALL_OBJECTS | {"format.class": "ByteArrayFormat", "value.converter.schemas.enable": True})
    assert restored(lake, 1) == [b'{"schema":{"type":"bytes","optional":false},"payload":"b24="}']


@pytest.mark.parametrize(("settings", "warning"), [
    ({"topic.regex.list": r"t:.*\.json,u:.*\.jsonl"}, "a pattern for u in topic.regex.list selects no object"),
    ({"tidelog.topics": "t,typo"}, "tidelog.topics lists typo"),
    ({}, "t/notes.txt are not read"),
])
def test_status_shows_what_is_not_read(lake, settings, warning):
    write(lake, {"t/0/t+0+0.g1.json": b"2", "t/0/t+0+5.json": b"1", "t/0/t+0+5.keys.jsn": b"0", "t/notes.txt": b"x"})
    lake.source(GENERIC | settings)
    assert sorted(restored(lake, 2)) == [b"1", b"2"]
    lake.wait_for_warning("source", warning)


@on("azure", "gcs")
def test_names_with_two_slashes_and_other_odd_text_are_read(lake):
    write(lake, {"/a.json": b"1", "b///c.json": b"2", "d/ <&%41+é> /e ": b"3"})
    lake.source(ALL_OBJECTS)
    assert restored(lake, 3) == [b"1", b"2", b"3"]


@on("gcs")
def test_name_that_cannot_be_requested_is_reported_and_stops_no_other(lake):
    write(lake, {"a\tb.json": b"1", "c.json": b"2"})
    lake.source(ALL_OBJECTS)
    assert restored(lake, 1) == [b"2"]
    lake.wait_for_warning("source", "a\\tb.json")


@on("gcs")
def test_archived_object_is_a_bad_record(lake, broker):
    write(lake, {"archived.json": b"1", "b.json": b"2"})
    refusal = 403, {}, b"<Error><Code>InvalidObjectState</Code></Error>"
    lake.store.intercept = lambda request: refusal if "archived" in request.path else None
    lake.source(ALL_OBJECTS | DEAD_LETTERS)
    assert restored(lake, 1) == [b"2"]
    assert len(broker.consume("dead", 1)) == 1


@on("gcs")
def test_incomplete_listing_without_a_next_page_is_an_error(lake, worker):
    page = b"<ListBucketResult><IsTruncated>true</IsTruncated><NextMarker>a</NextMarker></ListBucketResult>"
    lake.store.intercept = lambda _: (200, {}, page)
    lake.source(ALL_OBJECTS)
    worker.wait_for_trace("source", "the listing is incomplete")


def test_topic_and_partition_field_may_start_with_an_underscore(lake, broker):
    write(lake, {"_t/__op=c/_t+0+0.json": b"1", "_t/_SUCCESS": b"x", "_temporary/t/t+0+0.json": b"2"})
    lake.source(GENERIC)
    assert [it.value() for it in broker.consume("restored-_t", 1)] == [b"1"]
    assert not lake.worker.task("source").get("progress")
