"""Merging sorted sources: which pieces are in memory at the same time."""

from collections.abc import Iterator
from itertools import product
from random import Random

import numpy as np
import pytest

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.storage.timeseries.parquet.merging import UnreadPiece, merged
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import device_rows

ROWS = 10
NO_ROWS = DeviceRows((), np.zeros(0, np.int32), np.zeros(0, np.int64), {})


def piece(read: list[str], device: str, first: int, step: int = 1) -> UnreadPiece:
    """Rows of one device. Reading them adds their first key to `read`."""

    def rows() -> DeviceRows:
        read.append(f"{device}{first}")
        times = np.arange(first, first + ROWS * step, step)
        return DeviceRows((device,), np.array([ROWS], np.int32), times, {("s", DataType.INT64): Column(times)})

    return UnreadPiece((device, first), rows)


@pytest.mark.parametrize("devices", ["d", "de"])
def test_sources_that_follow_each_other_are_read_one_after_the_other(devices: str) -> None:
    read: list[str] = []
    sources = [[piece(read, device, first) for device in devices] for first in (20, 0, 10)]
    most = 0
    for number, rows in enumerate(merged(sources, ROWS), 1):
        assert (int(rows.times[0]), len(rows)) == (10 * ((number - 1) % 3), ROWS)
        most = max(most, len(read) - number)
    assert read == [f"{device}{first}" for device in devices for first in (0, 10, 20)]
    assert most == 0


@pytest.mark.parametrize("row_target", [1, 3, 8, 100])
def test_pieces_that_begin_with_the_same_key_are_merged(row_target: int) -> None:
    """A piece whose rows were all deleted changes nothing."""
    read: list[str] = []
    sources = [[UnreadPiece(("d", -5), lambda: NO_ROWS), piece(read, "d", 0, step=2)], [piece(read, "d", 0)]]
    parts = [rows.times.tolist() for rows in merged(sources, row_target)]
    assert [time for part in parts for time in part] == [*range(10), 10, 12, 14, 16, 18]
    assert max(map(len, parts)) <= max(row_target, 1)


def test_a_source_that_ends_early_is_not_waited_for() -> None:
    def none() -> Iterator[UnreadPiece]:
        yield from ()

    assert [] == list(merged([none(), none()], ROWS))
    assert [10] == [len(rows) for rows in merged([none(), [piece([], "d", 0)]], ROWS)]


@pytest.mark.parametrize("held_bytes", [0, 100, 400])
def test_rows_that_do_not_fit_are_read_again_and_the_last_source_still_wins(held_bytes):
    random = Random(held_bytes)
    key = "s", DataType.INT64
    for _ in range(20):
        expected = {}
        sources = []
        for number in range(5):
            keys = sorted(random.sample(list(product("de", range(20))), 2 * ROWS))
            expected |= dict.fromkeys(keys, number)
            rows = [(device, time, {key: number}) for device, time in keys]
            halves = rows[:ROWS], rows[ROWS:]
            sources.append([UnreadPiece(half[0][:2], lambda half=half: device_rows(half)) for half in halves])
        found = []
        for step in merged(sources, random.randint(1, 30), held_bytes):
            keys = zip(np.repeat(step.devices, step.counts), step.times, strict=True)
            found += zip(keys, step.columns[key].values, strict=True)
        assert sorted(expected.items()) == found
