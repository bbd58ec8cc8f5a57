"""The console in a real browser, on five years of each plant."""

import shutil
import time
from functools import partial
from itertools import product
from urllib.parse import urlencode

import numpy as np
from playwright.sync_api import Browser, expect, sync_playwright

from bench.plants.history import built
from bench.plants.plant import DAY_MS, END_MS, HOUR_MS, LEVEL, A, B, C, D, Plant
from bench.run import Run
from bench.systems.cluster import Cluster
from bench.workloads.age import OLD_DAYS, YEAR_DAYS
from iotdb_cluster.settings import Settings

_FLAGS = ["--disable-gpu", "--disable-background-networking", "--disable-component-update", "--no-proxy-server"]


def console(run: Run) -> None:
    """Chromium draws an hour and a year of each plant's fifth year. A chart that exceeds the default timeout fails.

    A figure is the time until the chart shows, with and without held values. The first chart follows a start. See `age`
    for the plants.
    """
    chromium = shutil.which("chromium") or shutil.which("google-chrome")
    if chromium is None:
        raise SystemExit("this workload needs chromium on the PATH")
    days = run.scaled(OLD_DAYS)
    year_days = min(days, YEAR_DAYS)
    lengths_ms = {"an hour": HOUR_MS, f"{year_days} days": year_days * DAY_MS}
    plants = [plant for plant in (A, B, C, D) if run.only in f"plant {plant.name}"]
    timeout_ms = Settings().query_timeout_ms
    with sync_playwright() as playwright, playwright.chromium.launch(executable_path=chromium, args=_FLAGS) as browser:
        for plant, cluster in product(plants, run.clusters):
            with built(cluster, plant, days):
                cluster.start(with_gateways=True, query_timeout_ms=timeout_ms)
                for (name, length_ms), is_held in product(lengths_ms.items(), (True, False)):
                    case = f"plant {plant.name}, {name}{', held values' * is_held}"
                    address = _address(cluster, plant, length_ms, is_held=is_held)
                    began_at_s = time.monotonic()
                    cost_ms = cluster.cpu_ms(partial(_draw, browser, address, length_ms // plant.step_ms, timeout_ms))
                    run.add(f"{case}, s", cluster, time.monotonic() - began_at_s)
                    run.add(f"{case}, CPU ms", cluster, cost_ms)


def _address(cluster: Cluster, plant: Plant, length_ms: int, *, is_held: bool) -> str:
    node = cluster.local.nodes[0]
    series = f"{plant.asked_path}.{plant.field_names(plant.asked_device)[LEVEL]}"
    first, last = (f"{np.datetime64(time_ms // 1000, 's')}Z" for time_ms in (END_MS - length_ms, END_MS))
    view = {"series": series, "join" if is_held else "line": series, "from": first, "to": last}
    return f"http://{node.ip}:{node.http_port}/#data?{urlencode(view)}"


def _draw(browser: Browser, address: str, points: int, timeout_ms: int) -> None:
    """Open a chart. Raise unless it appears in time, and its legend counts all points."""
    with browser.new_context(timezone_id="UTC") as context:
        page = context.new_page()
        page.goto(address)
        alerts = page.get_by_role("alert")
        expect(page.locator(".chart canvas").or_(alerts).first).to_be_visible(timeout=timeout_ms)
        if alerts.count():
            raise AssertionError(f"{address} shows: {alerts.first.inner_text()}")
        expect(page.locator(".legend td.number").first).to_have_attribute("title", str(points))
