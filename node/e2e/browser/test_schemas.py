"""Tests the web console of a node with a schema registry."""

import json
from collections.abc import Iterator
from urllib.parse import quote

import pytest
from harness import Broker, free_address, http_request, wait_until
from playwright.sync_api import Browser, Page, expect

from .console_node import SETTINGS
from .pages import checked_page
from .test_console import MARKUP, audit, press, shows, submit

REGISTRY = free_address()


@pytest.fixture
def node() -> Iterator[Broker]:
    with Broker(f"--schema-registry={REGISTRY}", settings=SETTINGS) as node:
        wait_until(lambda: "the schema registry has read" in node.log(), "the schema registry")
        yield node
        assert "panicked" not in node.log()


@pytest.fixture
def page(browser: Browser, node: Broker) -> Iterator[Page]:
    url = f"http://{node.admin_address}"
    with checked_page(browser, url + "/", base_url=url) as page:
        yield page


@pytest.mark.quick
def test_messages_and_versions(page: Page, node: Broker) -> None:
    fields: list[object] = [{"name": "ship", "type": "string"}]
    for added in ([], [{"name": "tons", "type": "int", "default": 0, "doc": MARKUP}]):
        body = {"schema": json.dumps({"type": "record", "name": "Cargo", "fields": [*fields, *added]})}
        for subject in ("cargo-value", quote(MARKUP, safe="")):
            assert http_request("POST", f"http://{REGISTRY}/subjects/{subject}/versions", body)[0] == 200
    node.create_topic("cargo")
    node.produce("cargo", [b"\0\0\0\0\1\x08Argo", b"\0\0\0\0\1\x7e"])

    page.goto("/topic/produce?name=cargo")
    submit(page, "Produce", {"Value as": "Schema", "Value": '{"ship": 1}'})
    shows(page, "does not match subject cargo-value: ship", "#problem")
    submit(page, "Produce", {"Value": json.dumps({"ship": MARKUP, "tons": 70})})
    shows(page, '"tons": 70', "pre.value")
    press(page, "Schema of the value")
    shows(page, "Version 2 reads all data of version 1.")
    shows(page, "<b id=injected>", "#diff")
    assert '"name": "tons",' in "".join(page.locator("#diff ins").all_inner_texts())
    audit(page)

    page.goto("/topic?name=cargo")
    submit(page, "Apply", {"Match": "Field =", "Search": "ship = Argo"})
    expect(page.locator(".message .value")).to_have_text(['schema 1, Avro {"ship":"Argo"}'])
    page.goto("/topic/message?name=cargo&partition=0&offset=1")
    shows(page, "The value is not decoded: it does not match schema 1")
    page.goto("/schemas")
    press(page, MARKUP)
    submit(page, "Show", {"Version": "1", "Compare with": "2"})
    shows(page, "Differences from version 2")


def test_forms_for_schemas_and_their_topic(page: Page, node: Broker) -> None:
    page.goto("/schemas")
    press(page, "Register schema")
    submit(page, "Register", {"Subject": MARKUP, "Schema": MARKUP})
    shows(page, "Request rejected", "#problem")
    audit(page)
    submit(page, "Register", {"Schema": '"int"'})
    press(page, "New version")
    submit(page, "Register", {"Schema": '"string"'})
    shows(page, "With the new schema as reader and the old one as writer", "#problem")
    assert "{" not in page.inner_text("#problem")
    submit(page, "Register", {"Schema": '"long"'})
    shows(page, "Version 2 reads all data of version 1.")
    submit(page, "Delete schema", {"Versions to delete": "All versions", "Name to confirm": MARKUP})
    shows(page, "No subjects found.")

    node.create_topic("cargo")
    page.goto("/topic/settings?name=cargo")
    submit(page, "Empty topic", {"Name of the topic to empty": "cargo"})
    shows(page, "The messages were deleted.", "#done")
    page.goto("/topic/settings?name=_schemas")
    submit(page, "Delete topic", {"Name to confirm": "_schemas"})
    shows(page, "holds the state of the schema registry", "#losses")
    audit(page)
    page.get_by_label("Accept the data loss").check()
    press(page, "Delete topic")
    shows(page, "Deleted", "#done")
