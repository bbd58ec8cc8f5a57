"""A reader of one series may give up all that it holds between two batches."""

import random

import pytest

from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import tablet

DEVICE, SERIES = "root.sg.d", "root.sg.d.t"


def write(bench, points):
    bench.write(tablet(DEVICE, {"t": (DataType.TEXT, list(points.values()))}, list(points)))


@pytest.mark.parametrize("seed", range(20))
def test_a_reader_that_is_released_at_any_moment_gives_each_point_of_its_state_once(bench, seed):
    draw, expected = random.Random(seed), {}
    bench.device(DEVICE, t=DataType.TEXT)
    for _ in range(6):
        first = draw.randrange(300)
        times = sorted(draw.sample(range(first, first + 100), 40))
        points = {time: draw.randbytes(draw.choice([0, 3, 3, 900])) for time in times}
        write(bench, points)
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
