"""An empty string and NaN are values wherever a file tells them from a gap, and gaps everywhere else."""

import csv
import io
import json
import math

import pyarrow as pa
import pytest

from iotdb_cluster.apps.import_export.exporter.formats import WRITERS
from tests.apps.import_export.rig import Store

TIMES = ["2024-03-14 10:00:00+00", "2024-03-14 10:01:00+00", "2024-03-14 10:02:00+00"]


def with_times(heading, *rows, time="{}"):
    return "\n".join([heading, *(f"{time.format(at)},{row}" for at, row in zip(TIMES, rows, strict=False)), ""])


def exported(kind, is_typed=False, **columns):
    count = len(next(iter(columns.values())))
    times = pa.array(range(1_710_410_400_000, 1_710_410_400_000 + count), pa.timestamp("ms", "UTC"))
    table = pa.table({"Time": times})
    for name, values in columns.items():
        heading = name if "Device" in columns else f"root.p.{name}"
        suffix = "(TEXT)" if isinstance(values[0], str) else "(DOUBLE)"
        table = table.append_column(heading + suffix if is_typed else heading, [values])
    out = io.BytesIO()
    WRITERS[kind](table.schema, iter([table]), out)
    return out.getvalue().decode()


@pytest.mark.parametrize("is_typed", [False, True])
@pytest.mark.parametrize("kind", ["csv", "json"])
@pytest.mark.parametrize(
    "columns",
    [
        {"note": ["a", "", None], "x": [math.nan, 1.5, None]},
        {"note": ["", "b"], "x": [1.5, math.nan]},
        {"note": ["a", ""], "who": ["", "nan"]},
        {"note": ["", ""], "x": [math.nan, math.nan], "state": ["none", "none"]},
    ],
)
def test_an_export_comes_back_whole(read, kind, is_typed, columns):
    expected = {name: [each for each in values if each is not None] for name, values in columns.items()}
    assert repr(expected) == repr(read(exported(kind, is_typed, **columns)).values)


@pytest.mark.parametrize("kind", ["csv", "json"])
def test_an_export_by_device_comes_back_whole(read, kind):
    text = exported(kind, Device=["root.p.d", "root.p.d"], note=["a", ""], x=[math.nan, 1.5])
    assert repr({"d.note": ["a", ""], "d.x": [math.nan, 1.5]}) == repr(read(text, prefix="").values)
    assert [1.5] == read(text, prefix="", no_value=["nan"]).values["d.x"]


@pytest.mark.parametrize(
    "text",
    [
        with_times("time,note,x", "a,1", '"",2', ",3"),
        with_times("time,note,x", '"a",1', '"",2', ",3", time='"{}"'),
        with_times("time,note,x", '"a","1"', '"","2"', ',"3"', time='"{}"'),
        with_times("time,note,x", "a,1", '"",2', ",3,,"),
        with_times("time,note,x", "a,1", '"",2', ",3").replace(",", ";").replace("\n", "\r\n"),
        json.dumps([{"time": TIMES[at], "note": note, "x": at + 1} for at, note in enumerate(["a", "", None])]),
    ],
    ids=["PostgreSQL", "quoted strings", "FORCE_QUOTE", "irregular row", "semicolons", "JSON"],
)
def test_an_empty_string_is_stored_if_the_file_writes_a_gap_differently(read, text):
    assert {"note": ["a", ""], "x": [1, 2, 3]} == read(text).values


def test_quotes_inside_a_string_are_no_empty_cell(read):
    text = with_times("time,note,who", '"a,"",b",', '"",""', ",c,,")
    assert {"note": ['a,",b', ""], "who": ["", "c"]} == read(text).values


@pytest.mark.parametrize("ending", ["\n", ",\n"])
@pytest.mark.parametrize("quoting", [csv.QUOTE_ALL, csv.QUOTE_NONNUMERIC])
def test_a_file_that_quotes_all_strings_means_a_gap(read, quoting, ending):
    out = io.StringIO()
    rows = [["time", "note", "x", "on"], [TIMES[0], "a", 1.5, True], [TIMES[1], None, math.nan, None]]
    csv.writer(out, quoting=quoting).writerows(rows)
    text = out.getvalue().replace("\r\n", ending)
    assert {"note": ["a"], "x": [1.5], "on": [True]} == read(text + "# done, at, ten, sharp\n").values


def test_headings_without_quotes_say_nothing_about_the_rows(read):
    text = with_times("time,note", '"a"', '""', time='"{}"')
    assert {"note": ["a"]} == read(text + "time,note\n").values


def test_an_export_that_another_program_has_saved_with_quotes_keeps_its_gaps(read):
    out = io.StringIO()
    rows = csv.reader(exported("csv", note=["a", None], x=[1.5, 2.5]).splitlines())
    csv.writer(out, quoting=csv.QUOTE_ALL).writerows(rows)
    assert {"note": ["a"], "x": [1.5, 2.5]} == read(out.getvalue()).values


def test_an_empty_string_is_a_gap_among_numbers_and_in_the_time(read, tmp_path):
    text = 'date,time,x,y\n2024-03-14,10:00,1,""\n2024-03-14,10:01,"",""\n2024-03-14,10:02,3,""\n2024-03-15,"",4,""\n'
    store = read(text, bad_rows=tmp_path / "bad.csv")
    assert ({"x": [1, 3]}, [(5, "it has no time")]) == (store.values, store.bad)
    assert {"x": [1]} == read('{"time": 1710410400, "x": 1}\n{"time": 1710410401, "x": ""}').values


def test_an_existing_series_of_strings_takes_a_column_of_empty_strings(read):
    assert {"note": ["", ""]} == read(with_times("time,note", '""', '""'), store=Store({"note": "TEXT"})).values


def test_a_date_without_quotes_says_nothing_if_strings_have_needless_quotes(read):
    assert {"note": ["a"], "x": [1, 2]} == read(with_times("time,note,x", '"a",1', '"",2')).values
    one_row_per_value = with_times("time,note,x", '"a",""') + f'{TIMES[0]},"","2"\n'
    assert {"note": ["a"], "x": [2]} == read(one_row_per_value).values
    assert {"note": ["a,b", ""], "x": [1, 2]} == read(with_times("time,note,x", '"a,b",1', '"",2')).values
