"""Captures random changes with the default settings, kills every process, and compares the copies with the database.

TIDELOG_SEEDS=FIRST-LAST selects the seeds of the longer run.
"""

import collections
import contextlib
import os
import random
import re
import signal
import time

import duckdb
import psycopg
import pytest
from harness import ROOT, Broker, Registry, Worker, wait_until
from postgres_capture import source_config
from random_changes import Changes
from servers.postgres import Postgres
from sql_support import AUTOMATIC, UPSERT, Database

FIRST_SEED, LAST_SEED = map(int, os.environ.get("TIDELOG_SEEDS", "1-4").split("-"))
MANUAL = (ROOT / "docs/connect/connectors/object-stores.md").read_text()


class Pipeline:
    """The seed chooses the converter, the kind of worker, and the number of partitions."""

    def __init__(self, seed, rows, stack):
        self.draw = random.Random(f"pipeline {seed}")
        self.postgres = stack.enter_context(Postgres())
        self.broker = stack.enter_context(Broker(settings={"num.partitions": self.draw.choice([1, 3])}))
        self.servers = [self.postgres, self.broker]
        settings = {"group.id": "workers", "session.timeout.ms": 6000} if seed % 4 == 3 else {}
        if seed % 2 == 0:
            self.servers.append(registry := stack.enter_context(Registry(self.broker.address)))
            for part in ("key", "value"):
                settings[f"{part}.converter"] = "AvroConverter"
                settings[f"{part}.converter.schema.registry.url"] = registry.url
        self.worker = stack.enter_context(Worker(self.broker.address, settings))
        self.servers.append(self.worker)
        self.source, self.copy = (Database("postgres", self.postgres) for _ in range(2))
        stack.callback(self.source.connection.close)
        stack.callback(self.copy.connection.close)
        self.lake = self.worker.directory / "lake"
        self.changes = Changes(seed, self.source.connect, rows)
        self.changes.create()

    def start(self):
        config = source_config(self.postgres, self.source.name)
        del config["plugin.name"], config["slot.name"]
        self.worker.create("capture", config | {"table.include.list": "public.(customers|orders|stock|visits)"})
        names = ",".join(f"{topic(table)}:{table.name}" for table in self.changes.tables)
        sink = AUTOMATIC | {"truncate.enabled": True, "topics.to.tables.mapping": names, "tasks.max": 2}
        self.worker.create("copy", self.copy.sink(",".join(map(topic, self.changes.tables[:3]))) | sink | UPSERT)
        self.worker.create("append", self.copy.sink(topic(self.changes.tables[3])) | sink)
        lake = {"connector.class": "FolderSinkConnector", "folder.path": self.lake, "format.class": "ParquetFormat"}
        self.worker.create("lake", lake | {"topics.regex": r"shop\.public\..*", "tidelog.file.age.max.ms": 1000})

    def kill_tasks(self):
        for pid in self.worker.pids()[1:]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def assert_running(self):
        tasks = {name: self.worker.task(name) for name in self.worker.configs}
        assert not any(task.get("state") == "FAILED" for task in tasks.values()), tasks

    def has_begun(self):
        self.assert_running()
        self.changes.step()
        return self.broker.count(topic(self.changes.tables[0]))

    def run(self, steps, rounds):
        kills = [self.kill_tasks, *(server.kill_and_restart for server in self.servers)] * rounds
        self.draw.shuffle(kills)
        # The first kill interrupts the snapshot, unless that is short.
        wait_until(self.has_begun, "the snapshot")
        for kill in [self.kill_tasks, *kills]:
            kill()
            for _ in range(steps):
                self.changes.step()
                time.sleep(self.draw.uniform(0, 0.2))
        self.changes.finish()

    def rows(self, database, table):
        with database.connect() as connection:
            return collections.Counter(connection.execute(f"SELECT {', '.join(columns(table))} FROM {table.name}"))

    def lake_rows(self, table):
        [query] = re.findall(r"```sql\n(.*?)```", MANUAL, re.DOTALL)
        files = f"'{self.lake}/topics/{topic(table)}/**/*.parquet'"
        rows = duckdb.sql(re.sub(r"'[^']*\.parquet'", files, query)).to_arrow_table().to_pylist()
        return collections.Counter(tuple(row.get(name, "missing") for name in columns(table)) for row in rows)

    def expect(self, what, table, read):
        expected = self.rows(self.source, table)

        def matches():
            self.assert_running()
            with contextlib.suppress(psycopg.DatabaseError, duckdb.Error):
                return read() == expected

        try:
            wait_until(matches, f"{table.name} in {what}", 120, max_pause=2)
        except AssertionError as error:
            error.add_note("\n".join(it[:300] for it in "; ".join(self.changes.history).split("; ") if "ALTER" in it))
            error.add_note(str({name: self.worker.task(name) for name in self.worker.configs}))
            with contextlib.suppress(psycopg.DatabaseError, duckdb.Error):
                found = read()
                for side, rows in ("missing", expected - found), ("extra", found - expected):
                    error.add_note(f"{rows.total()} {side} in {columns(table)}: {sorted(map(short, rows))[:4]}")
            raise

    def assert_each_change_once(self, table):
        """A key's events alternate between creating and deleting its row, and updates lie between them."""
        files = f"read_parquet('{self.lake}/topics/{topic(table)}/**/*.parquet', union_by_name = true)"
        key = ", ".join(f"coalesce(after.{name}, before.{name})" for name in table.key)
        order = "ORDER BY _kafka.offset"
        existing = collections.defaultdict(set)
        for partition, op, row in duckdb.sql(f"SELECT _kafka.partition, op, ({key}) FROM {files} {order}").fetchall():
            rows = existing[partition]
            assert op in (None, "t") or (row in rows) == (op in "ud"), f"the event {op} of {row} in {table.name}"
            if op == "t":
                rows.clear()
            elif op == "d":
                rows.remove(row)
            elif op:
                rows.add(row)

    def check(self):
        for table in self.changes.tables:
            self.expect("the copy", table, lambda table=table: self.rows(self.copy, table))
            self.expect("the lake", table, lambda table=table: self.lake_rows(table))
            if table.key:
                self.assert_each_change_once(table)


def topic(table):
    return f"shop.public.{table.name}"


def columns(table):
    return [*table.key, *table.values()]


def short(row):
    return str([str(value)[:32] for value in row])


@pytest.mark.parametrize(
    "seed", [pytest.param(0, marks=pytest.mark.quick), *range(FIRST_SEED, LAST_SEED + 1)]
)
def test_the_copies_equal_the_database(seed):
    with contextlib.ExitStack() as stack:
        pipeline = Pipeline(seed, 2400 if seed else 400, stack)
        pipeline.start()
        pipeline.run(steps=20 if seed else 8, rounds=2 if seed else 1)
        pipeline.check()
