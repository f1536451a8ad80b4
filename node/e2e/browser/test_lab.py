"""Tests the lab's report in a browser."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from harness import ROOT, run
from playwright.sync_api import Browser, Page, expect

from .pages import IMAGES, check_accessibility, check_fits_phone, checked_page
from .test_report import SIMULATOR

EXPERIMENTS = ROOT / "sim/experiments"


@contextmanager
def open_report(browser: Browser, directory: Path, experiment: str, *flags: str) -> Iterator[Page]:
    run(SIMULATOR, "lab", EXPERIMENTS / experiment, *flags, "-o", directory, timeout=1200)
    url = (directory / "report.html").as_uri()
    with checked_page(browser, url) as page:
        page.goto(url)
        yield page


@pytest.mark.quick
def test_charts_show_each_point_and_its_fault(browser: Browser, tmp_path: Path) -> None:
    with open_report(browser, tmp_path, "slow-disk.toml", "--seeds=1", "--set=producer.shop.rate=10") as page:
        expect(page.locator("#timeline svg")).to_have_count(6)
        expect(page.locator("#timeline rect.shade")).to_have_count(6)
        dots = page.locator("#measures figure", has_text="latency_p99").locator("circle")
        expect(dots).to_have_count(6)
        page.locator("#settings summary").click()
        expect(page.locator("#settings tr", has_text="fault.1.disk_sync")).to_contain_text("10ms | 50ms | 200ms")
        check_accessibility(page)
        check_fits_phone(page)


@pytest.mark.screenshot
def test_screenshot(browser: Browser, tmp_path: Path) -> None:
    with open_report(browser, tmp_path, "election-timeout.toml") as page:
        page.locator("#timeline").screenshot(path=IMAGES / "lab.png")
