"""Runs `tidelog sql` on a terminal and in scripts, and `tidelog apply` with SQL files, over HTTPS with a login."""

import json
import os
import pty
import re
import select
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Self

import pytest
from harness import TIMEOUT, Broker, Certificates, free_address, scratch_directory, wait_until, write_properties

ADDRESS = free_address()
STREAM = "CREATE STREAM {0} (k STRING KEY, v INT) WITH (KAFKA_TOPIC='{0}', VALUE_FORMAT='JSON', PARTITIONS=1);"


class Node(Broker):
    def __init__(self) -> None:
        settings = {"transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1}
        super().__init__("--sql", "--sql-config=sql.properties", "--http-auth=users", settings=settings)
        certificates = Certificates()
        (self.directory / "users").write_text("ada:p@ss:word\n")
        server = {"listeners": f"https://{ADDRESS}", "ssl.keystore.type": "PEM"}
        server |= {"ssl.keystore.location": certificates["server.pem"]}
        trust = {"ssl.truststore.type": "PEM", "ssl.truststore.location": certificates["ca.crt"]}
        write_properties(self.directory / "sql.properties", server | trust)
        write_properties(self.directory / "client.properties", trust)
        self.url = f"https://ada:p@ss:word@{ADDRESS}"
        self.variables = {
            "TIDELOG_SQL_URL": self.url,
            "TIDELOG_COMMAND_CONFIG": str(self.directory / "client.properties"),
            "HOME": str(self.directory),
            "TERM": "xterm",
        }

    def tidelog(self, *arguments: object, stdin: str = "", status: int = 0) -> tuple[str, str]:
        """Returns stdout and stderr."""
        command = [self.program, *map(str, arguments)]
        done = subprocess.run(
            command, check=False, input=stdin, env=self.variables, capture_output=True, text=True, timeout=TIMEOUT
        )
        assert done.returncode == status, done
        return done.stdout, done.stderr

    def sql(self, statements: str, *flags: str) -> str:
        return self.tidelog("sql", *flags, "-e", statements)[0]


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    with Node() as node:
        yield node
        node.assert_healthy()


class Terminal:
    def __init__(self, node: Node) -> None:
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.execve(node.program, [node.program, "sql"], node.variables)
        self.unread = ""
        self.expect("sql> ")

    def expect(self, text: str) -> None:
        deadline = time.monotonic() + TIMEOUT
        while text not in self.unread:
            assert select.select([self.fd], [], [], max(0, deadline - time.monotonic()))[0], (text, self.unread)
            self.unread += os.read(self.fd, 4096).decode(errors="replace")
        self.unread = self.unread.split(text, 1)[1]

    def type(self, keys: str, *responses: str) -> None:
        os.write(self.fd, keys.encode())
        for response in responses:
            self.expect(response)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure:
            os.kill(self.pid, signal.SIGKILL)
        else:
            self.type("\x04")
        assert os.waitpid(self.pid, 0)[1] == 0 or failure
        os.close(self.fd)


def test_terminal_has_live_rows_and_history_and_survives_errors(node: Node) -> None:
    node.sql(STREAM.format("live") + "INSERT INTO live VALUES ('old', 1);")
    with Terminal(node) as terminal:
        terminal.type("SELECT k,\r", "  -> ")
        terminal.type("w FROM live;\r", "Line 2, column 1: ", "w FROM live;\r\n^", "sql> ")
        terminal.type("SET 'ksql.streams.ssl.key.password'='hunter2';\r", "\n", "sql> ")
        terminal.type("SELECT * FROM live EMIT CHANGES;\r", "Ctrl-C ends the query", "auto.offset.reset")
        node.produce_records("live", [{"value": "not JSON"}, {"key": "new\x1b[2J", "value": {"v": 2}}])
        terminal.type("", "Skipped offset 1 of live-0 (undecodable)", "new\\u001b[2J | 2")
        terminal.type("\x03", "(1 row)", "sql> ")
        wait_until(lambda: "PUSH" not in node.sql("SHOW QUERIES;"), "the end of the push query")
    history = node.directory / ".tidelog_sql_history"
    assert "hunter2" not in history.read_text() and history.stat().st_mode & 0o077 == 0
    with Terminal(node) as terminal:
        terminal.type("\x1b[A", "SELECT * FROM live EMIT CHANGES;")
        terminal.type("\x03", "\n", "sql> ")


def test_scripts_share_a_session_and_stop_at_the_first_error(node: Node) -> None:
    script = scratch_directory() / "script.sql"
    text = STREAM.format("${name}") + "\nINSERT INTO ${name} VALUES ('a', 7); -- A note\nDEFINE factor = '1.50'"
    script.write_bytes(text.replace("\n", "\r\n").encode("utf-16"))
    query = "SELECT k, v * ${factor} AS d FROM scripted"
    assert node.sql(f"RUN SCRIPT '{script}'; {query}", "-d", "name=scripted") == (
        "Stream created\nK |     D\n--+------\na | 10.50\n(1 row)\n"
    )
    assert node.sql(query, "--json", "-d", "factor=2") == '{"K":"a","D":14}\n'

    assert node.sql("SHOW VARIABLES; DESCRIBE FUNCTION ucase;", "-d", "a=1").startswith(
        "Variable | Value\n---------+------\na        | 1\n\nUCASE("
    )

    script.write_text("SHOW VARIABLES;\n\n  SELECT nope FROM scripted; DROP STREAM scripted;")
    _, errors = node.tidelog("sql", "-f", script, status=1)
    assert f"{script}: Line 3, column 10: " in errors and errors.endswith("scripted;\n         ^\n")
    streams = json.loads(node.tidelog("sql", "--json", stdin="SHOW STREAMS")[0])["streams"]
    assert "SCRIPTED" in [stream["name"] for stream in streams]

    script.write_text(f"RUN SCRIPT '{script}';")
    assert "runs itself" in node.tidelog("sql", "-f", script, status=1)[1]


def test_login_is_required(node: Node) -> None:
    anonymous = ["sql", "--url", f"https://{ADDRESS}", "-e", "SHOW VARIABLES;"]
    assert "To log in" in node.tidelog(*anonymous, status=1)[1]
    node.tidelog(*anonymous, "--user=ada", "--password-file=-", stdin="p@ss:word\n")


def test_apply_orders_validates_and_replaces_statements(node: Node) -> None:
    directory = scratch_directory()
    large = "CREATE STREAM large AS SELECT * FROM events WHERE v > {};"
    (directory / "a.sql").write_text("INSERT INTO large SELECT * FROM more;" + large.format(1))
    (directory / "b.sql").write_text(STREAM.format("events") + STREAM.format("more") + "CREATE TYPE amount AS INT;")

    def apply(*flags: str, status: int = 0) -> str:
        return node.tidelog("apply", "-f", directory, f"--sql-url={node.url}", *flags, status=status)[status]

    def rewrite(file: Path, old: str, new: str) -> None:
        file.write_text(file.read_text().replace(old, new))

    assert "--sql-url is missing" in node.tidelog("apply", "-f", directory, status=1)[1]
    rewrite(directory / "a.sql", "v >", "nope >")
    assert "a.sql: Line 1, column " in apply(status=1) and "EVENTS" not in node.sql("SHOW STREAMS;")
    rewrite(directory / "a.sql", "nope >", "v >")
    order = ["type AMOUNT", "stream EVENTS", "stream LARGE", "stream MORE", "insert LARGE"]
    assert apply().splitlines() == [f"{name}: created" for name in order]
    assert apply().splitlines() == [f"{name}: unchanged" for name in order]

    rewrite(directory / "a.sql", "v > 1", "v > 5")
    assert "stream LARGE: would be changed" in apply("--dry-run") and "v > 1" in node.sql("DESCRIBE large EXTENDED;")
    assert "stream LARGE: changed" in apply() and "v > 5" in node.sql("DESCRIBE large EXTENDED;")
    rewrite(directory / "a.sql", "FROM more", "FROM more WHERE v > 0")
    assert "also inserts into LARGE: TERMINATE it" in apply(status=1)


def test_apply_keeps_the_semantics_of_existing_definitions(node: Node) -> None:
    file = scratch_directory() / "days.sql"
    # In standard SQL, the sum is a BIGINT, which FROM_DAYS does not accept.
    script = STREAM.format("stays") + "CREATE TABLE nights AS SELECT k, SUM(v) AS n FROM stays GROUP BY k;"
    script += "CREATE TABLE departures AS SELECT k, FROM_DAYS(n) AS d FROM nights;"
    for text, effect in [("SET 'tidelog.semantics'='ksqldb';" + script, "created"), (script, "unchanged")]:
        file.write_text(text)
        report = node.tidelog("apply", "-f", file, f"--sql-url={node.url}")[0]
        assert [line.split(": ")[-1] for line in report.splitlines()] == [effect] * 3


def test_apply_reports_a_query_that_it_replaces_or_creates_again(node: Node) -> None:
    file = scratch_directory() / "copy.sql"
    script = STREAM.format("originals") + "CREATE STREAM copies AS SELECT * FROM originals;"

    def apply(text: str, *flags: str) -> str:
        file.write_text(text)
        return node.tidelog("apply", "-f", file, f"--sql-url={node.url}", *flags)[0]

    apply(script)
    assert "COPIES: unchanged" in apply("SET 'auto.offset.reset'='earliest'; SET 'tidelog.engine'='native';" + script)
    assert "tidelog.engine: native -> flink" in apply("SET 'tidelog.engine'='flink';" + script, "--dry-run")
    tolerant = "SET 'errors.tolerance'='all';" + script
    assert "COPIES: changed" in apply(tolerant) and "COPIES: unchanged" in apply(tolerant)
    strict = "SET 'errors.tolerance'='none';" + script
    assert "COPIES: changed" in apply(strict) and "COPIES: unchanged" in apply(strict)
    [query] = set(re.findall(r"CSAS_COPIES_\d+", node.sql("SHOW QUERIES;")))
    node.sql(f"TERMINATE {query};")
    assert "query: terminated -> created again" in apply(strict, "--dry-run")
