"""The manual's recipe for Salesforce, against the stand-in."""

import json
import sys
from datetime import UTC, datetime

import pytest
from harness import ROOT, Server, Worker, wait_until
from servers.http_api import Api
from servers.salesforce import Salesforce


def recipe(url):
    page = (ROOT / "docs/connect/connectors/salesforce.md").read_text()
    text = page.split("name=accounts\n")[1].split("\nEND")[0].replace("\\\n  ", "")
    config = dict(line.split("=", 1) for line in text.replace("http://127.0.0.1:8090", url).splitlines())
    config |= {"http.timer.interval.millis": 100, "retry.backoff.ms": 100, "topic.creation.default.partitions": 1}
    return config | {"http.request.headers": "Sforce-Query-Options: batchSize=200"}


def account(number, second=1000, **fields):
    time = datetime.fromtimestamp(1_700_000_000 + second, UTC).strftime("%Y-%m-%dT%H:%M:%S.000+0000")
    return {"Id": f"{number:018}", "Name": "first", "IsDeleted": False, "SystemModstamp": time} | fields


def ids(messages):
    return [int(message.key()) for message in messages]


@pytest.fixture
def api():
    with Api(Salesforce([account(n) for n in range(450)])) as api:
        yield api


@pytest.mark.quick
def test_all_pages_late_rows_and_deletes_arrive_once_without_a_commit(broker, api):
    accounts = api.respond.accounts
    with Worker(broker.address, {"offset.flush.interval.ms": 3_600_000}) as worker:
        worker.create("in", recipe(api.url))
        broker.consume("accounts", 450)
        accounts.append(account(450, second=900))
        broker.consume("accounts", 451)
        api.respond.sessions.clear()
        accounts[:2] = [account(0, Name="changed within the second"), account(1, second=1001, IsDeleted=True)]
        messages = broker.consume("accounts", 453)
    assert ids(messages) == [*range(451), 0, 1]
    assert json.loads(messages[-2].value()) == accounts[0] and messages[-1].value() is None
    assert messages[0].timestamp()[1] == 1_700_001_000_000
    assert sum(request.method == "POST" for request in api.requests) == 2


@pytest.mark.parametrize("kills_worker", [True, False])
def test_scan_resumes_between_equal_timestamps_after_its_link_has_expired(broker, worker, api, kills_worker):
    api.respond.allowance = 1
    worker.create("in", recipe(api.url))
    wait_until(lambda: "REQUEST_LIMIT_EXCEEDED" in str(worker.task("in")))
    assert "/query/" not in str(wait_until(lambda: worker.offsets("in")))
    api.respond.locators.clear()
    if kills_worker:
        worker.kill_and_restart()
    api.respond.allowance = sys.maxsize
    assert ids(broker.consume("accounts", 450)) == list(range(450))


def test_altered_offset_replays_from_its_timestamp(broker, worker, api):
    def alter(timestamp):
        body = {"offsets": [{"partition": {}, "offset": {"timestamp": timestamp}}]}
        return worker.request("PATCH", "/connectors/in/offsets", body)

    api.respond.accounts = [account(n, second=n) for n in range(3)]
    worker.create("in", recipe(api.url))
    broker.consume("accounts", 3)
    worker.request("PUT", "/connectors/in/stop")
    assert "invalid timestamp" in alter("yesterday")[1]["message"]
    assert alter("2023-11-14T22:13:21Z")[0] == 200
    worker.request("PUT", "/connectors/in/resume")
    assert ids(broker.consume("accounts", 5)) == [0, 1, 2, 1, 2]


def test_wrong_secret_and_wrong_query_fail_with_the_servers_reason(worker, api):
    worker.create("login", recipe(api.url) | {"oauth2.client.secret": "wrong-secret"})
    worker.create("query", recipe(api.url) | {"http.request.params": "q=SELECT nothing"})
    assert "invalid_client" in worker.wait_for_state("login", "FAILED")["trace"]
    assert "MALFORMED_QUERY" in worker.wait_for_state("query", "FAILED")["trace"]
    shown = worker.log() + str(worker.request("GET", "/connectors?expand=info"))
    assert "-secret" not in shown and "00D!" not in shown


class SalesforceProcess(Server):
    def __init__(self, accounts):
        super().__init__()
        (self.directory / "accounts.json").write_text(json.dumps(accounts))
        self.environment["PYTHONPATH"] = str(ROOT / "node/connectors/tests")

    def command(self):
        return [sys.executable, "-m", "servers.salesforce", self.port, "accounts.json"]


def test_nothing_is_lost_when_each_process_is_killed(broker, worker):
    with SalesforceProcess([account(n, second=n // 7) for n in range(30_000)]) as salesforce:
        worker.create("in", recipe(f"http://{salesforce.address}"))
        for nth, server in enumerate([salesforce, worker, broker]):
            broker.consume("accounts", 1 + nth * 8000)
            server.kill_and_restart()
        assert set(ids(broker.consume("accounts", lambda all: 29_999 in ids(all)))) == set(range(30_000))
