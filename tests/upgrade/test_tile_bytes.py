"""The bytes that tiles add in format 10: ranges of series, and the request of ORDER HISTORY."""

import json
from dataclasses import replace

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.cluster.metagroup.entries import HistoryOrder, decode_change
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile, file_from_json, file_json
from iotdb_cluster.storage.timeseries.parquet.series_range import SeriesRange
from tests.storage.timeseries.ordered import order, pumps, pumps_in_format_9

TILE = DataFile(
    "1.parquet", "root.sg", 1, 0, 4, 0, 3, 900, b"\7", (5,), series=SeriesRange("root.sg.a", "root.sg.c", "s", "t")
)
ENTRY = '["1.parquet", 1, 0, 4, 0, 3, 900, "07", [5], ["root.sg.a", "root.sg.c", "s", "t"], 1]'
REQUEST = b"\x02\x00\x01\x01\x00"


def test_the_entry_of_a_file_ends_with_its_range():
    tile = replace(TILE, is_tile=True)
    assert ENTRY == json.dumps(file_json(tile))
    assert tile == file_from_json("root.sg", json.loads(ENTRY))


@pytest.mark.parametrize("names", [["b", "a", "s", "t"], ["a", "b", "t", "s"], ["a", "b", "s"], [1, 2, 3, 4]])
def test_an_impossible_range_is_refused(names):
    with pytest.raises(ValueError, match="range of series"):
        file_from_json("root.sg", [*json.loads(ENTRY)[:-2], names, 1])


def marks_in_footers(bench):
    footers = [pq.read_metadata(pa.BufferReader(bench.disk.read(path))) for path in bench.data_paths]
    return {json.loads(footer.metadata[b"iotdb_cluster.origin"]).get("is_tile") for footer in footers}


def test_only_files_of_format_10_have_a_range_and_a_mark():
    earlier, present = pumps_in_format_9(), pumps()
    order(present)
    assert {None} == marks_in_footers(earlier) == {file.series for file in earlier.store.files.data_files()}
    assert {False, True} == marks_in_footers(present)


def test_the_request_is_an_entry_and_a_section():
    payload = HistoryOrder(is_wanted=True).payload()
    assert (45, REQUEST) == (payload.kind, payload.body)
    assert HistoryOrder(is_wanted=True) == decode_change(45, REQUEST)
    data = encode_state(MetaState(orders_earlier_history=True))
    assert b"history order\0\0\0\5" + REQUEST in data
    assert decode_state(data).orders_earlier_history
