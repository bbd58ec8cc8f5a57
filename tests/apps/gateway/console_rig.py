"""A real browser for the tests of the console, and the steps that many of them take."""

import csv
import shutil
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import pytest
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

from tests.apps.gateway.rig import Http

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
QUIET = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--disable-sync"]
PROXY_NAME = "plant-proxy"
"""The browser takes it for 127.0.0.1. Under such a name, it does not tell the site of a request, as in a plant."""

needs_chromium = pytest.mark.skipif(CHROMIUM is None, reason="needs chromium on the PATH")


Visit = Callable[..., Page]
DEADLINE_MS = 60_000
BEGIN = 1_700_000_000_000  # 2023-11-14 22:13:20 UTC
HOUR_MS = 3_600_000
expect.set_options(timeout=DEADLINE_MS)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with sync_playwright() as playwright:
        started = playwright.chromium.launch(
            executable_path=CHROMIUM,
            args=[*QUIET, "--no-proxy-server", f"--host-resolver-rules=MAP {PROXY_NAME} 127.0.0.1"],
        )
        yield started
        started.close()


@pytest.fixture
def visit(browser: Browser) -> Iterator[Visit]:
    """Opens pages in contexts of their own. No script may fail, and the content security policy may block nothing."""
    errors: list[str] = []

    def opened(http: Http, path: str = "/", **options: Any) -> Page:
        page = browser.new_context(**{"timezone_id": "UTC", **options}).new_page()
        page.set_default_timeout(DEADLINE_MS)
        page.on("pageerror", lambda error: errors.append(str(error)))
        page.on("console", lambda line: errors.extend([line.text] * ("Content Security Policy" in line.text)))
        page.goto(http.url + path)
        return page

    yield opened
    for context in browser.contexts:
        context.close()
    assert [] == errors


def chart_of(device: str, *names: str) -> str:
    return "/#data?" + urlencode([("series", f"{device}.{name}") for name in names])


def counts(page: Page) -> Locator:
    """The column Points below the chart."""
    return page.locator(".legend td.number:nth-child(3)")


def run(page: Page, sql: str) -> None:
    page.get_by_label("SQL", exact=True).fill(sql)
    page.get_by_role("button", name="Run").click()


def log_in(page: Page, user: str, password: str) -> None:
    page.get_by_label("User").fill(user)
    page.get_by_label("Password").fill(password)
    page.keyboard.press("Enter")


def hours(first: int, last: int) -> str:
    """The part of an address for a range, in hours after `BEGIN`."""
    ends = [datetime.fromtimestamp(BEGIN / 1000 + 3_600 * hour, UTC) for hour in (first, last)]
    return f"&from={ends[0]:%FT%TZ}&to={ends[1]:%FT%TZ}"


def download(page: Page) -> Path:
    with page.expect_download() as saved:
        page.get_by_role("button", name="Download CSV").click()
    return saved.value.path()


def downloaded(page: Page) -> list[list[str]]:
    """Download the chart or the result, and return the rows below the headings."""
    with download(page).open(newline="", encoding="utf-8-sig") as file:
        return list(csv.reader(file))[1:]
