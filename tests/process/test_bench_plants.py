"""The files that `bench.plants` builds are those that a node would write."""

from contextlib import closing
from dataclasses import replace

import numpy as np
import pyarrow.parquet as pq
import pytest

from bench.plants.history import History
from bench.plants.model_file import times_in
from bench.plants.plant import DATABASE, DAY_MS, END_MS, HOUR_MS, A, C, D
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.parquet.format import STATISTICS_KEY, read_index
from iotdb_cluster.storage.timeseries.parquet.hours import read_hours
from iotdb_cluster.storage.timeseries.parquet.reader import verify_file
from iotdb_cluster.storage.timeseries.parquet.statistics import read_table
from iotdb_cluster.storage.timeseries.parquet.usable import content_steps

SMALL = replace(A, devices=3, fields=2, files_ms=(12 * HOUR_MS,))


@pytest.mark.slow
@pytest.mark.parametrize("plant", [SMALL, replace(SMALL, is_noisy=True), replace(SMALL, fields=30)])
def test_a_copied_file_has_its_new_times_everywhere(plant, tmp_path):
    history = History(plant, 2, tmp_path / "history", is_ordered=False)
    assert list(range(END_MS - 2 * DAY_MS, END_MS, 12 * HOUR_MS)) == [file.min_time for file in history.files]
    file = history.files[1]
    with closing(RealDisk(history.directory, read_only=True)) as disk:
        verify_file(disk, file.name, file)

    path = history.directory / file.name
    metadata = pq.read_metadata(path)
    times = np.arange(file.min_time, file.max_time + 1, plant.step_ms)
    assert np.array_equal(np.tile(times, 3), times_in(path))
    assert file.min_time == metadata.row_group(0).column(1).statistics.min_raw

    index = read_index(metadata, file.size)
    assert {(file.min_time, file.max_time)} == {(first, last) for _, first, last in index.time_ranges()}
    first_times = index.parts.min_time[:]
    statistics = read_table(metadata.metadata[STATISTICS_KEY.encode()].split(), 1, len(first_times))
    assert np.array_equal(first_times, statistics[1])
    (segment,) = index.hours.segments
    hours = read_hours(path.read_bytes()[slice(*segment.offsets[:2])], segment, index.parts, HOUR_MS)
    assert file.min_time == hours.first[0]


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("plant", [C, replace(D, fields=40)])
def test_a_node_accepts_built_tiles_and_files_of_random_times(plant, tmp_path):
    history = History(plant, 1, tmp_path / DATABASE, is_ordered=True, is_past=True)
    file = history.files[0]
    assert plant.reports_by_exception != file.is_tile
    with closing(RealDisk(tmp_path.parent, read_only=True)) as disk:
        list(content_steps(disk, tmp_path.name, file))
    times = times_in(history.directory / file.name)
    assert np.isin(plant.points(0, 0, END_MS - DAY_MS, END_MS)[0], times).all()
