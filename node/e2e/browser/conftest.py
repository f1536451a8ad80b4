"""Starts headless Chromium."""

import os
import shutil
from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect, sync_playwright

from .pages import TIMEOUT_MS

FLAGS = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-proxy-server",
    # No name resolves, so neither a page nor the browser itself reaches another machine by name.
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    """Starts the browser that $CHROMIUM names, or else `chromium`."""
    executable = shutil.which(os.environ.get("CHROMIUM", "chromium"))
    assert executable, "Chromium is not installed: use .ci/browser/run"
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as driver, driver.chromium.launch(executable_path=executable, args=FLAGS) as browser:
        yield browser
