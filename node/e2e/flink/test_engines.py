"""Runs the queries of `cases` on Flink across a kill of the server, a failure, a pause and a rescale. Their results
must equal those of the native engine, which reads the same topics at the end.

All jobs together need two idle cores. FLINK_QUERIES=sessions,paid runs only those and the two that the test needs.
"""

import contextlib
import decimal
import json
import os
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from harness import TIMEOUT, Broker, Registry, Settings, http_request, scratch_directory, wait_until, write_properties
from harness.flink import Flink
from harness.sql import SqlServer

from . import cases
from .cases import OWN_TIMES, PARTITIONS, SOURCES, Record, records, statement

#: Flink plans and compiles all jobs at once.
SLOW = 10 * TIMEOUT
#: The query that starts on the native engine, and the one whose job is canceled.
MOVED, CANCELED = "filtered", "totals"
CHOSEN = [MOVED, CANCELED, *os.environ.get("FLINK_QUERIES", ",".join(cases.QUERIES)).split(",")]
QUERIES = {name: query for name, query in cases.QUERIES.items() if name in CHOSEN}
PASSWORD = "a secret of Flink's"
FROM_START: Settings = {"auto.offset.reset": "earliest"}


def on_flink(parallelism: int) -> Settings:
    return {**FROM_START, "tidelog.engine": "flink", "tidelog.flink.parallelism": parallelism}


