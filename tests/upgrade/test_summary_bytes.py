"""The bytes of summaries, which no fixture has, because its stores have too few files. Never change them."""

import numpy as np
import pytest

from iotdb_cluster.columns.series_table import ROW
from iotdb_cluster.storage.timeseries.parquet.read_caches import ReadCache
from iotdb_cluster.storage.timeseries.summaries.format import SourceFile
from iotdb_cluster.storage.timeseries.summaries.summary import Summary, load_summary_index
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_disk import MemoryDisk

SUMMARY = bytes.fromhex(
    "696f7464622d636c75737465722073756d6d61727920310a9100000093062e56000000000000000007000000000000000400000000000000"
    "01020000002b8606b300e5ee21a443b91a99e93cf10100000001000000010000006464646464646464646464646464646401000000000000"
    "0006000000000000005400000000000000000000000000000002000000000000009700000000000000000000000000000004000000000000"
    "00f500000000000000789cab564a492dcb4c4e2d56b25288562acacf2fd14bd44b518ad55150ca4ead048b462b29e928180045a29572f213"
    "53801ca3d8d85a00f90a10970e1c929c0000000000000000010000000000000000000000009cea0990000000000000000001000000000000"
    "0000000000000300000000000000000000000000000000000000000100000000000000000000000000000000000000000500000000000000"
    "0000000000000000000000000000000000000000000000000000002240000000000000000000000000000100000000000000000000000000"
    "00000000000000060000000000000000000000000f075e2100000000000000000000000000000000010c00000028b52ffd20031900000001"
    "000200000000000000ffffffffffffffff010c00000028b52ffd20031900000002000100000000000000fbffffffffffffff010c00000028"
    "b52ffd20031900000a000a0100000000000000ffffffffffffffff010c00000028b52ffd2003190000000200000000000000000000000000"
    "00000000081600000028b52ffd20186d00003800000810004000010033c00200000000000000000000000000000000010c00000028b52ffd"
    "200319000000010500000000000000000000000000000000010c00000028b52ffd2003190000000204"
)
"""The INT64 series `root.a.d.load` with the values 1, 2 and 6 at these same times. An hour lasts 4 ms."""


@pytest.mark.parametrize(("version", "has_sure_minima"), [(b"1", False), (b"2", True)])
def test_a_summary(version, has_sure_minima):
    disk = MemoryDisk({"summary": SUMMARY.replace(b"summary 1", b"summary " + version)})
    index = load_summary_index(disk, "summary")
    assert has_sure_minima == index.has_sure_minima
    summary = Summary(disk, "summary", index, ReadCache(0), on_failure=None)
    assert (0, 7, 4, True) == (index.first, index.last, index.hour_length, index.counts_rows)
    assert [SourceFile(b"d" * 16, 1, 6)] == index.sources
    series = summary.series()
    assert (("root.a.d",), (ROW, ("load", DataType.INT64))) == (series.devices, series.keys)

    def runs_of_load(by_hour):
        runs = summary.runs(np.array([1]), ("sum", "least", "greatest"), by_hour=by_hour)
        sums, least, greatest = runs.partials.values()
        return list(zip(runs.counts, runs.first, runs.last, sums.view(np.float64), least, greatest, strict=True))

    assert [(3, 1, 6, 9.0, 1, 6)] == runs_of_load(by_hour=False)
    assert [(2, 1, 2, 3.0, 1, 2), (1, 6, 6, 6.0, 6, 6)] == runs_of_load(by_hour=True)
