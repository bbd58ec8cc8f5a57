"""Retakes the screenshots of the manual from the real console, for `make screenshots`.

It runs three nodes as processes, and fills them with two days of a simulated plant. Each function waits until its page
shows what the manual says about the picture, so it fails rather than save a picture that no longer fits.
"""

import math
import os
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random
from urllib.parse import urlencode

from playwright.sync_api import Browser, Page, expect, sync_playwright

from iotdb_cluster import Session
from iotdb_cluster.client.jobs import JobReporter
from tests.apps.backup.conftest import Server
from tests.apps.gateway.console_rig import CHROMIUM, QUIET
from tests.apps.gateway.rig import Http
from tests.client.internal import internal
from tests.project.installing import local_cluster
from tests.project.pages import PROJECT, ZONE

IMAGES = PROJECT / "docs" / "images"
MINUTE_MS = 60_000
DAY_MINUTES = 24 * 60

SETTING_UP = (
    "ALTER TIMESERIES root.plant.press.p1.pressure UPSERT ATTRIBUTES(unit='bar')",
    "ALTER TIMESERIES root.plant.freezer.temperature UPSERT ATTRIBUTES(unit='°C')",
    "SET TTL TO root.plant.** 2592000000ms",
    "CREATE CQ hourly BEGIN SELECT avg(temperature) INTO root.hourly.oven(mean) FROM root.plant.oven GROUP BY(1h) END",
    "CREATE USER grafana 'a long secret'",
    "CREATE USER telegraf 'a long secret'",
    "GRANT WRITE ON root.plant.** TO USER telegraf",
)
MEDIANS = (
    "SELECT date_trunc('hour', time) AS hour, machine, median(temperature)\nFROM plant.press\nGROUP BY 1, 2 ORDER BY 1"
)


def plant_lines(now_ms: int) -> Iterator[str]:
    """Yield line protocol for each minute of two days. The freezer has an outage, and the oven has stopped sending."""
    noise = Random(1)
    for age in range(2 * DAY_MINUTES, -1, -1):
        time_ms = now_ms - age * MINUTE_MS
        for number in (1, 2):
            pressure = 180 + 20 * math.sin(age / 70 + number) + noise.gauss(0, 2)
            temperature = 55 + 6 * number + 7 * math.sin(age / 140 + number) + noise.gauss(0, 0.5)
            fields = f"pressure={pressure:.1f},temperature={temperature:.1f},power={pressure / 4.7:.1f}"
            yield f"press,machine=p{number} {fields} {time_ms}"
        if not 640 < age < 940:
            phase = age % 240
            temperature = -18 + abs(phase - 120) / 60 + noise.gauss(0, 0.06)
            yield f'freezer temperature={temperature:.1f},state="{"idle" if phase > 120 else "cooling"}" {time_ms}'
        if age > 180:
            yield f'oven temperature={noise.gauss(210, 1):.1f},door="closed" {time_ms}'


def open_page(browser: Browser, url: str, height: int = 800, color_scheme: str = "light") -> Page:
    viewport = {"width": 1280, "height": height}
    page = browser.new_context(viewport=viewport, timezone_id=ZONE, color_scheme=color_scheme).new_page()
    page.goto(url)
    expect(page.locator(".health")).to_have_text("healthy")
    return page


def save(page: Page, name: str) -> None:
    page.mouse.move(0, 0)
    page.wait_for_timeout(1_000)  # Charts and the latest values are drawn after the rest of a page.
    page.screenshot(path=IMAGES / f"console-{name}.png")


def take_data_page(browser: Browser, http: Http) -> None:
    series = [f"root.plant.{path}" for path in ("press.p1.pressure", "freezer.temperature", "freezer.state")]
    page = open_page(browser, f"{http.url}/#data?{urlencode({'series': series}, doseq=True)}")
    page.get_by_role("button", name="24 h").click()
    page.get_by_role("treeitem", name="oven").click()
    expect(page.locator(".tree .series", has_text="door")).to_contain_text("3 h ago")
    save(page, "data")


def take_sql_page(browser: Browser, http: Http) -> None:
    page = open_page(browser, f"{http.url}/#sql?{urlencode({'sql': MEDIANS, 'dialect': 'standard'})}")
    page.get_by_role("button", name="Chart").click()
    page.get_by_role("treeitem", name="press").click()
    expect(page.locator(".panel .keys span")).to_have_text(["p1 / median", "p2 / median"])
    save(page, "sql")


def take_admin_page(browser: Browser, http: Http, session: Session, now_ms: int) -> None:
    refused_lines = (
        ("plant", 'press,machine=p1 pressure="n/a"'),
        ("plant", f"oven temperature=209.5 {now_ms - 40 * DAY_MINUTES * MINUTE_MS}"),
        ("lab", "scale weight=1.5"),
    )
    for database, line in refused_lines:
        http.post("/write", line, headers={}, db=database, precision="ms", u="telegraf", p="a long secret")
    subscriber = JobReporter(internal(session), "mqtt", "hall")
    subscriber.counts = {"messages": 86_400}
    subscriber.progress = now_ms
    subscriber.report_now()
    page = open_page(browser, f"{http.url}/#admin", height=1_200)
    expect(page.get_by_role("region", name="Refused writes").locator("tbody tr")).to_have_count(3)
    expect(page.get_by_role("region", name="Jobs")).to_contain_text("hall")
    save(page, "admin")


def take_cluster_page(browser: Browser, http: Http, pid_of_other_node: int) -> None:
    page = open_page(browser, f"{http.url}/#cluster", height=1_040, color_scheme="dark")
    os.kill(pid_of_other_node, signal.SIGKILL)
    expect(page.locator(".health")).to_have_text("degraded (2 of 3 nodes)")
    expect(page.get_by_role("alert").first).to_contain_text("does not respond")
    expect(page.locator("main")).to_contain_text("4 of 4")
    save(page, "cluster")


def main(directory: Path) -> None:
    expect.set_options(timeout=60_000)
    command = Path(sys.executable).with_name("iotdb-cluster")
    with local_cluster(command, directory / "cluster", nodes=3) as (printed, http), sync_playwright() as playwright:
        first, _, third = printed["nodes"]
        server = Server((first["ip"], first["client_port"]))
        now_ms = time.time_ns() // 1_000_000
        assert 204 == http.post("/write", "\n".join(plant_lines(now_ms)), db="plant", precision="ms").status
        server.sql(*SETTING_UP, "FLUSH")
        server.run("backup", directory / "backup")

        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=[*QUIET, "--no-proxy-server"])
        take_data_page(browser, http)
        take_sql_page(browser, http)
        with server.session() as session:
            take_admin_page(browser, http, session, now_ms)
        take_cluster_page(browser, http, third["pid"])


if __name__ == "__main__":
    if CHROMIUM is None:
        sys.exit("Chromium is not on the PATH: install the Debian package chromium.")
    with tempfile.TemporaryDirectory() as temporary:
        main(Path(temporary))
