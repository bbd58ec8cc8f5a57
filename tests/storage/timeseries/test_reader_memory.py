"""A scan of one series reads long strings in short pages."""

import random

import pytest

from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFile
from iotdb_cluster.storage.timeseries.read import series_scan
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import tablet

DEVICE, SERIES = "root.sg.d", "root.sg.d.t"
NEIGHBOUR = "root.sg.c"


def write(bench, points, device=DEVICE):
    bench.write(tablet(device, {"t": (DataType.TEXT, list(points.values()))}, list(points)))


@pytest.mark.parametrize("is_beyond_cache", [False, True])
@pytest.mark.parametrize("seed", range(8))
def test_a_scan_gives_each_point_of_its_state_once(bench, monkeypatch, seed, is_beyond_cache):
    if is_beyond_cache:
        monkeypatch.setattr(FileIndex, "text_bytes", lambda index, row_group: 1 << 40)
    monkeypatch.setattr(series_scan, "_PAGE", PageLimits(cells=500, text_bytes=2_000))
    bench.device(NEIGHBOUR, t=DataType.TEXT)
    draw, expected = random.Random(seed), {}
    bench.device(DEVICE, t=DataType.TEXT)
    for _ in range(6):
        first = draw.randrange(300)
        times = sorted(draw.sample(range(first, first + 100), 40))
        points = {time: draw.randbytes(draw.choice([0, 3, 3, 900])) for time in times}
        write(bench, points)
        write(bench, {first: b"in the same row group"}, NEIGHBOUR)
        expected |= points
        if draw.random() < 0.7:
            bench.flush()
    reader = bench.store.reads.open_series(SERIES)
    write(bench, dict.fromkeys(range(400), b"later"))
    bench.flush()

    found = []
    while len((batch := reader.next_batch(draw.choice([1, 7, 1_000])))[0]):
        assert sum(map(len, batch[1])) <= 2_000
        found += zip(*batch, strict=True)

    assert sorted(expected.items()) == found


def test_a_row_group_of_long_strings_that_lacks_a_batch_is_damaged(bench, monkeypatch):
    """pyarrow skips a page with a damaged header. The later strings would then get the times of earlier rows."""
    bench.device(DEVICE, t=DataType.TEXT)
    write(bench, {time: b"%d" % time for time in range(10)})
    bench.flush()
    batches = OpenedFile.batches
    monkeypatch.setattr(FileIndex, "text_bytes", lambda index, row_group: 1 << 40)
    monkeypatch.setattr(OpenedFile, "batches", lambda *arguments: list(batches(*arguments))[1:])

    with pytest.raises(FileDamaged):
        bench.store.reads.open_series(SERIES).next_batch(3)
