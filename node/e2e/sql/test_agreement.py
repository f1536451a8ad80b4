"""`tidelog sql test` and a server give the same results for the scripts of the engine's tests and of the manual."""

import base64
import collections
import json
import re
import struct

import pytest
from harness import ROOT, TIDELOG, attempt, http_request, wait_until

from .test_node import Node

SOURCES = re.search(r'SOURCES: &str = "(.*?)";', (ROOT / "core/sql/tests/host.rs").read_text(), re.DOTALL)[1]
KAFKA = {"INTEGER": ">i", "BIGINT": ">q", "DOUBLE": ">d"}
QUICK = "a foreign-key join follows the changes of both tables"


def scripts():
    for path in sorted((ROOT / "core/sql/tests/cases").iterdir()):
        for case in path.read_text().split("=== ")[1:]:
            name, *lines = case.splitlines()
            script = "\n".join(line for line in lines if line[:2] not in ("> ", "< ", "~ ", "! "))
            inputs = [line[2:] for line in lines if line.startswith("> ")]
            yield pytest.param(f"{SOURCES}\n{script}", inputs, id=name, marks=[pytest.mark.quick] * (name == QUICK))
    tools, tutorial = (
        re.findall(r"sql <<'END'\n(.*?)^END", (ROOT / f"docs/use/sql-{page}.md").read_text(), re.DOTALL | re.MULTILINE)
        for page in ("tools", "tutorial")
    )
    for number, script in enumerate(tools):
        yield pytest.param(script, [], id=f"tools {number}")
    order = {"topic": "orders", "key": "bo", "value": {"item": "rope", "price": 8.25, "placed": 1714731600000}}
    yield pytest.param("".join(tutorial), [json.dumps(order)], id="tutorial")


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
            node.cli("produce", "encoded", *flags, stdin=json.dumps(data))
            data = node.consume("encoded", node.count("encoded"))[-1].value()
        elif kind == "KAFKA" and not isinstance(data, str):
            data = struct.pack(KAFKA[source["fields"][0]["schema"]["type"]], data)
        else:
            data = (json.dumps(data) if kind == "JSON" else data).encode()
        record[part] = None if data is None else {"hex": data.hex()}
    node.cli("produce", line["topic"], "--from-json", stdin=json.dumps(record))


def settle(node):
    def has_settled():
        queries = node.sql.run("SHOW QUERIES EXTENDED;")["queryDescriptions"]
        return all(it["tidelog"]["lag"] == 0 for it in queries if it["state"] == "RUNNING")

    wait_until(has_settled)


def run_on_server(node, statements, inputs):
    """Runs the script in the order of a test, and returns the rows of each SELECT, or None after an error."""
    lines = [json.loads(line) for line in inputs]
    while lines and "subject" in lines[0]:
        send(node, lines.pop(0))
    last_change = max(at for at, it in enumerate(statements) if not it.startswith(("SELECT", "SET", "DEFINE")))
    session, rows = "SET 'auto.offset.reset'='earliest';", []
    for at, statement in enumerate(statements):
        if statement.startswith(("SET", "UNSET", "DEFINE")):
            session += statement
            continue
        done = attempt(TIDELOG, "sql", f"--url=http://{node.sql.address}", "--json", stdin=session + statement)
        if done.returncode:
            return None
        if statement.startswith("SELECT"):
            rows.append(sorted(json.dumps(json.loads(line)) for line in done.stdout.splitlines()))
        settle(node)
        for line in lines if at == last_change else []:
            send(node, line)
            settle(node)
    return None if any(it["state"] == "ERROR" for it in node.sql.queries().values()) else rows


@pytest.mark.parametrize(("script", "inputs"), list(scripts()))
def test_a_server_gives_the_results_of_a_test(script, inputs, tmp_path):
    statements = [it.strip() + ";" for it in re.sub(r"(?m)^(ASSERT |--).*", "", script + "\n").split(";\n")[:-1]]
    # A push query without a limit would not end.
    statements = [it for it in statements if not re.fullmatch(r"(?s)SELECT.*EMIT \w+;", it)]
    derived = re.findall(r"(?:STREAM|TABLE) (\w+)(?: WITH \([^;]*?\))?\s+AS\s", script)
    statements += [f"SELECT * FROM {name};" for name in dict.fromkeys(derived) if not re.search(rf"DROP \w+ {name}", script)]
    (tmp_path / "script.sql").write_text("SET 'auto.offset.reset'='earliest';\n" + "\n".join(statements))
    tested = json.loads(attempt(TIDELOG, "sql", "test", "--json", tmp_path / "script.sql", stdin="\n".join(inputs)).stdout)
    with Node() as node:
        declared = re.findall(r"(?:STREAM|TABLE) \w+ (?:\(|WITH)(?:(?!\bSELECT\b)[^;])*?KAFKA_TOPIC='(\w+)'[^;]*;", script)
        for topic in {*declared, "encoded"}:
            used = [json.loads(it).get("partition", 0) for it in inputs if json.loads(it).get("topic") == topic]
            node.create_topic(topic, max(used, default=0) + 1)
        rows = run_on_server(node, statements, inputs)
        assert (rows is None) == (tested["result"] == "failed"), tested["message"]
        for number, found in enumerate(rows or [], 1):
            assert found == sorted(json.dumps(it["row"]) for it in tested["output"] if it.get("query") == number)
        counts = collections.Counter(it["topic"] for it in tested["output"] if "topic" in it)
        for topic, count in counts.items() if rows is not None else []:
            assert len(node.consume(topic, count)) == count
        node.assert_healthy()
