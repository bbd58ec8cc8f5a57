"""A reader of one series may give up all that it holds between two batches."""

import random

import pytest

from iotdb_cluster.errors import FileDamaged
from iotdb_cluster.storage.timeseries.parquet.format import FileIndex
from iotdb_cluster.storage.timeseries.parquet.opened_files import OpenedFile
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import tablet

DEVICE, SERIES = "root.sg.d", "root.sg.d.t"
NEIGHBOUR = "root.sg.c"


def write(bench, points, device=DEVICE):
    bench.write(tablet(device, {"t": (DataType.TEXT, list(points.values()))}, list(points)))


@pytest.mark.parametrize("is_beyond_cache", [False, True])
@pytest.mark.parametrize("seed", range(8))
def test_a_reader_that_is_released_at_any_moment_gives_each_point_of_its_state_once(
    bench, monkeypatch, seed, is_beyond_cache
):
    if is_beyond_cache:
        monkeypatch.setattr(FileIndex, "text_bytes", lambda index, row_group: 1 << 40)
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
    while len((batch := reader.next_batch(draw.choice([1, 7, 1_000]), max_bytes=2_000))[0]):
        assert sum(map(len, batch[1])) <= 2_000
        found += zip(*batch, strict=True)
        if draw.random() < 0.5:
            reader.release()
            assert 0 == reader.held_bytes

    assert sorted(expected.items()) == found


def test_a_late_file_that_overlaps_all_others_does_not_have_them_loaded_together(bench):
    bench.device(DEVICE, t=DataType.TEXT)
    for first in range(0, 200, 10):
        write(bench, {time: bytes([time]) * 1_000 for time in range(first, first + 10)})
        bench.flush()
    write(bench, {1: b"late", 198: b"late"})
    bench.flush()
    reader = bench.store.reads.open_series(SERIES)

    held = [reader.held_bytes for _ in iter(lambda: len(reader.next_batch(1)[0]), 0)]

    assert 200 == len(held)
    assert max(held) < 30_000


def test_points_that_are_given_back_come_again(bench):
    bench.device(DEVICE, t=DataType.TEXT)
    write(bench, dict.fromkeys(range(10), b"on"))
    reader = bench.store.reads.open_series(SERIES)
    assert 10 == len(reader.next_piece())

    reader.release(resume=7)

    assert [7, 8, 9] == reader.next_piece().times.tolist()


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
