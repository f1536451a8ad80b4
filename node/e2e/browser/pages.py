"""Opens pages that are checked for errors, accessibility and layout."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness import ROOT
from playwright.sync_api import Browser, ConsoleMessage, Page, ViewportSize

IMAGES = ROOT / "docs/images"
LAPTOP: ViewportSize = {"width": 1280, "height": 720}
PHONE: ViewportSize = {"width": 390, "height": 844}
# Only a failing test waits this long.
TIMEOUT_MS = 60_000
REPORT_VIOLATIONS = """document.addEventListener("securitypolicyviolation", (event) =>
    console.error(`Content Security Policy: ${event.violatedDirective} blocked ${event.blockedURI}`))"""


@contextmanager
def checked_page(browser: Browser, *allowed: str, **options: Any) -> Iterator[Page]:
    """Opens an empty page. `options` are those of Playwright's `new_context`.

    The block fails at its end if the page requested a URL that starts with none of `allowed`, violated its Content
    Security Policy, threw an exception or opened a dialog.
    """
    problems: list[str] = []

    def on_request(url: str) -> None:
        if not url.startswith((*allowed, "data:", "blob:")):
            problems.append(f"request to {url}")

    def on_console(message: ConsoleMessage) -> None:
        # Tests provoke error responses on purpose.
        if message.type == "error" and not message.text.startswith("Failed to load resource"):
            problems.append(message.text)

    options.setdefault("viewport", LAPTOP)
    with browser.new_context(**options) as context:
        context.set_default_timeout(TIMEOUT_MS)
        context.add_init_script(REPORT_VIOLATIONS)
        context.on("request", lambda request: on_request(request.url))
        context.on("console", on_console)
        context.on("weberror", lambda error: problems.append(f"uncaught {error.error}"))
        context.on("dialog", lambda dialog: problems.append(f"dialog {dialog.message}"))
        context.on("dialog", lambda dialog: dialog.dismiss())
        yield context.new_page()
    assert not problems, "\n".join(problems)


def check_accessibility(page: Page) -> None:
    """Runs axe-core on the page: all rules in the light theme, and those about colour in the dark theme."""
    # Evaluated code is not subject to the page's Content Security Policy.
    page.evaluate((Path(os.environ["NODE_PATH"]) / "axe-core" / "axe.min.js").read_text() + ";0")
    run = """async (options) => (await axe.run({preload: false, resultTypes: ["violations"], ...options})).violations
        .map((it) => `${it.id}: ${it.nodes[0].html.slice(0, 200)}: ${it.nodes[0].failureSummary}`)"""
    page.emulate_media(color_scheme="dark")
    violations = [f"dark: {text}" for text in page.evaluate(run, {"runOnly": ["color-contrast", "link-in-text-block"]})]
    page.emulate_media(color_scheme="light")
    violations += page.evaluate(run, {})
    assert not violations, "\n".join([page.url, *violations])


def check_fits_phone(page: Page) -> None:
    """Checks that the page as a whole does not scroll sideways on a phone."""
    before = page.viewport_size or LAPTOP
    page.set_viewport_size(PHONE)
    width = page.evaluate("document.documentElement.scrollWidth")
    page.set_viewport_size(before)
    assert width <= PHONE["width"], f"{page.url} is {width} pixels wide on a phone"
