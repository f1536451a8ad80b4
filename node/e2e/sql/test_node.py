"""The SQL server of a node that also has a schema registry and a Connect worker."""

import itertools
import json
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from harness import (
    TIMEOUT,
    Broker,
    SqlClient,
    SqlError,
    free_address,
    http_request,
    need,
    run,
    wait_until,
    write_properties,
)
from harness.install import CLIENTS

SMALL = {"transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1}


class Node(Broker):
    def __init__(self) -> None:
        self.sql = SqlClient(free_address())
        self.registry = free_address()
        flags = [f"--sql={self.sql.address}", f"--schema-registry={self.registry}", "--connect=worker.properties"]
        super().__init__(*flags, settings=SMALL)
        write_properties(self.directory / "worker.properties", {"listeners": f"http://{free_address()}"})

    def metric(self, name: str) -> float:
        lines = http_request("GET", f"http://{self.sql.address}/metrics")[1].splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(name))


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as node:
        yield node
        node.assert_healthy()


def take_a_tour(sql: SqlClient) -> None:
    """A stream, a table of its latest rows, an aggregate of that table, a push query and a pull query."""
    sql.run("""
        CREATE STREAM readings (buoy VARCHAR, height DOUBLE)
          WITH (kafka_topic='sea', value_format='json', partitions=1);
        CREATE TABLE latest AS SELECT buoy, LATEST_BY_OFFSET(height) AS height FROM readings GROUP BY buoy EMIT CHANGES;
        CREATE TABLE bands AS SELECT ROUND(height, 0) AS band, COLLECT_LIST(buoy) AS buoys, COUNT(*) AS count
          FROM latest GROUP BY ROUND(height, 0);
    """)
    with sql.stream("SELECT * FROM readings WHERE height > 2 EMIT CHANGES;") as pushed:
        for buoy, height in [("north", 0.9), ("south", 3.2), ("west", 1.2), ("north", 2.8)]:
            sql.run(f"INSERT INTO readings (buoy, height) VALUES ('{buoy}', {height});")
        assert list(itertools.islice(pushed, 2)) == [["south", 3.2], ["north", 2.8]]
    expected = [[1.0, ["west"], 1], [3.0, ["north", "south"], 2]]
    sql.await_rows("SELECT band, ARRAY_SORT(buoys), count FROM bands WHERE band <= 10;", expected)


@pytest.mark.quick
def test_tour_and_the_client_for_node(node: Node) -> None:
    take_a_tour(node.sql)
    modules = need("need_npm_packages", "sql", variable="NODE_PATH")
    run("env", f"NODE_PATH={modules}", "node", CLIENTS / "sql/client.js", node.sql.address)
    wait_until(lambda: node.metric('tidelog_sql_query_read_records_total{query="CTAS_LATEST') == 4)
    wait_until(lambda: node.metric("tidelog_sql_transient_queries") == 0, "the closed queries to end")


def test_client_for_python(node: Node) -> None:
    run(need("need_python_packages", "sql", "sql-venv"), CLIENTS / "sql/client.py", node.sql.address)


def test_avro_with_confluents_serializers(node: Node) -> None:
    registry = SchemaRegistryClient({"url": f"http://{node.registry}", "timeout": TIMEOUT})
    fields = [{"name": "item", "type": "string"}, {"name": "units", "type": ["null", "long"], "default": None}]
    serialize = AvroSerializer(registry, json.dumps({"type": "record", "name": "Sale", "fields": fields}))
    node.create_topic("sales")
    sales = [{"item": "rope", "units": 2}, {"item": "oar", "units": None}]
    node.produce("sales", [*(serialize(it, SerializationContext("sales", MessageField.VALUE)) for it in sales), b"?"])
    node.sql.run("""
        SET 'auto.offset.reset'='earliest';
        CREATE STREAM sales WITH (KAFKA_TOPIC='sales', VALUE_FORMAT='AVRO');
        INSERT INTO sales VALUES ('rope', 5);
        CREATE TABLE sold WITH (KEY_FORMAT='AVRO') AS SELECT item, SUM(units) AS units FROM sales GROUP BY item;
        ASSERT SCHEMA SUBJECT 'SOLD-value';
    """)
    node.sql.await_rows("SELECT units FROM sold WHERE item = 'rope';", [[7]])
    deserialize = AvroDeserializer(registry)
    context = SerializationContext("SOLD", MessageField.VALUE)
    node.consume("SOLD", lambda records: {"UNITS": 7} in [deserialize(it.value(), context) for it in records])
    assert registry.get_versions("sales-value") == [1]
    printed = node.sql.rows("PRINT sales FROM BEGINNING LIMIT 1;")
    assert printed[0] == "Value format: AVRO" and '{"item":"rope","units":2}' in printed[1]

    status = wait_until(lambda: (it := node.sql.queries()["SOLD"]["tidelog"])["skipped"] and it)
    assert status["problems"] == {"undecodable": 1}
    assert json.loads(node.consume(status["errorTopic"], 1)[0].value())["offset"] == 2
    node.sql.run("DROP TABLE sold DELETE TOPIC; ASSERT NOT EXISTS SCHEMA SUBJECT 'SOLD-value';")
    topics = [topic["name"] for topic in node.sql.run("SHOW ALL TOPICS;")["topics"]]
    assert "sales" in topics and not [topic for topic in topics if "SOLD" in topic]


