"""Odd records, expired transactional ids and forgotten jobs do not stop a query on Flink."""

import contextlib
import json
import shutil
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from harness import Broker, http_request, wait_until
from harness.flink import Flink
from harness.sql import SqlServer

from .test_engines import SLOW, Servers, on_flink

HOUR = 3_600_000
LARGE = "x" * 3000


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    broker = Broker(settings={"transactional.id.expiration.ms": 20_000, "log.retention.check.interval.ms": 1000})
    with broker, Flink() as flink:
        settings = {
            "session.timeout.ms": 20_000,
            "tidelog.flink.url": flink.url,
            "tidelog.flink.rest.url": flink.rest_url,
            "tidelog.flink.config.execution.checkpointing.interval": "3 s",
        }
        with SqlServer(broker.address, settings) as sql:
            yield Servers(broker, flink, sql)


def declare(servers: Servers, kind: str, name: str, columns: str, properties: str = "VALUE_FORMAT='JSON'") -> None:
    servers.broker.create_topic(name)
    servers.sql.execute(f"CREATE {kind} {name} ({columns}) WITH (KAFKA_TOPIC='{name}', {properties});")


@contextlib.contextmanager
def running(servers: Servers, kind: str, name: str, select: str, properties: str = "VALUE_FORMAT='JSON'") -> Iterator[str]:
    """Provides the id of a query whose topic takes only small records."""
    servers.broker.create_topic(name, 1, {"max.message.bytes": 2000})
    servers.sql.execute(f"CREATE {kind} {name} WITH (KAFKA_TOPIC='{name}', {properties}) AS {select};", on_flink(1))
    query = servers.sql.queries()[name]["id"]
    try:
        yield query
    finally:
        servers.sql.execute(f"TERMINATE {query};")


def results(servers: Servers, topic: str, last: bytes) -> list[Any]:
    """Reads until a value has `last`."""
    return servers.broker.consume(topic, lambda found: any(last in (it.value() or b"") for it in found), SLOW)


def values(messages: list[Any], name: str) -> list[Any]:
    return [json.loads(message.value())[name] for message in messages]


def rows(messages: list[Any]) -> dict[bytes, Any]:
    return {key: json.loads(value) for key, value in {it.key(): it.value() for it in messages}.items() if value}


def test_odd_times_and_large_results_do_not_stop_a_stream(servers: Servers) -> None:
    now = int(time.time() * 1000)
    declare(servers, "STREAM", "pings", "at BIGINT, s STRING, tags ARRAY<STRING>", "FORMAT='JSON', TIMESTAMP='at'")
    odd: list[dict[str, Any]] = [{"at": now + 2 * HOUR}, {"at": 2**63 - 1}, {"at": -1}, {"at": now, "s": "x" * 1500}]
    odd += [{"at": now, "s": it} for it in (LARGE, "€" * 700, "\x01" * 400)] + [{"at": now, "tags": [LARGE]}]
    odd += [{"at": 1, "s": "last"}]
    unreadable = [{"value": it} for it in ("", "null", "7", b"\xff", None)]
    servers.broker.produce_records("pings", unreadable + [{"value": it, "timestamp": now - 5} for it in odd])
    with running(servers, "STREAM", "copied", "SELECT * FROM pings"):
        found = results(servers, "copied", b"last")
    assert values(found, "AT") == [now + 2 * HOUR, 2**63 - 1, now, 1]
    assert [message.timestamp()[1] for message in found] == [now - 5, now - 5, now, 1]


def test_kafka_numbers_of_the_wrong_length_are_skipped(servers: Servers) -> None:
    declare(servers, "STREAM", "numbers", "k BIGINT KEY, x DOUBLE", "FORMAT='KAFKA'")
    pairs = [(0, 0.0), (-1, -2.5), (2**63 - 1, 5e-324), (-(2**63), 1.7976931348623157e308), (0x0A22275C20807FFF, 0.1)]
    pairs += [(7, float("-inf")), (8, 123.25)]
    valid = [{"key": struct.pack(">q", key), "value": struct.pack(">d", value)} for key, value in pairs]
    odd = [{**valid[0], "key": b"abc"}, {**valid[0], "value": b""}, {**valid[0], "value": bytes(9)}]
    servers.broker.produce_records("numbers", odd + valid)
    with running(servers, "STREAM", "same_numbers", "SELECT * FROM numbers", "FORMAT='KAFKA'"):
        found = results(servers, "same_numbers", valid[-1]["value"])
    assert [{"key": it.key(), "value": it.value()} for it in found] == valid


