"""Tests the failure report in a browser. TIDELOG_SIM names a `tidelog-sim` built with `--features mutants`."""

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from harness import ROOT, attempt
from playwright.sync_api import Browser, Page, expect

from .pages import IMAGES, LAPTOP, check_accessibility, check_fits_phone, checked_page

SIMULATOR = os.path.abspath(os.environ.get("TIDELOG_SIM", ROOT / "target/optimized/debug/tidelog-sim"))
SEEDS = ROOT / "sim/seeds"
VOTE = str(SEEDS / "vote-forgotten.txt")


class Reports:
    """Runs the simulator in a temporary directory, and opens the pages that it writes."""

    def __init__(self, browser: Browser, directory: Path) -> None:
        self.browser = browser
        self.directory = directory
        self.program = SIMULATOR

    def run(self, *arguments: str, status: int = 0) -> str:
        result = attempt(self.program, *arguments, cwd=self.directory, timeout=600)
        assert result.returncode == status, result
        return result.stdout

    @contextmanager
    def open(self, *arguments: str, **options: Any) -> Iterator[Page]:
        self.run(*arguments, "-o", "page.html")
        url = (self.directory / "page.html").as_uri()
        with checked_page(self.browser, url, **options) as page:
            page.goto(url)
            if options.get("java_script_enabled", True):
                expect(page.locator("#selected-text")).to_be_attached()
            yield page


@pytest.fixture
def reports(browser: Browser, tmp_path: Path) -> Reports:
    return Reports(browser, tmp_path)


def test_first_screen_is_complete_without_scripts(reports: Reports) -> None:
    for name in ["vote-forgotten", "aborted-list-missing", "task-outlives-lease"]:
        with reports.open("show", str(SEEDS / f"{name}.txt"), java_script_enabled=False) as page:
            box = page.locator("#summary").bounding_box()
            assert box and box["y"] + box["height"] <= LAPTOP["height"], (name, box)
            assert 3 <= page.locator("#diagram tbody tr").count() <= 12
            assert all(page.locator("header dd, .consequence").all_inner_texts())


@pytest.mark.quick
def test_terminal_prints_the_same_key_events(reports: Reports) -> None:
    printed = re.findall(r"^ +\d+\. .*? step \d+ +(.*)$", reports.run("replay", VOTE, status=2), re.MULTILINE)
    with reports.open("show", VOTE) as page:
        rows = page.locator("#diagram .text").all_inner_texts()
        assert [row.removeprefix("Violation: ") for row in rows] == printed


def test_replicas_match_replay_state(reports: Reports) -> None:
    with reports.open("show", VOTE) as page:
        expect(page.locator("#replicas .wrong")).to_have_text("none")
        step = page.locator("#replicas caption").inner_text().split()[-1]
        rows = [row.split() for row in page.locator("#replicas tbody tr").all_inner_texts()]
    state = reports.run("replay", VOTE, "--until", step, "--state", status=2)
    printed = [line.split() for line in re.findall(r"^the metadata log (.*)$", state, re.MULTILINE)]
    without_vote = [row[:1] + row[2:4] + row[5:] for row in rows if row[2] != "down"]
    assert printed and without_vote == printed, (rows, printed)


@pytest.mark.quick
def test_keys_lead_from_the_violation_to_its_fault(reports: Reports) -> None:
    with reports.open("show", VOTE) as page:
        def press(key: str) -> str:
            page.keyboard.press(key)
            return page.locator("#selected-text").inner_text()

        violation = press("v")
        expect(page.locator("[aria-selected=true]")).to_have_attribute("data-kind", "violation")
        expect(page.locator("#list")).to_be_in_viewport()
        chain = [press("c")]
        assert "no vote" in chain[0]
        votes = page.locator("#selected tr", has_text="vote").first.locator("td")
        expect(votes).to_have_text([re.compile(r"\d"), "none"])
        while "power" not in chain[-1] and (cause := press("c")) != chain[-1]:
            chain.append(cause)
        assert "restarts" in chain[-2] and "power" in chain[-1], chain
        assert press("e") == chain[-2]
        assert [press("v"), press("f")] == [violation, chain[-1]]
        assert press("j") != chain[-1] and press("k") == chain[-1]
        page.get_by_role("button", name="violation").click()
        expect(page.locator("#selected-text")).to_have_text(violation)
        page.locator("#diagram .row-number a").last.click()
        expect(page.locator("#selected-text")).to_have_text(chain[0])


def test_filters_narrow_the_list_and_survive_a_reload(reports: Reports) -> None:
    with reports.open("show", str(SEEDS / "fetch-past-watermark.txt")) as page:
        def count() -> int:
            return int(page.locator("#count").inner_text().split()[0])

        counts = [count()]
        for box in ["#routine", "#unrelated"]:
            page.check(box)
            counts.append(count())
        assert counts[0] < counts[1] < counts[2] and page.locator(".event").count() < 40, counts
        page.select_option("#kind", "disk")
        counts.append(count())
        page.select_option("#process", "broker 1")
        counts.append(count())
        page.locator("#list").focus()
        page.keyboard.type("/Journal\n")
        counts.append(count())
        assert counts[2] > counts[3] > counts[4] > counts[5] > 0, counts
        page.reload()
        expect(page.locator("#selected-text")).to_have_text(re.compile("broker 1 .*journal"))
        assert count() == counts[-1]


def test_embedded_run_reproduces_the_shrunk_failure(reports: Reports) -> None:
    with reports.open("show", "1", "--mutant", "ack-before-sync") as page:
        expect(page.locator("#origin")).to_contain_text(re.compile(r"seed 0x1(, focused on [a-z -]+)?, shrunk"))
        with page.expect_download() as download:
            page.get_by_role("link", name="Save").click()
        download.value.save_as(reports.directory / download.value.suggested_filename)
        command = page.locator("#origin code").inner_text().split(" -- ")[1]
        assert page.locator("dd.wrong").inner_text() in reports.run(*command.split(), status=2)


def test_explanation_is_plotted_and_the_page_is_accessible(reports: Reports) -> None:
    with reports.open("explain", VOTE, "--runs", "10") as page:
        assert page.locator("#plot circle").count() >= 12
        expect(page.locator("#explanation")).to_contain_text("became likely")
        check_accessibility(page)
        check_fits_phone(page)


def test_passing_run_has_events_and_its_name_stays_text(reports: Reports) -> None:
    name = "<img src=x onerror=alert(1)>.txt"
    shutil.copy(VOTE, reports.directory / name)
    with reports.open("show", name, "--no-mutant") as page:
        expect(page.locator("h1")).to_contain_text("No check failed")
        expect(page.locator("#origin")).to_contain_text(name)
        assert page.locator(".event").count() > 10 and page.locator("#diagram, img").count() == 0


@pytest.mark.screenshot
def test_screenshot(reports: Reports) -> None:
    """Pictures the page of the README's `show` command. Links give it the paths that it has in a clone."""
    program = reports.directory / "target/debug/tidelog-sim"
    program.parent.mkdir(parents=True)
    program.symlink_to(SIMULATOR)
    (reports.directory / "sim").symlink_to(ROOT / "sim")
    reports.program = "target/debug/tidelog-sim"
    [command] = re.findall(r"-- (show .*) -o failure.html", (ROOT / "README.md").read_text())
    with reports.open(*command.split()) as page:
        page.screenshot(path=IMAGES / "failure-report.png")