def test_connector_statements_use_the_worker_of_the_node(node: Node, tmp_path: Path) -> None:
    (tmp_path / "lines").write_text("one\ntwo\n")
    config = f"""WITH ('connector.class'='FileStreamSource', 'file'='{tmp_path}/lines', 'topic'='lines',
        'value.converter'='org.apache.kafka.connect.storage.StringConverter')"""
    assert node.sql.run(f"CREATE SOURCE CONNECTOR `a file` {config};")["info"]["name"] == "a file"
    assert "already exists" in node.sql.run(f"CREATE SOURCE CONNECTOR IF NOT EXISTS `a file` {config};")["message"]
    node.sql.run(f"""ASSERT TOPIC lines TIMEOUT {TIMEOUT} SECONDS;
        CREATE STREAM lines (line STRING) WITH (KAFKA_TOPIC='lines', VALUE_FORMAT='KAFKA');""")
    node.sql.await_rows("SELECT * FROM lines;", [["one"], ["two"]])
    described = wait_until(lambda: node.sql.run("DESCRIBE CONNECTOR `a file`;")["sources"])
    assert [source["name"] for source in described] == ["LINES"]
    assert node.sql.run("SHOW SOURCE CONNECTORS;")["connectors"][0]["state"] == "RUNNING (1/1 tasks RUNNING)"
    assert node.sql.run("SHOW SINK CONNECTORS;")["connectors"] == []
    plugins = node.sql.run("SHOW CONNECTOR PLUGINS;")["connectorsPlugins"]
    assert any("FileStreamSource" in it["className"] for it in plugins)
    node.sql.run("DROP CONNECTOR `a file`; DROP CONNECTOR IF EXISTS `a file`;")
    with pytest.raises(SqlError, match="a file"):
        node.sql.run("DROP CONNECTOR `a file`;")


def test_client_that_does_not_read_pauses_only_its_own_query(node: Node) -> None:
    count = 600
    node.sql.run("CREATE STREAM wide (n INT, pad STRING) WITH (KAFKA_TOPIC='wide', VALUE_FORMAT='JSON', PARTITIONS=1);")
    with node.sql.stream(f"SELECT * FROM wide EMIT CHANGES LIMIT {count};") as rows:
        before = node.metric("tidelog_sql_returned_rows_total")
        node.produce("wide", ({"n": n, "pad": "x" * 50_000} for n in range(count)))
        assert node.sql.rows("SELECT COUNT(*) FROM wide;") == [[count]]
        assert node.metric("tidelog_sql_returned_rows_total") - before < count
        assert [n for n, _ in rows] == list(range(count))


def test_rows_are_acknowledged_while_the_request_is_open(node: Node) -> None:
    node.sql.run("CREATE STREAM open (n INT) WITH (KAFKA_TOPIC='open', VALUE_FORMAT='JSON', PARTITIONS=1);")
    host, port = node.sql.address.split(":")
    with socket.create_connection((host, int(port)), TIMEOUT) as connection, connection.makefile("rb") as response:
        connection.sendall(b"POST /inserts-stream HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n")
        for n, lines in enumerate([b'{"target": "open"}\n{"n": 0}\n{"n"', b": 1}\n"]):
            connection.sendall(b"%x\r\n%b\r\n" % (len(lines), lines))
            assert json.loads(next(line for line in response if line.startswith(b"{"))) == {"status": "ok", "seq": n}
    assert node.sql.rows("SELECT * FROM open;") == [[0], [1]]


