"""A task that runs without a warning has copied everything."""

import json

import pytest
from harness import BYTES, DEAD_LETTERS, wait_until

from . import BY_FIELD


def restored_ids(lake, count):
    return [json.loads(it.value())["id"] for it in lake.broker.consume("restored-t", count)]


def test_offset_of_release_0_2_0_resumes_and_does_not_apply_to_another_directory(lake, worker):
    lake.produce(range(3))
    lake.sink({"flush.size": 1})
    lake.wait_for_offsets(3)
    lake.source({"tidelog.topics": "other"})
    lake.alter_source_offsets([({"topic": "t", "partition": 0}, {"commit": 3, "offset": 0})])
    lake.source()
    worker.call("PUT", "/connectors/source/resume")
    wait_until(lambda: "writer" in worker.offsets("source")[0]["offset"])

    lake.sink({"flush.size": 1, "topics.dir": "next"})
    wait_until(lambda: lake.store.names("next"), "the sink's new task")
    lake.produce(range(3, 8))
    lake.wait_for_offsets(8)
    lake.source({"topics.dir": "next"})
    assert restored_ids(lake, 5) == [3, 4, 5, 6, 7]


def test_moved_directory_keeps_its_position_and_a_missing_topic_is_shown(lake, worker):
    lake.produce(range(3))
    lake.sink()
    lake.source()
    wait_until(lambda: [it["offset"]["offset"] for it in worker.offsets("source")] == [0] and lake.committed() == 3)
    assert restored_ids(lake, 3) == [0, 1, 2]
    worker.stop()
    (lake.store.root / lake.directory).rename(lake.store.root / "moved")
    worker.configs["sink"]["topics.dir"] = "moved"
    worker.configs["source"] |= {"topics.dir": "moved", "tidelog.topics": "t,typo"}
    worker.start()
    lake.produce([3])
    assert restored_ids(lake, 4) == [0, 1, 2, 3]
    lake.wait_for_warning("source", "tidelog.topics lists typo")


def test_replayed_record_that_was_never_written_is_a_bad_record(lake, broker, worker):
    lake.produce(range(3))
    lake.sink(BY_FIELD | DEAD_LETTERS | {"partition.field.name": "late"})
    broker.produce("t", [{"id": 3, "late": 1}])
    lake.wait_for_offsets(4)
    worker.call("PUT", "/connectors/sink/stop")
    wait_until(lambda: worker.request("DELETE", "/connectors/sink/offsets")[0] == 200)
    lake.sink()
    worker.call("PUT", "/connectors/sink/resume")
    assert "another topics.dir" in worker.wait_for_state("sink", "FAILED")["trace"]
    lake.sink(DEAD_LETTERS)
    lake.wait_for_warning("sink", "replayed records of t-0 are not in the store")
    lake.wait_for_offsets(4)
    assert lake.ids() == [3] and broker.count("dead") == 6


@pytest.mark.parametrize(("settings", "problem"), [
    ({"format.class": "ParquetFormat"}, "Parquet needs a schema"),
    ({"format.class": "ByteArrayFormat"}, "the format takes bytes or text"),
    (BY_FIELD | BYTES, "needs a field"),
])
def test_converter_under_which_no_record_can_be_written_fails_the_task(lake, worker, settings, problem):
    lake.produce(range(3))
    lake.sink(settings | {"errors.tolerance": "all"})
    assert problem in worker.wait_for_state("sink", "FAILED")["trace"] and lake.committed() == 0
