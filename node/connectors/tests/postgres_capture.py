"""A new database and a Postgres source for it, which is named `shop`, as is its topic prefix."""

import json
from typing import Any

from harness import SCHEMALESS, Broker, Settings, Worker, wait_until
from servers.postgres import PASSWORD, USER, Postgres

ITEMS = "CREATE TABLE items (id int PRIMARY KEY, name text)"
SIGNALS = "CREATE TABLE signals (id serial PRIMARY KEY, type text, data text)"
PARTITIONED = (
    f"{ITEMS} PARTITION BY RANGE (id)",
    "CREATE TABLE low PARTITION OF items FOR VALUES FROM (1) TO (2)",
    "INSERT INTO items VALUES (1, 'private')",
)


def source_config(postgres: Postgres, database: str) -> dict[str, object]:
    return {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": postgres.port,
        "database.user": USER,
        "database.password": PASSWORD,
        "database.dbname": database,
        "plugin.name": "pgoutput",
        "slot.name": database,
        "topic.prefix": "shop",
    }


def insert(first: int, last: int) -> str:
    return f"INSERT INTO items SELECT n, md5(n::text) FROM generate_series({first}, {last}) n"


def signal(kind: str, data: object = None) -> str:
    """Returns the statement that sends a signal through the table of `SIGNALS`."""
    text = "NULL" if data is None else f"$json${json.dumps(data)}$json$"
    return f"INSERT INTO signals (type, data) VALUES ('{kind}', {text})"


def waiting_at(table: str) -> Settings:
    """Returns settings with which the snapshot of a table locks it, and waits while a session holds advisory lock 1."""
    key = "snapshot.select.statement.overrides"
    query = f"SELECT 1 AS id FROM pg_advisory_lock_shared(1) LEFT JOIN {table} ON false"
    return {key: f"public.{table}", f"{key}.public.{table}": query}


class Capture:
    def __init__(self, postgres: Postgres, broker: Broker, worker: Worker) -> None:
        self.postgres, self.broker, self.worker = postgres, broker, worker
        self.database = postgres.create_database()
        self.config = {**source_config(postgres, self.database), **SCHEMALESS}

    def sql(self, *statements: str) -> list[Any]:
        """Runs each statement in its own transaction, and returns the rows of the last."""
        with self.postgres.connect(self.database) as connection:
            cursor = [connection.execute(statement) for statement in statements][-1]
            return cursor.fetchall() if cursor.description else []

    def slot(self, expression: str) -> Any:
        """Evaluates an expression of the slot and its sender."""
        views = "pg_replication_slots LEFT JOIN pg_stat_replication ON pid = active_pid"
        rows = self.sql(f"SELECT {expression} FROM {views} WHERE slot_name = '{self.database}'")
        return rows[0][0] if rows else None

    def create(self, settings: Settings | None = None) -> None:
        self.worker.create("shop", {**self.config, **(settings or {})})

    def start(self, settings: Settings | None = None) -> None:
        """Creates the connector, and waits until it streams and has stored an offset."""
        self.create(settings)
        wait_until(lambda: self.slot("flush_lsn"), "the stream")

    def stop(self) -> None:
        self.worker.delete("shop")
        wait_until(lambda: not self.slot("active"), "the end of the stream")

    def wait_for_confirmation(self) -> None:
        """Waits until the slot has passed everything that is in the log now."""
        [(end,)] = self.sql("SELECT pg_current_wal_flush_lsn()")
        wait_until(lambda: self.slot(f"confirmed_flush_lsn >= '{end}'"), "the slot to advance")

    def wait_for_progress(self, text: str) -> None:
        wait_until(lambda: text in self.worker.task("shop").get("progress", ""), text)

    def wait_for_warning(self, text: str) -> None:
        """Waits for a warning in the log, which has those too for which the status has no room."""
        wait_until(lambda: any(" WARN " in line and text in line for line in self.worker.log().splitlines()), text)

    def offset(self) -> dict[str, Any]:
        return next((dict(stored["offset"]) for stored in self.worker.offsets("shop")), {})

    def values(self, count: int, table: str = "items") -> list[Any]:
        return [json.loads(it.value() or "null") for it in self.broker.consume(f"shop.public.{table}", count)]

    def changes(self, last_id: int, table: str = "items") -> list[tuple[str, int]]:
        """Returns the operation and the id of each event, once the last one has the given id."""
        messages = self.broker.consume(f"shop.public.{table}", lambda it: json.loads(it[-1].key()).get("id") == last_id)
        return [(json.loads(it.value())["op"], json.loads(it.key()).get("id")) for it in messages if it.value()]
