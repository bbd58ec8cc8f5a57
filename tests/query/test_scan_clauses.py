"""Scans with conditions, limits and aggregates agree with the model, and read only what their answer needs."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from iotdb_cluster.columns.scan_progress import ScanProgress
from iotdb_cluster.payloads.device_scans import decode_scan, encode_scan
from iotdb_cluster.payloads.devices import decode_page, encode_page
from iotdb_cluster.query.functions import windows
from iotdb_cluster.query.scan import aggregate_pages, store_pages
from iotdb_cluster.query.scan.scan_checks import check_scan
from iotdb_cluster.query.scan.store_pages import page_of_store
from iotdb_cluster.timeseries.read import chunks, page_reader
from iotdb_cluster.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.paths import split_series
from tests.timeseries.scan_oracle import check_answer, rows_in, with_random_clauses
from tests.timeseries.world import DEVICES, NAMES, TIMES, World

EVER = min(TIMES), max(TIMES)
LARGE_PAGES = PageLimits(1 << 20, text_bytes=1 << 20)


def answer_of(store, scan, limits=LARGE_PAGES):
    """The rows of all pages. Requests and pages make a trip through their bytes."""
    progress = ScanProgress(scan)
    rows = []
    while progress.has_more:
        request = replace(decode_scan(encode_scan(progress.request())), readable=scan.readable)
        check_scan(request)
        page = page_of_store(store, "root.a", request, limits, lambda: None)
        page = decode_page(encode_page(page))
        assert len(page.times) <= 1 or len(page.times) * (1 + len(page.columns)) <= limits.cells
        rows += rows_in(request.devices[: len(page.counts)], page)
        progress.advance(np.arange(len(page.counts)), page, is_full=False)
    return rows


def rows_of(model):
    rows = {}
    for path, points in model.points.items():
        device, name = split_series(path)
        for time, value in points.items():
            rows.setdefault((device, time), {})[name, model.types[path]] = value
    return rows


class QueriedWorld(World):
    def check(self):
        random = self.random
        rows = rows_of(self.model)
        for _ in range(5):
            devices = random.sample([*DEVICES[:3], "root.a.unknown"], random.randint(2, 4))
            times = random.choice([EVER, (0, 23), sorted(random.choices(TIMES, k=2))])
            chosen, readable = (random.choice([None, None, frozenset(random.sample(NAMES, 2))]) for _ in range(2))
            scan = DeviceScan(devices, chosen, *times, RowChoice.ALL, readable=readable)
            scan = with_random_clauses(random, scan, rows)
            limits = PageLimits(random.choice([1, 30, 100, 10_000, 10_000]), text_bytes=random.choice([50, 10_000]))
            check_answer(scan, rows, answer_of(self.store, scan, limits))


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(6), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(6, 120))])
def test_scans_with_clauses_agree_with_the_model(seed, monkeypatch):
    if seed % 3:
        monkeypatch.setattr(store_pages, "MANY_DEVICES", 1)
    if seed % 2:
        monkeypatch.setattr(chunks, "FEW_RANGES", 0)
        monkeypatch.setattr(windows, "FEW_PARTS", 0)
        monkeypatch.setattr(page_reader, "_TESTED_PAGES", (1, 2))
        monkeypatch.setattr(aggregate_pages, "READ_PER_PAGE_CELL", 1)
    QueriedWorld(Random(seed)).run(steps=80)
