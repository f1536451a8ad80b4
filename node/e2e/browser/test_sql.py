"""Tests the SQL page of the web console."""

from collections.abc import Iterator

import pytest
from harness import Broker, free_address, write_properties
from playwright.sync_api import Browser, expect

from .console_node import SETTINGS
from .pages import checked_page
from .test_console import MARKUP, audit, press_twice, shows

DECLARATION = "CREATE STREAM notes (text STRING) WITH (KAFKA_TOPIC='notes', VALUE_FORMAT='JSON', PARTITIONS=1);"


@pytest.fixture
def node() -> Iterator[Broker]:
    with Broker(f"--sql={free_address()}", settings=SETTINGS) as node:
        yield node
        assert "panicked" not in node.log()


@pytest.mark.quick
def test_editor_shows_live_rows_and_errors(browser: Browser, node: Broker) -> None:
    url = f"http://{node.admin_address}"
    with checked_page(browser, url + "/", base_url=url) as page:
        page.goto("/sql")
        editor = page.get_by_label("Statements")
        query = f"SELECT text AS `{MARKUP}` FROM notes EMIT CHANGES;"
        editor.fill(f"{DECLARATION} CREATE STREAM copied AS SELECT * FROM notes; {query}")
        editor.press("Control+Enter")
        shows(page, MARKUP, "#results th")
        node.produce_records("notes", [{"value": "not JSON"}, {"value": {"text": MARKUP}}])
        shows(page, MARKUP, "#results td")
        shows(page, "Skipped offset 0 of notes-0", "#results")
        page.get_by_role("button", name="Stop").click()
        expect(page.locator("#tailing")).to_be_hidden()

        page.reload()
        shows(page, "CSAS_COPIED_0", "#live")
        editor.fill("SELECT txet FROM notes;")
        page.get_by_role("button", name="Run").click()
        shows(page, "Line 1, column 8", "#results .error")
        audit(page)


def test_second_click_runs_nothing_and_a_stopped_node_is_explained(browser: Browser, node: Broker) -> None:
    url = f"http://{node.admin_address}"
    with checked_page(browser, url + "/", base_url=url) as page:
        page.goto("/sql")
        runs: list[str] = []
        page.on("request", lambda request: runs.append(request.url) if request.method == "POST" else None)
        page.get_by_label("Statements").fill(
            f"{DECLARATION} INSERT INTO notes VALUES ('once'); SELECT * FROM notes EMIT CHANGES;"
        )
        page.get_by_role("button", name="Run").dblclick()
        expect(page.locator("#results td")).to_have_text(["once"])
        assert len(runs) == 1
        node.kill()
        shows(page, "The node has stopped or cannot be reached", "#results .error")
        node.start()


def test_editor_works_without_its_script(browser: Browser, node: Broker) -> None:
    url = f"http://{node.admin_address}"
    with checked_page(browser, url + "/", base_url=url, java_script_enabled=False) as page:
        page.goto("/sql")
        script = f"{DECLARATION} INSERT INTO notes VALUES ('<b id=injected>'); SELECT * FROM notes EMIT CHANGES;"
        page.get_by_label("Statements").fill(script)
        press_twice(page, "Run")
        expect(page.locator("#results td")).to_have_text(["<b id=injected>"])
        shows(page, "The results end here", "#results")


def test_statements_run_with_the_rights_of_the_user(browser: Browser) -> None:
    users = 'PlainLoginModule required user_admin="secret" user_guest="secret";'
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:admin",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": f"org.apache.kafka.common.security.plain.{users}",
    }
    flags = [f"--sql={free_address()}", "--sql-config=sql.properties"]
    node = Broker(*flags, settings={**SETTINGS, **settings}, listeners=["SASL_PLAINTEXT"])
    login = {"sasl.mechanism": "PLAIN", "sasl.username": "admin", "sasl.password": "secret"}
    write_properties(node.directory / "sql.properties", {"security.protocol": "SASL_PLAINTEXT", **login})
    url = f"http://{node.admin_address}"
    steps = [("admin", DECLARATION, "ok"), ("guest", "SELECT * FROM notes;", "error")]
    with node:
        for user, statement, outcome in steps:
            credentials = {"username": user, "password": "secret"}
            with checked_page(browser, url + "/", base_url=url, http_credentials=credentials) as page:
                page.goto("/sql")
                page.get_by_label("Statements").fill(statement)
                page.get_by_role("button", name="Run").click()
                expect(page.locator(f"#results .{outcome}")).to_be_visible()
                page.reload()
                expect(page.get_by_role("link", name="NOTES", exact=True)).to_have_count(int(user == "admin"))
