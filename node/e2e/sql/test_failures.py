"""Persistent queries are exactly once while servers and brokers are killed, on tidelog and on Apache Kafka."""

import collections
import json
import socket
import threading
from collections.abc import Callable, Sequence

from harness import TIMEOUT, Broker, Cluster, Kafka, SqlClient, SqlError, SqlServer, wait_until
from harness.observer import COMMITTED, Observer, expect_same_records

from .test_node import SMALL, take_a_tour

KEYS = 7
RETRY = (SqlError, ConnectionError)


class Load:
    """Produces numbered records to a filter and a count, until their results are checked."""

    def __init__(self, bootstrap: str, sql: SqlClient) -> None:
        self.observer = Observer(bootstrap)
        self.observer.create("events")
        sql.run("""
            CREATE STREAM events (k STRING KEY, n INT) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='JSON');
            CREATE STREAM even AS SELECT * FROM events WHERE n % 2 = 0;
            CREATE TABLE counts AS SELECT k, COUNT(*) AS count FROM events GROUP BY k;
        """)
        self.sent = 0
        self.errors: list[object] = []
        self.ended = threading.Event()
        self.thread = threading.Thread(target=self.produce, daemon=True)
        self.thread.start()

    def produce(self) -> None:
        producer = self.observer.producer({"linger.ms": "500"})
        while not self.ended.wait(0.02):
            value = json.dumps({"n": self.sent})
            producer.produce("events", value, f"k{self.sent % KEYS}", on_delivery=lambda it, _: self.errors.append(it))
            self.sent += 1
        self.errors += ["unsent records"] if producer.flush(TIMEOUT) else []

    def await_progress(self, sql: SqlClient) -> dict[str, str]:
        """Waits until both queries have processed all that has been sent so far. Returns their servers."""
        sent = self.sent + 20

        def servers() -> dict[str, str] | None:
            states = {name: sql.queries()[name]["tidelog"] for name in ("EVEN", "COUNTS")}
            is_done = all(it["records"] >= sent and it["worker"] for it in states.values())
            return {name: it["worker"] for name, it in states.items()} if is_done else None

        return wait_until(servers, f"{sent} records to be processed", retry_on=RETRY, max_pause=1)

    def check(self, sql: SqlClient) -> None:
        self.ended.set()
        self.thread.join()
        assert self.sent and not any(self.errors)
        counts = collections.Counter(f"k{n % KEYS}" for n in range(self.sent))
        sql.await_rows("SELECT * FROM counts;", [list(it) for it in counts.items()])
        sql.await_rows("SELECT MAX(n) FROM even;", [[(self.sent - 1) // 2 * 2]])
        self.observer.await_stable("EVEN")
        expected = [f'{{"N":{n}}}' for n in range(0, self.sent, 2)]
        expect_same_records("EVEN", expected, self.observer.read("EVEN", COMMITTED))


def name_of(server: SqlServer) -> str:
    return server.address.replace("127.0.0.1", socket.gethostname())


def survive_kills(bootstrap: str, broker_faults: Sequence[Callable[[], None]]) -> None:
    with SqlServer(bootstrap) as first, SqlServer(bootstrap) as second:
        load = Load(bootstrap, first.client)
        owners = load.await_progress(second.client)
        for _ in range(2):
            victim, other = (first, second) if owners["COUNTS"] == name_of(first) else (second, first)
            victim.kill()
            assert set(load.await_progress(other.client).values()) == {name_of(other)}
            victim.start()
            owners = load.await_progress(victim.client)
        for fault in broker_faults:
            fault()
            load.await_progress(first.client)
        first.stop()
        assert set(load.await_progress(second.client).values()) == {name_of(second)}
        load.check(second.client)


def test_queries_move_between_servers_and_outlast_brokers() -> None:
    with Cluster(3, lambda: Broker(settings=SMALL)) as cluster:
        survive_kills(cluster.bootstrap, [broker.kill_and_restart for broker in cluster.brokers])
        cluster.assert_healthy()


def test_apache_kafka() -> None:
    with Kafka(settings={**SMALL, "group.initial.rebalance.delay.ms": 0}) as kafka:
        with SqlServer(kafka.address, settings={"ksql.service.id": "tour"}) as server:
            take_a_tour(server.client)
            server.client.run("DROP TABLE bands DELETE TOPIC; ASSERT NOT EXISTS TOPIC BANDS TIMEOUT 1 MINUTE;")
        survive_kills(kafka.address, [])