@dataclass
class Servers:
    broker: Broker
    flink: Flink
    sql: SqlServer

    def produce(self, part: Sequence[Record]) -> None:
        for topic in {record["topic"] for record in part}:
            own = [record for record in part if record["topic"] == topic]
            self.broker.produce_records(topic, ({key: it[key] for key in it if key != "topic"} for it in own))

    def live_jobs(self) -> list[dict[str, Any]]:
        return [job for job in self.flink.jobs() if job["state"] not in ("FINISHED", "CANCELED", "FAILED")]

    def wait_until_running(self, count: int) -> None:
        def are_running() -> bool:
            queries = self.sql.queries().values()
            assert not [query["tidelog"] for query in queries if query["tidelog"]["phase"] == "failed"]
            jobs = [job for job in self.live_jobs() if job["tasks"]["running"] == job["tasks"]["total"] > 0]
            return len(jobs) == count and all(query["tidelog"]["phase"] == "running" for query in queries)

        wait_until(are_running, "the jobs to run", SLOW, max_pause=2)

    def wait_for_native(self, topic: str) -> None:
        def is_done() -> bool:
            status = self.sql.queries()[topic]["tidelog"]
            return bool(status["records"] and status["lag"] == 0)

        wait_until(is_done, f"the query for {topic}", max_pause=1)

    def rows(self, prefix: str, name: str) -> Counter[str]:
        """Returns the committed records of a stream or of EMIT FINAL, or else the rows of a table."""
        kind, _, select = QUERIES[name]
        settings = {"group.id": "test", "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        messages: list[Any] = []
        with contextlib.closing(Consumer({**self.broker.client_settings(), **settings})) as consumer:
            consumer.assign([TopicPartition(f"{prefix}_{name}", nth, OFFSET_BEGINNING) for nth in range(PARTITIONS)])
            while sum(1 for message in messages if message.error()) < PARTITIONS:
                messages.append(consumer.poll(TIMEOUT))
        messages = [message for message in messages if not message.error()]
        if kind == "TABLE" and "EMIT FINAL" not in select:
            messages = [it for it in {it.key(): it for it in messages}.values() if it.value() is not None]

        def row(message: Any) -> str:
            partition = message.partition() if message.key() and "WINDOW " not in select else None
            time = None if name in OWN_TIMES else message.timestamp()[1]
            # Only the native engine passes its watermark on.
            headers = [it for it in message.headers() or [] if it[0] != "__sql_watermark"]
            return repr((message.key(), comparable(message.value()), time, partition, headers))

        return Counter(map(row, messages))


def comparable(value: bytes | None) -> object:
    """JSON may differ in the order of a map and in the zeros at the end of a decimal, and Avro in its schema id."""
    if value and value.startswith(b"{"):
        parsed = json.loads(value, parse_float=decimal.Decimal, parse_int=decimal.Decimal)
        return json.dumps(parsed, sort_keys=True, default=lambda number: [str(number.normalize())])
    return value[5:] if value and value.startswith(b"\0") else value


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    password = scratch_directory() / "password"
    password.write_text(PASSWORD)
    login = {"tidelog.bootstrap.user": "flink", "tidelog.bootstrap.password.file": password}
    login |= {"sasl.enabled.mechanisms": "SCRAM-SHA-512", "tidelog.authentication.timeout.ms": 1000 * TIMEOUT}
    broker = Broker(settings=login, listeners=["PLAINTEXT", "SASL_PLAINTEXT"])
    with broker, Registry(broker.address) as registry, Flink() as flink:
        settings = {
            "session.timeout.ms": 20_000,
            "ksql.schema.registry.url": registry.url,
            "tidelog.flink.url": flink.url,
            "tidelog.flink.rest.url": flink.rest_url,
            "tidelog.flink.kafka.bootstrap.servers": broker.addresses["SASL_PLAINTEXT"],
            "tidelog.flink.kafka.security.protocol": "SASL_PLAINTEXT",
            "tidelog.flink.kafka.sasl.mechanism": "SCRAM-SHA-512",
            "tidelog.flink.sasl.username": "flink",
            "tidelog.flink.secrets.file": write_properties(flink.directory / "secrets", {"sasl.password": PASSWORD}),
            # With idle partitions, the results would depend on how fast this machine is.
            "tidelog.flink.config.table.exec.source.idle-timeout": "0 s",
            "tidelog.flink.config.execution.checkpointing.interval": "10 s",
            "tidelog.flink.config.pipeline.auto-watermark-interval": "2 s",
        }
        with SqlServer(broker.address, settings) as sql:
            yield Servers(broker, flink, sql)


def create_and_kill(servers: Servers, first: Sequence[Record], second: Sequence[Record]) -> None:
    """The jobs are submitted while the server dies, and each query must get exactly one."""
    sql = servers.sql
    servers.produce(first)
    sql.execute(statement(MOVED, "flink"), FROM_START)
    servers.wait_for_native(f"flink_{MOVED}")
    for name in QUERIES:
        sql.execute(statement(name, "flink"), on_flink(2))
    sql.kill()
    servers.produce(second)
    sql.start()
    servers.wait_until_running(len(QUERIES))
    assert len(servers.flink.jobs()) == len(QUERIES)


def cancel_and_resume(servers: Servers) -> None:
    sql, topic = servers.sql, f"flink_{CANCELED}"
    wait_until(lambda: servers.rows("flink", CANCELED), "a checkpoint", SLOW, max_pause=2)
    query = sql.queries()[topic]["id"]
    [job] = [job["jid"] for job in servers.live_jobs() if f"-{query}-" in job["name"]]
    http_request("PATCH", f"{servers.flink.rest_url}/jobs/{job}?mode=cancel")
    wait_until(lambda: sql.queries()[topic]["tidelog"]["phase"] == "failed", "the query to fail", max_pause=1)
    assert f"the job {job} was canceled" in sql.queries()[topic]["tidelog"]["error"]
    sql.execute(f"RESUME {query};")
    wait_until(lambda: sql.queries()[topic]["tidelog"]["phase"] == "running", "the query to run", SLOW, max_pause=1)


def pause_and_rescale(servers: Servers, last: Sequence[Record]) -> None:
    servers.sql.execute("PAUSE ALL;")
    wait_until(lambda: not servers.live_jobs(), "the jobs to stop", SLOW, max_pause=2)
    servers.produce(last)
    for name in QUERIES:
        servers.sql.execute(statement(name, "flink"), on_flink(3))
    servers.sql.execute("RESUME ALL;")
    servers.wait_until_running(len(QUERIES))
    for job in servers.live_jobs():
        _, details = http_request("GET", f"{servers.flink.rest_url}/jobs/{job['jid']}")
        assert max(vertex["parallelism"] for vertex in details["vertices"]) == 3


@pytest.fixture(scope="module")
def finished(servers: Servers) -> Servers:
    """Runs all queries on both engines."""
    every = records()
    for topic in {record["topic"] for record in every}:
        servers.broker.create_topic(topic, PARTITIONS)
    servers.sql.execute(SOURCES)
    third = len(every) // 3
    create_and_kill(servers, every[:third], every[third : 2 * third])
    cancel_and_resume(servers)
    pause_and_rescale(servers, every[2 * third :])
    for name in QUERIES:
        servers.sql.execute(statement(name, "native"), FROM_START)
        servers.wait_for_native(f"native_{name}")
    return servers


@pytest.mark.parametrize("name", QUERIES)
def test_results_are_equal(finished: Servers, name: str) -> None:
    expected = finished.rows("native", name)
    assert expected
    with contextlib.suppress(AssertionError):
        wait_until(lambda: finished.rows("flink", name) == expected, max_pause=2)
    assert finished.rows("flink", name) == expected


def test_explain_shows_the_script_and_nothing_shows_the_password(finished: Servers) -> None:
    query = finished.sql.queries()["flink_totals"]["id"]
    description = finished.sql.execute(f"EXPLAIN {query};")[0]["queryDescription"]
    assert "INSERT INTO `output`" in description["executionPlan"]
    assert all(PASSWORD not in text for text in (str(description), finished.flink.log(), finished.sql.log()))


def test_terminate_returns_when_the_job_has_stopped(finished: Servers) -> None:
    query = finished.sql.queries()["flink_totals"]["id"]
    assert finished.sql.execute(f"TERMINATE {query};")[0]["warnings"] == []
    assert [job["name"] for job in finished.live_jobs() if f"-{query}-" in job["name"]] == []
    assert len(finished.live_jobs()) == len(QUERIES) - 1


def test_a_server_without_flink_refuses_its_queries(servers: Servers) -> None:
    with SqlServer(servers.broker.address, {"ksql.service.id": "other"}) as sql:
        sql.execute("CREATE STREAM a (v INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON', PARTITIONS=1);")
        status, error = sql.request("CREATE STREAM b AS SELECT v FROM a;", on_flink(1))
        assert status == 400 and "tidelog.flink.url" in error["message"], error