def test_queries_continue_after_a_restart(node: Node) -> None:
    node.sql.run("""
        CREATE STREAM hits (page STRING KEY, n INT) WITH (KAFKA_TOPIC='hits', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE TABLE totals AS SELECT page, SUM(n) AS total FROM hits GROUP BY page;
        INSERT INTO hits VALUES ('a', 1);
    """)
    node.sql.await_rows("SELECT * FROM totals;", [["a", 1]])
    node.stop()
    node.start()
    node.sql.run("INSERT INTO hits VALUES ('a', 2);")
    node.sql.await_rows("SELECT * FROM totals;", [["a", 3]])


def test_server_on_loopback_is_named_after_its_host(node: Node) -> None:
    status, body = http_request("GET", f"http://{node.sql.address}/clusterStatus")
    assert status == 200 and [name.rpartition(":")[0] for name in body["clusterStatus"]] == [socket.gethostname()]


def test_large_results_arrive_whole_and_release_their_memory(node: Node) -> None:
    value = "x" * 1_000_000
    # Together, the results exceed the limit that all requests share.
    for _ in range(5):
        result = node.sql.run(f"DEFINE a = '{value}';" + "SHOW VARIABLES;" * 30)
        assert result["variables"][0]["value"] == value


@pytest.mark.parametrize("is_configured", [False, True])
def test_processing_log_shows_a_bad_record(is_configured: bool, tmp_path: Path) -> None:
    names = {"topic.name": "log", "stream.name": "problems", "topic.auto.create": "true", "stream.auto.create": "true",
             "rows.include": "false"}
    settings = {f"ksql.logging.processing.{name}": value for name, value in names.items() if is_configured}
    sql = SqlClient(free_address())
    with Broker(f"--sql={sql.address}", f"--sql-config={write_properties(tmp_path / 'sql', settings)}", settings=SMALL):
        assert [it["name"] for it in sql.run("SHOW STREAMS;")["streams"]] == ["PROBLEMS"] * is_configured
        sql.run("""
            CREATE STREAM raw (text STRING) WITH (KAFKA_TOPIC='raw', VALUE_FORMAT='KAFKA', PARTITIONS=1);
            CREATE STREAM parsed (n INT) WITH (KAFKA_TOPIC='raw', VALUE_FORMAT='JSON');
            CREATE STREAM copied AS SELECT * FROM parsed;
            INSERT INTO raw VALUES ('{oops');
        """)
        select = f"""SELECT logger, ENCODE(message->deserializationError->recordB64, 'base64', 'utf8')
                     FROM {"problems" if is_configured else "ksql_processing_log"};"""
        sql.await_rows(select, [["processing.CSAS_COPIED_0.undecodable", None if is_configured else "{oops"]])


def test_join_warns_of_a_table_that_has_merged_its_history(node: Node) -> None:
    node.sql.run("""
        CREATE STREAM rates (pair STRING, rate INT) WITH (KAFKA_TOPIC='rates', VALUE_FORMAT='JSON', PARTITIONS=1);
        CREATE STREAM trades (pair STRING) WITH (KAFKA_TOPIC='trades', VALUE_FORMAT='JSON', PARTITIONS=1);
    """)
    node.produce("rates", [json.dumps({"pair": "eurusd", "rate": rate}).encode() for rate in range(5_000)])

    def warnings_of_join(table: str, setting: str) -> object:
        earliest = "SET 'auto.offset.reset'='earliest';"
        node.sql.run(f"{earliest} {setting} CREATE TABLE {table} AS SELECT pair, MAX(rate) FROM rates GROUP BY pair;")
        node.sql.await_rows(f"SELECT * FROM {table};", [["eurusd", 4_999]])
        join = f"CREATE STREAM on_{table} AS SELECT * FROM trades t JOIN {table} r ON t.pair = r.pair;"
        return node.sql.run(earliest + join)["warnings"]

    assert "has merged updates" in str(warnings_of_join("merged", ""))
    assert warnings_of_join("complete", "SET 'cache.max.bytes.buffering'='0';") == []


def test_pull_query_ends_on_a_stream_that_mixes_partitions(node: Node) -> None:
    node.sql.run("""
        CREATE STREAM parts (k INT KEY, n INT) WITH (KAFKA_TOPIC='parts', VALUE_FORMAT='JSON', PARTITIONS=2);
        CREATE STREAM mixed AS SELECT * FROM parts PARTITION BY n;
        INSERT INTO parts VALUES (1, 7);
    """)
    node.sql.await_rows("SELECT n FROM mixed;", [[7]])
