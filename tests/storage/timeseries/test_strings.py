"""The strings of files stay dictionaries until a reader has chosen its rows."""

import numpy as np
import pyarrow as pa
import pytest

from iotdb_cluster.columns import coded_texts
from iotdb_cluster.columns.arrow_arrays import column_from_arrow
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.server.query.functions.partial_aggregates import Function
from iotdb_cluster.storage.timeseries.read.page_reader import PageLimits
from iotdb_cluster.types.devices import DeviceScan, MeasurementTest, RowChoice, RowLimit
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.plans import DeletePlan
from tests.server.query.local_series import within
from tests.storage.timeseries.aggregates import EVER, D, T, aggregated
from tests.storage.timeseries.test_device_scan import scanned_rows
from tests.storage.timeseries.timeseries_model import block, last_point, read_all, tablet

DEVICE, EVENT = "root.sg.d", "root.sg.d.event"
ROWS = 600
LIMITS = PageLimits(100_000, 1_000_000)


@pytest.fixture
def events(bench_over):
    """A file with a different event in each row, and a state that is the same in all rows but one."""
    bench = bench_over()
    bench.device(DEVICE, event=T, state=T, power=D)
    texts = [b"e%d" % row for row in range(ROWS)]
    states = [b"stop" if row == 7 else b"run" for row in range(ROWS)]
    columns = {"event": (T, texts), "state": (T, states), "power": (D, [0.5] * ROWS)}
    bench.write(tablet(DEVICE, columns, list(range(ROWS))))
    bench.flush()
    return bench


@pytest.fixture
def made(monkeypatch):
    """The strings that have become Python objects."""
    found, object_array = [], coded_texts.object_array
    monkeypatch.setattr(coded_texts, "object_array", lambda texts: found.extend(texts) or object_array(texts))
    return found


@pytest.mark.parametrize("has_deletion", [False, True])
@pytest.mark.parametrize(
    ("choice", "time"),
    [
        ({"first": 300, "last": 300}, 300),
        ({"rows": RowChoice.NEWEST}, 599),
        ({"limit": RowLimit(1, is_newest=True)}, 599),
        ({"limit": RowLimit(1, is_newest=False)}, 0),
        ({"condition": ((MeasurementTest("state", CompareOp.EQ, b"stop"),),)}, 7),
    ],
)
def test_a_scan_decodes_only_the_strings_of_its_rows(events, made, choice, time, has_deletion):
    if has_deletion:
        events.write(DeletePlan(100, EVENT, 100))
    arguments = {"first": EVER[0], "last": EVER[1], "rows": RowChoice.ALL} | choice
    scan = DeviceScan([DEVICE], frozenset({"event"}), **arguments)
    assert [(DEVICE, time, {"event": repr(b"e%d" % time)})] == scanned_rows(events.store, scan, LIMITS)
    assert {b"e%d" % time} == set(made) - {b"run", b"stop"}
    assert len(made) < 10


def test_a_reader_of_one_series_decodes_only_the_strings_of_its_times(events, made):
    assert [(20, b"e20"), (21, b"e21")] == read_all(events.store, EVENT, within(20, 21))
    assert b"e30" == events.store.reads.value_at(EVENT, 30)
    assert (599, b"e599") == last_point(events.store, EVENT, T, *EVER)
    assert [b"e20", b"e21", b"e30", b"e599"] == made


@pytest.mark.parametrize("functions", [{other, Function.LAST_VALUE} for other in (Function.MAX_TIME, Function.COUNT)])
def test_the_last_value_decodes_one_string(events, made, functions):
    found = aggregated(events.store, {EVENT: T}, functions)
    assert [b"e599"] == found[EVENT, Function.LAST_VALUE]
    assert [b"e599"] == made


def test_strings_that_outgrow_the_dictionary_of_parquet_are_read_whole(bench_over):
    """Parquet's writer goes on with plain pages when a dictionary has 1 MB. Other readers have failed at that page."""
    bench = bench_over()
    bench.device(DEVICE, event=T)
    texts = [b"%0120d" % (row % 11_000) for row in range(20_000)]
    bench.write(tablet(DEVICE, {"event": (T, texts)}, list(range(len(texts)))))
    bench.flush()
    assert list(enumerate(texts)) == read_all(bench.store, EVENT, together=len(texts))


def test_a_row_group_without_any_string_differs_from_one_with_empty_strings(bench_over):
    bench = bench_over(rows_per_row_group=2)
    bench.device(DEVICE, event=T, power=D)
    rows = [{}, {}, {("event", T): b""}, {}, {("event", T): b"\xff\0"}, {("event", T): b""}]
    bench.write(block("root.sg", [(DEVICE, time, {("power", D): 1.0} | cells) for time, cells in enumerate(rows)]))
    bench.flush()
    scan = DeviceScan([DEVICE], frozenset({"event"}), *EVER, RowChoice.ALL)
    found = [cells.get("event") for _, _, cells in scanned_rows(bench.store, scan, LIMITS)]
    assert [None, None, "b''", None, repr(b"\xff\0"), "b''"] == found


@pytest.mark.parametrize("code", [-1, 2, 256])
def test_a_code_that_is_not_in_the_dictionary_is_refused(code):
    array = pa.DictionaryArray.from_arrays(np.array([0, code], np.int32), ["a", "b"], safe=False)
    with pytest.raises(MalformedInput, match="not in its dictionary"):
        column_from_arrow(pa.chunked_array([array]), T)