def test_odd_keys_and_times_do_not_stop_a_table(servers: Servers) -> None:
    future = int(time.time() * 1000) + 2 * HOUR
    declare(servers, "TABLE", "items", "k INT PRIMARY KEY, at BIGINT, s STRING", "FORMAT='JSON', TIMESTAMP='at'")
    first: list[dict[str, Any]] = [{"key": key, "value": {"at": 1}} for key in ("{", '"x"', "", None, "null", "1")]
    first += [{"key": "2", "value": {"at": 1, "s": LARGE}}, {"key": "3", "value": {"at": future, "s": "first"}}]
    servers.broker.produce_records("items", first)
    with running(servers, "TABLE", "same_items", "SELECT * FROM items"):
        assert rows(results(servers, "same_items", b"first")).keys() == {b"1", b"3"}
        servers.broker.produce_records("items", [{"key": "3"}, {"key": "4", "value": {"at": 2, "s": "last"}}])
        wait_until(lambda: rows(results(servers, "same_items", b"last")).keys() == {b"1", b"4"}, "the deletion")


def test_a_future_record_is_joined_and_counted(servers: Servers) -> None:
    now = int(time.time() * 1000)
    declare(servers, "STREAM", "visits", "k INT KEY, at BIGINT", "VALUE_FORMAT='JSON', TIMESTAMP='at'")
    declare(servers, "TABLE", "shops", "k INT PRIMARY KEY, town STRING")
    key = struct.pack(">i", -2)
    shops = [{"key": it, "value": {"town": "Oslo"}, "timestamp": now - 9000} for it in (None, b"short", key)]
    servers.broker.produce_records("shops", shops)
    visits = [{"key": key, "value": {"at": at}, "timestamp": now - 5000} for at in (now + 2 * HOUR, now - 4000)]
    servers.broker.produce_records("visits", visits)
    select = "SELECT town, COUNT(*) AS n FROM visits v JOIN shops s ON v.k = s.k GROUP BY town"
    with running(servers, "TABLE", "towns", select):
        later: list[dict[str, Any]] = [{"key": bytes(4), "value": {"at": now}}, {"key": bytes(4)}]
        servers.broker.produce_records("shops", later)
        servers.broker.produce_records("visits", later)
        assert rows(results(servers, "towns", b":2")) == {b"Oslo": {"N": 2}}


def test_a_query_resumes_after_its_transactional_ids_have_expired(servers: Servers) -> None:
    broker, sql = servers.broker, servers.sql
    declare(servers, "STREAM", "steps", "n INT")
    with running(servers, "STREAM", "same_steps", "SELECT * FROM steps") as query:
        servers.wait_until_running(1)
        # Only a savepoint that follows a result has a transaction.
        count = 0
        with ThreadPoolExecutor() as pool:
            pausing = pool.submit(lambda: (results(servers, "same_steps", b"N"), sql.execute(f"PAUSE {query};")))
            while not pausing.done() or servers.live_jobs():
                broker.produce("steps", [{"n": count}])
                count += 1
        wait_until(lambda: f"-{query}-" not in broker.cli("txn", "list"), "the ids to expire", SLOW, max_pause=2)
        broker.produce("steps", [{"n": count}, {"n": -1}])
        end = broker.count("same_steps")
        sql.execute(f"RESUME {query};")
        assert values(results(servers, "same_steps", b"-1"), "N") == [*range(count + 1), -1]
        assert any("drops-transactions" in job["name"] for job in servers.flink.jobs())
        assert broker.count("same_steps") > end + 2, "the last two results are in no transaction"


def test_a_forgotten_job_continues_from_its_last_state(servers: Servers) -> None:
    """This cluster ignores `jobstore.expiration-time`, but forgets all jobs at a restart."""
    broker, flink, sql = servers.broker, servers.flink, servers.sql
    declare(servers, "STREAM", "ticks", "n INT")

    def tick(number: int) -> None:
        broker.produce("ticks", [{"n": number}])
        assert values(results(servers, "same_ticks", b"%d" % number), "N") == list(range(number + 1))
        servers.wait_until_running(1)

    with running(servers, "STREAM", "same_ticks", "SELECT * FROM ticks") as query:
        tick(0)
        [job] = servers.live_jobs()
        flink.kill()
        directory = flink.directory / "checkpoints" / job["jid"]
        incomplete = shutil.copytree(next(directory.glob("chk-*/_metadata")).parent, directory / "chk-1000")
        (incomplete / "_metadata").unlink()
        flink.start()
        tick(1)
        [job] = servers.live_jobs()
        sql.kill()
        http_request("POST", f"{flink.rest_url}/jobs/{job['jid']}/stop", {})
        wait_until(lambda: not servers.live_jobs(), "the job to stop", max_pause=1)
        flink.kill_and_restart()
        sql.start()
        wait_until(lambda: sql.queries()["same_ticks"]["tidelog"]["phase"] == "failed", "a failure", SLOW, max_pause=1)
        assert "/savepoint-" in sql.queries()["same_ticks"]["tidelog"]["error"]
        sql.execute(f"RESUME {query};")
        tick(2)
