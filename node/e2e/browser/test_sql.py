"""Tests the SQL page of the web console."""

from collections.abc import Iterator

import pytest
from harness import Broker, free_address
from playwright.sync_api import Browser, expect

from .console_node import SETTINGS
from .pages import checked_page
from .test_console import MARKUP, audit, shows, submit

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


def test_editor_works_without_its_script(browser: Browser, node: Broker) -> None:
    url = f"http://{node.admin_address}"
    with checked_page(browser, url + "/", base_url=url, java_script_enabled=False) as page:
        page.goto("/sql")
        script = f"{DECLARATION} INSERT INTO notes VALUES ('<b id=injected>'); SELECT * FROM notes EMIT CHANGES;"
        submit(page, "Run", {"Statements": script})
        shows(page, "<b id=injected>", "#results td")
        shows(page, "The results end here", "#results")
