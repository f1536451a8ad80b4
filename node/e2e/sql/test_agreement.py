"""`tidelog sql test` and a server give the same results for the scripts of the engine's tests and of the manual."""

# mypy: ignore-errors

import base64
import collections
import functools
import json
import re
import struct

import pytest
from harness import ROOT, TIDELOG, attempt, http_request, wait_until

from .test_node import Node

SOURCES = re.search(r'SOURCES: &str = "(.*?)";', (ROOT / "core/sql/tests/host.rs").read_text(), re.DOTALL)[1]
KAFKA = {"INTEGER": ">i", "BIGINT": ">q", "DOUBLE": ">d"}
#: The cases whose input only a test can write.
NO_PRODUCER = [
    "a record for an unknown topic is a mistake in the test",
    "a topic in another case gets a hint",
    "unions, oneofs and microseconds become structs and timestamps",
    "an Avro field keeps its column through a chain of aliases",
    "a Protobuf field keeps its column when it is renamed or its oneof changes",
]
QUICK = "a foreign-key join follows the changes of both tables"


def scripts():
    for path in sorted((ROOT / "core/sql/tests/cases").iterdir()):
        for case in path.read_text().split("=== ")[1:]:
            name, *lines = case.splitlines()
            script = "\n".join(line for line in lines if line[:2] not in ("> ", "< ", "~ ", "! "))
            inputs = [line[2:] for line in lines if line.startswith("> ")]
            if name not in NO_PRODUCER:
                yield pytest.param(f"{SOURCES}\n{script}", inputs, id=name, marks=[pytest.mark.quick] * (name == QUICK))
    tools, tutorial = (
        re.findall(r"sql <<'END'\n(.*?)^END", (ROOT / f"docs/use/sql-{page}.md").read_text(), re.DOTALL | re.MULTILINE)
        for page in ("tools", "tutorial")
    )
    for number, script in enumerate(tools):
        yield pytest.param(script, [], id=f"tools {number}")
    order = {"topic": "orders", "key": "bo", "value": {"item": "rope", "price": 8.25, "placed": 1714731600000}}
    yield pytest.param("".join(tutorial), [json.dumps(order)], id="tutorial")


def dump(value):
    return re.sub('"<<|>>"', "", json.dumps(value))


def describe(node):
    return [it for kind in ("STREAMS", "TABLES") for it in node.sql.run(f"DESCRIBE {kind};")["sourceDescriptions"]]


def send(node, line):
    """Registers a schema, or produces a record in the format of its topic."""
    url = f"http://{node.registry}"
    if "subject" in line:
        http_request("PUT", f"{url}/config", {"compatibility": "NONE"})
        schema = line["schema"] if isinstance(line["schema"], str) else json.dumps(line["schema"])
        body = {"schema": schema, "schemaType": line.get("schemaType", "AVRO")}
        assert http_request("POST", f"{url}/subjects/{line['subject']}/versions", body)[0] == 200
        return
    source = next(it for it in describe(node) if it["topic"] == line["topic"])
    record = {"timestamp": line.get("timestamp", 0), "partition": line.get("partition", 0)}
    record["headers"] = list(line.get("headers", {}).items())
    for part in "key", "value":
        data, kind = line.get(part), source[f"{part}Format"]
        if f"{part}_base64" in line:
            data = base64.b64decode(line[f"{part}_base64"])
        elif data is None:
            pass
        elif kind in ("AVRO", "PROTOBUF", "JSON_SR"):
            flags = [f"--value-subject={line['topic']}-{part}", f"--schema-registry={url}"]
            node.cli("produce", "encoded", *flags, stdin=dump(data))
            data = node.consume("encoded", node.count("encoded"))[-1].value()
        elif kind == "KAFKA" and not isinstance(data, str):
            data = struct.pack(KAFKA[source["fields"][0]["schema"]["type"]], data)
        else:
            data = (dump(data) if kind == "JSON" else data).encode()
        record[part] = None if data is None else {"hex": data.hex()}
    node.cli("produce", line["topic"], "--from-json", stdin=json.dumps(record))


