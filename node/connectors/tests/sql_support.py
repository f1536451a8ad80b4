"""Gives the tests of the SQL connectors the same interface to each kind of database."""

import contextlib
import json
import sqlite3

import pytest
from harness import scratch_directory, wait_until
from servers import mysql, postgres

UPSERT = {"insert.mode": "upsert", "pk.mode": "record_key", "delete.enabled": True}
AUTOMATIC = {"auto.create": True, "auto.evolve": True}
SERVERS = ("postgres", "mariadb", "mysql")
DATABASES = (*SERVERS, "sqlite")


def on(*kinds, quick=None):
    """Runs a test with the fixture `db` of each kind."""
    kinds = [pytest.param(kind, marks=[pytest.mark.quick] if kind == quick else []) for kind in kinds]
    return pytest.mark.parametrize("db", kinds, indirect=True)


class Database:
    """An empty database. SQLite has no server."""

    def __init__(self, kind, server):
        self.kind, self.server = kind, server
        if server:
            self.name = server.create_database()
            scheme, module = ("postgresql", postgres) if kind == "postgres" else (kind, mysql)
            self.url = f"jdbc:{scheme}://{server.address}/{self.name}"
            self.login = {"connection.user": module.USER, "connection.password": module.PASSWORD}
        else:
            self.name = scratch_directory() / "test.db"
            self.url, self.login = f"jdbc:sqlite:{self.name}", {}
        self.connection = self.connect()
        if kind == "postgres":
            # A prepared query would fail once the sink has added a column.
            self.connection.prepare_threshold = None
        self.timestamp = "timestamp" if kind == "postgres" else "datetime(6)"
        self.serial = {"postgres": "serial", "sqlite": "integer"}.get(kind, "int AUTO_INCREMENT") + " PRIMARY KEY"

    def connect(self):
        if self.server:
            return self.server.connect(self.name)
        return sqlite3.connect(self.name, timeout=60, isolation_level=None)

    def __call__(self, *statements):
        """Runs statements, and returns the rows of the last."""
        cursor = self.connection.cursor()
        for statement in statements:
            cursor.execute(statement)
        return list(cursor.fetchall()) if cursor.description else []

    def expect(self, query, expected):
        """Waits until a query returns these rows. Its table need not exist yet."""

        def matches():
            with contextlib.suppress(self.connection.DatabaseError):
                return self(query) == expected

        with contextlib.suppress(AssertionError):
            wait_until(matches)
        assert (rows := self(query)) == expected, f"{rows!r:.2000} is not {expected!r:.2000}"

    def sink(self, topics="t"):
        name = "io.confluent.connect.jdbc.JdbcSinkConnector"
        return {"connector.class": name, "topics": topics, "connection.url": self.url, **self.login}

    def source(self, mode):
        name = "io.confluent.connect.jdbc.JdbcSourceConnector"
        timing = {"poll.interval.ms": 200, "timestamp.delay.interval.ms": 0, "timestamp.column.name": "at"}
        return {"connector.class": name, "mode": mode, "connection.url": self.url, **self.login, **timing}


def keyed(*rows):
    """Returns records whose key is the id. An id in place of a row gives a tombstone."""
    return [{"key": {"id": it["id"]}, "value": it} if isinstance(it, dict) else {"key": {"id": it}} for it in rows]


def struct(**fields):
    """Returns a value with a schema, from a pair of a schema and a value for each field."""
    schemas = [{"field": name, "optional": True, **schema} for name, (schema, _) in fields.items()]
    return {"schema": {"type": "struct", "fields": schemas}, "payload": {name: it for name, (_, it) in fields.items()}}


def payloads(messages):
    return [json.loads(message.value())["payload"] for message in messages]


def ids(messages):
    return [row["id"] for row in payloads(messages)]


def expect_warning(worker, text):
    wait_until(lambda: any(text in line and "WARN" in line for line in worker.log().splitlines()), text)


def reasons(broker, count):
    """Returns the errors of the dead letters."""
    return [dict(it.headers())["__connect.errors.exception.message"].decode() for it in broker.consume("dead", count)]
