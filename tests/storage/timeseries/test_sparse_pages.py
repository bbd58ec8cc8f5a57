"""Sparse pages of scans agree with the model, and their number follows from the points."""

from dataclasses import replace
from random import Random

import numpy as np
import pytest

from iotdb_cluster.columns import sparse
from iotdb_cluster.columns.device_pages import DevicePage
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads.devices import decode_page, encode_page
from iotdb_cluster.storage.timeseries.read import sparse_pages
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries import scan_oracle, turning_world, world
from tests.storage.timeseries.test_device_scan import EVER, expected_rows, pages_of
from tests.storage.timeseries.test_sparse import wide_device, write_sparse
from tests.storage.timeseries.timeseries_model import tablet


def scanned_rows(store, scan, limits):
    rows = []
    for devices, page in pages_of(store, scan, limits):
        if not len(page.times):
            continue
        assert len(page.times) == 1 or sparse_pages.CELLS_OF_A_POINT * page.columns.points <= limits.cells
        own = list(zip(np.repeat(devices, page.counts).tolist(), page.times.tolist(), strict=True))
        values = [{} for _ in own]
        for cells in page.columns.cells.values():
            for row, column, value in zip(cells.rows, cells.columns, cells.values.tolist(), strict=True):
                values[row][cells.names[column]] = repr(value)
        rows += [(*key, cells) for key, cells in zip(own, values, strict=True)]
    return rows


class ScannedWorld(turning_world.TurningWorld):
    def check(self):
        random = self.random
        names = [*world.NAMES, *turning_world.NAMES]
        for _ in range(3):
            devices = random.sample([*dict.fromkeys([*world.DEVICES[:3], turning_world.WIDE]), "root.a.unknown"], 3)
            chosen, readable = (random.choice([None, None, frozenset(random.sample(names, 8))]) for _ in range(2))
            times = random.choice([EVER, sorted(random.choices(world.TIMES, k=2))])
            scan = DeviceScan(
                devices, chosen, *times, RowChoice.WITH_VALUES, readable=readable, takes_sparse_pages=True
            )
            limits = PageLimits(random.choice([1, 30, 100, 10_000]), text_bytes=random.choice([50, 10_000]))
            assert expected_rows(self.model, scan) == scanned_rows(self.store, scan, limits), (scan, limits)
        self.check_condition(scan, limits)

    def check_condition(self, scan, limits):
        rows = {}
        for path, points in self.model.points.items():
            device, name = split_series(path)
            key = (name, self.store.schema.find(path).data_type) if points else None
            for time, value in points.items():
                rows.setdefault((device, time), {})[key] = value
        condition = scan_oracle.with_random_clauses(self.random, scan, rows).condition
        if condition:
            scan = replace(scan, rows=RowChoice.ALL, condition=condition)
            pages = list(pages_of(self.store, scan, limits))
            assert all(isinstance(page.columns, SparseColumns) for _, page in pages if len(page.times))
            scan_oracle.check_answer(scan, rows, [row for page in pages for row in scan_oracle.rows_in(*page)])


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(4, 40))])
def test_sparse_pages_agree_with_the_model(seed, monkeypatch):
    monkeypatch.setattr(sparse, "CELLS_PER_POINT", 2)
    monkeypatch.setattr(sparse_pages, "MANY_COLUMNS", 0)
    monkeypatch.setattr(sparse_pages, "is_sparse", lambda *_: True)
    ScannedWorld(Random(seed)).run(steps=50)


def whole_scan(**fields):
    return DeviceScan(["root.sg.d"], None, 0, 10**6, RowChoice.WITH_VALUES, **fields)


@pytest.mark.parametrize("is_flushed", [False, True])
def test_a_page_holds_points_instead_of_cells_only_for_a_caller_that_asks(bench, is_flushed):
    write_sparse(bench, wide_device(bench, 300), range(900))
    if is_flushed:
        bench.flush()
    limits = PageLimits(6_020, 1_000)
    assert [900] == [len(page.times) for _, page in pages_of(bench.store, whole_scan(takes_sparse_pages=True), limits)]
    assert 20 == len(next(pages_of(bench.store, whole_scan(), limits))[1].times)


def test_a_wide_device_with_full_rows_gets_dense_pages(bench):
    columns = dict.fromkeys(wide_device(bench, 100), (DataType.DOUBLE, [0.5] * 5))
    bench.write(tablet("root.sg.d", columns, list(range(5))))
    ((_, page),) = pages_of(bench.store, whole_scan(takes_sparse_pages=True), PageLimits(10_000, 1_000))
    assert not isinstance(page.columns, SparseColumns)


CELLS = Cells(["a", "b"], np.array([0, 1, 1]), np.array([1, 0, 1], np.int32), np.array([7, 8, 9], np.int32))


def encoded(cells):
    return encode_page(DevicePage(np.array([2], np.int32), np.array([5, 6]), SparseColumns(2, {DataType.INT32: cells})))


def test_the_bytes_of_a_sparse_page():
    head = "00000001 00 0000000000000000 ffffffff 00000001 00000003 610a62 01 00000003 00000000000000"
    rows = "02000000 00000000 0500000000000000 0600000000000000"
    points = "00000000 01000000 01000000 00000000 01000000 00000000 01000000 00000000 07000000 08000000 09000000"
    assert bytes.fromhex(head + rows + points) == encoded(CELLS)


@pytest.mark.parametrize(
    "change",
    [
        {"names": ["b", "a"]},
        {"rows": np.array([0, 1, 2])},
        {"rows": np.array([-1, 1, 1])},
        {"rows": np.array([1, 0, 1])},
        {"columns": np.array([1, 0, 2], np.int32)},
        {"columns": np.array([1, 1, 1], np.int32)},
    ],
)
def test_a_sparse_page_with_impossible_points_is_refused(change):
    with pytest.raises(MalformedInput):
        decode_page(encoded(replace(CELLS, **change)))


def test_a_sparse_page_that_is_cut_off_is_refused():
    data = encoded(CELLS)
    for length in range(len(data)):
        with pytest.raises(MalformedInput):
            decode_page(data[:length])