def settle(node):
    def has_settled():
        queries = node.sql.run("SHOW QUERIES EXTENDED;")["queryDescriptions"]
        return all(it["tidelog"]["lag"] == 0 for it in queries if it["state"] == "RUNNING")

    wait_until(has_settled)


def rows(lines):
    return sorted(json.dumps({name: value for name, value in row.items() if name != "@tombstone"}) for row in lines)


def run_on_server(node, statements, inputs, output):
    """Runs the script in the order of a test, and checks the rows of each SELECT. Returns whether it has succeeded."""
    # Numbers keep their digits.
    lines = [json.loads(line, parse_float=lambda digits: f"<<{digits}>>") for line in inputs]
    while lines and "subject" in lines[0]:
        send(node, lines.pop(0))
    last_change = max(at for at, it in enumerate(statements) if not it.startswith(("SELECT", "SET", "DEFINE")))
    session, selects = "", 0
    for at, statement in enumerate(statements):
        if statement.startswith(("SET", "UNSET", "DEFINE")):
            session += statement
            continue
        run = functools.partial(
            attempt, TIDELOG, "sql", f"--url=http://{node.sql.address}", "--json", stdin=session + statement
        )
        if run().returncode:
            return False
        if statement.startswith("SELECT"):
            selects += 1
            expected = rows(it["row"] for it in output if it.get("query") == selects)
            # Windows may close only once a partition is idle.
            wait_until(
                lambda run=run, it=expected: rows(map(json.loads, run().stdout.splitlines())) == it, statement, 30
            )
        settle(node)
        for line in lines if at == last_change else []:
            send(node, line)
            settle(node)
    return not any(it["tidelog"]["error"] for it in node.sql.queries().values())


@pytest.mark.parametrize(("script", "inputs"), list(scripts()))
def test_a_server_gives_the_results_of_a_test(script, inputs, tmp_path):
    script = re.sub(r"(?m)^(ASSERT |--).*", "", f"SET 'auto.offset.reset'='earliest';\n{script}\n")
    # A push query without a limit would not end.
    statements = [
        f"{it.strip()};" for it in script.split(";\n")[:-1] if not re.fullmatch(r"(?s)\s*SELECT.*EMIT \w+", it)
    ]
    path = tmp_path / "script.sql"

    def run_test():
        path.write_text("\n".join(statements))
        return json.loads(attempt(TIDELOG, "sql", "test", "--json", path, stdin="\n".join(inputs)).stdout)

    if run_test()["result"] == "passed":
        derived = dict.fromkeys(re.findall(r"(?:STREAM|TABLE) (\w+)(?: WITH \([^;]*?\))?\s+AS\s", script))
        statements += [
            f"SELECT * FROM {it};"
            for it in derived
            if not re.search(rf"DROP \w+ {it}\b(?!.*CREATE)", script, re.DOTALL)
        ]
    tested = run_test()
    records = [it for it in map(json.loads, inputs) if "topic" in it]
    with Node() as node:
        declared = re.findall(r"(?:STREAM|TABLE) \w+ (?:\(|WITH)[^;]*?KAFKA_TOPIC='(\w+)'(?![^;]*SELECT)", script)
        for topic in {*declared, "encoded"}:
            node.create_topic(topic, 1 + max([0, *(it.get("partition", 0) for it in records if it["topic"] == topic)]))
        has_passed = tested["result"] == "passed"
        assert run_on_server(node, statements, inputs, tested["output"]) == has_passed, tested["message"]
        written = collections.Counter(it["topic"] for it in tested["output"] if has_passed and "topic" in it)
        for topic, count in written.items():
            if not re.search(rf"(?i)INSERT INTO {topic}\b.* VALUES", script):
                count += sum(it["topic"] == topic for it in records)
                assert len(node.consume(topic, count)) == count
        node.assert_healthy()
