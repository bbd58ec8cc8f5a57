"""Types, gaps, decimal marks and units."""

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.rig import Store, imported, steps


def table(separator=";", **columns):
    """A file with these columns of cells, and a time for each row."""
    rows = [
        ["time", *columns],
        *([str(1_700_000_000 + n), *row] for n, row in enumerate(zip(*columns.values(), strict=True))),
    ]
    return "".join(separator.join(f'"{cell}"' if separator in cell else cell for cell in row) + "\n" for row in rows)


@pytest.mark.parametrize(
    ("cells", "kind", "values"),
    [
        (["1", "+2", " 3 ", "-4"], "DOUBLE", [1, 2, 3, -4]),
        (["1", str(2**53 + 1)], "INT64", [1, 2**53 + 1]),
        ([str(2**53), "1.5"], "DOUBLE", [2**53, 1.5]),
        (["true", "FALSE", "1"], "BOOLEAN", [True, False, True]),
        (["20,5", "-1,25e3", ",5", "020,5"], "DOUBLE", [20.5, -1250, 0.5, 20.5]),
        (["1e5", "inf", "5."], "DOUBLE", [1e5, float("inf"), 5]),
        (["1.234,5", "1.234", "1.234.567"], "DOUBLE", [1234.5, 1234, 1234567]),
        (["1,234.5", "1,234", "12,34,567"], "DOUBLE", [1234.5, 1234, 1234567]),
        (["1 200", "1\u00a0200,5", "1'200"], "DOUBLE", [1200, 1200.5, 1200]),
        (["−3.25", "(3.25)", "3.25-", "2.5e-3"], "DOUBLE", [-3.25, -3.25, -3.25, 0.0025]),
        (["20,5 °C", "-3°C", "n/a"], "DOUBLE", [20.5, -3]),
        (["$1,200.50", "-$3.00", "$-4.00"], "DOUBLE", [1200.5, -3, -4]),
        (["1.5e-3 m3/h", "2 m3/h"], "DOUBLE", [0.0015, 2]),
        (["1", "#DIV/0!", "#NAME?", "#NV", "####", "Err:502"], "DOUBLE", [1]),
        *(
            (cells, "TEXT", cells)
            for cells in (
                ["one", "-", "none"],
                ["007", "12"],
                ["1" * 20, "2"],
                ["12A", "3rd"],
                ["0x1F", "0x20", "2"],
                ["007", "A12"],
                ["5 kg", "6"],
                ["1,5", "2.5"],
                ["192.168.100.101", "192.168.100.102"],
                ["true", "2"],
            )
        ),
    ],
)
def test_the_cells_of_a_column_decide_its_type(read, cells, kind, values):
    store = read(table(x=cells))
    assert ({"x": kind}, {"x": values}) == (store.types, store.values)


def test_a_type_follows_from_the_whole_file(read, monkeypatch):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 200)
    store = read(
        table(
            late=[*["1"] * 60, "1.5"], odd=[*["1.5"] * 35, *"abcdefghijklmnopqrstuvwxyz"], unit=[*["1.5 V"] * 60, "2.5"]
        )
    )
    assert {"late": "DOUBLE", "odd": "TEXT", "unit": "TEXT"} == store.types
    assert "'odd' is TEXT because of strings such as 'a' in line 37" in store.notes
    assert "'unit' is TEXT because of its different units: V and none" in store.notes


@pytest.mark.parametrize("mark", ["", "n/a", "NA", "#N/A", "null", "NULL", "None", "-", "--", "NaN", "nan", " ", "?"])
def test_a_mark_for_no_value_is_a_gap_among_numbers(read, mark):
    assert {"x": [1, 3], "y": [1.5]} == read(table(",", x=["1", mark, "3"], y=["1.5", mark, ""])).values


@pytest.mark.parametrize(
    "cells",
    [
        ["1.5"] * 60 + ["MM"],
        ["MM"] * 60 + ["1.5"],
        ["true", "MM", "false"],
        ["5 V", " MM"],
        ["1", "2", "MM", "3", "<0.5"],
        ["1.5"] * 57 + ["MM", "b", "c", "d"],
    ],
)
def test_a_word_that_would_make_text_of_values_is_refused(read, monkeypatch, cells):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 200)
    store = Store()
    with pytest.raises(ValueRefused, match="column 'x'.*: 'MM' among its values .* pass --null 'MM'"):
        read(table(x=cells), store=store)
    assert {} == store.points
    assert cells == read(table(x=cells), types={"x": "TEXT"}).values["x"]
    assert cells == read(table(x=cells), store=Store({"x": "TEXT"})).values["x"]


def test_a_mark_for_no_value_is_not_stored_in_a_series_that_has_become_text(read):
    with pytest.raises(ValueRefused, match="is TEXT in the cluster, where --null has no effect.*Change a type"):
        read(table(x=["1", "MM"]), no_value=["MM"], store=Store({"x": "TEXT"}))


def test_a_column_with_only_such_marks_makes_no_series(read):
    text = table(x=["1", "2"], y=["NaN", "none"])
    store = read(text)
    assert (["x"], []) == (list(store.types), store.layouts[0].column_types["y"])
    assert "--types 'y=TEXT' stores them" in store.notes
    assert ["NaN", "none"] == read(text, store=Store({"y": "TEXT"})).values["y"]


def test_more_marks_can_be_named(read):
    text = table(x=["1", "-9999", "Fehler"], y=["1.5", "-9999.0", "-9999"])
    assert {"x": [1], "y": [1.5]} == read(text, no_value=["-9999", "fehler"]).values


@pytest.mark.parametrize(
    ("separator", "unclear", "other", "values"),
    [
        (",", ["1.002", "998"], "1", [1.002, 998]),
        (",", ["1,002", "998"], "20.5", [1002, 998]),
        (",", ["1,125", "22"], "21,5", [1.125, 22]),
        (";", ["1,002", "1,250"], "1", [1.002, 1.25]),
        (";", ["1.002", "1.250"], "20.5", [1.002, 1.25]),
        ("\t", ["1.002", "1.250"], "1", [1.002, 1.25]),
    ],
)
def test_the_file_shows_the_decimal_mark_of_a_column(read, separator, unclear, other, values):
    assert values == read(table(separator, x=unclear, y=[other] * 2)).values["x"]


@pytest.mark.parametrize(
    ("separator", "unclear", "other"),
    [
        (";", ["1.002", "1.250"], "1"),
        (";", ["1,002", "998"], "1"),
        (";", ["1,002", "1,250"], "2.1"),
        (",", ["1,002", "1,250"], "1"),
        (",", ["1.002", "1.250"], "1,2"),
        ("\t", ["1,002", "1,250"], "1"),
    ],
)
def test_a_decimal_mark_in_doubt_is_refused_until_it_is_given(read, separator, unclear, other):
    text, mark = table(separator, x=unclear, y=[other] * 2), unclear[0][1]
    with pytest.raises(ValueRefused, match=f"column 'x': the '{mark}' in '{unclear[0]}' may be .* pass --decimal"):
        read(text)
    assert 1.002 == read(text, decimal=mark).values["x"][0]
    assert 1002 == read(text, decimal="," if mark == "." else ".").values["x"][0]


def test_columns_may_have_different_decimal_marks(read):
    assert {"x": [20.5], "y": [20.5]} == read(table(x=["20.5"], y=["20,5"])).values


def test_a_series_that_exists_keeps_its_type(read):
    store = read(table(x=["007"], y=["5 s"], z=["1"]), store=Store({"x": "DOUBLE", "y": "TEXT", "z": "BOOLEAN"}))
    assert {"x": [7], "y": ["5 s"], "z": [True]} == store.values


def test_a_unit_may_stand_in_brackets(read):
    store = read(table(a=["213.5(#/cm3)", "-2(#/cm3)"], b=["1.5 [°C]", "2 [°C]"], digits=["1.234(5)", "1.5(5)"]))
    assert {"a": [213.5, -2], "b": [1.5, 2], "digits": ["1.234(5)", "1.5(5)"]} == store.values


def test_different_units_are_never_dropped(read, tmp_path):
    text = table(x=["950 W", "1.5 kW", "7"])
    with pytest.raises(ValueRefused, match="line 2, column 'x': '950 W' is not of type DOUBLE"):
        read(text, store=Store({"x": "DOUBLE"}))
    assert {"x": [7]} == read(text, types={"x": "DOUBLE"}, bad_rows=tmp_path / "bad.csv").values


@pytest.mark.parametrize("cell", ["1e300", "-3,5e38", "1e999"])
@pytest.mark.parametrize("is_new", [True, False])
def test_a_number_beyond_the_range_of_float_is_refused_before_any_write(read, monkeypatch, cell, is_new):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 200)
    store = Store({} if is_new else {"x": "FLOAT"})
    with pytest.raises(ValueRefused, match=f"line 52, column 'x': '{cell}' is not of type FLOAT.*DOUBLE"):
        read(table(x=["1"] * 50 + [cell]), store=store, types={"x": "FLOAT"} if is_new else {})
    assert {} == store.points


def test_a_chosen_float_takes_infinities_and_rounds_without_a_note(read, tmp_path):
    text = table(x=["-inf", "1e300", "3.4028235e38", "1234567.01"])
    store = read(text, types={"x": "FLOAT"}, bad_rows=tmp_path / "bad.csv")
    assert {"x": [-np.inf, np.finfo(np.float32).max, 1234567]} == store.values
    assert [3] == [line for line, _ in store.bad]
    assert "more digits" not in store.notes


def test_a_double_of_parquet_beyond_the_range_of_float_is_set_aside(tmp_path):
    columns = {"time": pa.array([1_700_000_000, 1_700_000_001], pa.timestamp("s", "UTC")), "x": [1e300, np.inf]}
    pq.write_table(pa.table(columns), tmp_path / "some.parquet")
    store = imported(tmp_path / "some.parquet", types={"x": "FLOAT"}, bad_rows=tmp_path / "bad.csv")
    assert ({"x": [np.inf]}, 1) == (store.values, len(store.bad))


def test_rows_that_are_set_aside_do_not_decide_types(read, tmp_path):
    text = table(x=["1", "broken", "3"], y=["1.5", "line", "2.5"]) + "never;4;more\n"
    store = read(text, types={"x": "INT32"}, bad_rows=tmp_path / "bad.csv")
    assert ({"x": [1, 3], "y": [1.5, 2.5]}, [3, 5]) == (store.values, [line for line, _ in store.bad])


def test_the_guard_of_an_export_is_removed_unless_it_is_switched_off(read):
    text = table(x=["'=1+1", "''-5", "'quoted'"])
    assert ["=1+1", "'-5", "'quoted'"] == read(text).values["x"]
    assert ["'=1+1", "''-5", "'quoted'"] == read(text, guard=False).values["x"]


@pytest.mark.parametrize(
    ("cells", "expected"),
    [
        (["+ 21.5", "-  3.25", "+ 0", "7"], [21.5, -3.25, 0, 7]),
        (["+ 21,5", "− 3,25"], [21.5, -3.25]),
        (["+ 1.5E+01 V", "- 2.5E-01 V"], [15, -0.25]),
        (["+ 21.5", "- 999", "-", "+ 999.0"], [21.5]),
    ],
)
def test_blanks_may_follow_the_sign(read, cells, expected):
    rows = "".join(f"2024-03-14 10:0{minute};{cell};{cell}\n" for minute, cell in enumerate(cells))
    assert {"a": expected, "b": expected} == read(f"time;a;b\n{rows}", no_value=["-999", "999"]).values


def test_decimal_commas_between_blanks_separate_no_cells(read):
    text = "time temp size\n1710410400   20,5   0,25\n1710410460   21,5   0,5\n"
    assert {"temp": [20.5, 21.5], "size": [0.25, 0.5]} == read(text).values
    assert {"temp": [5, 6]} == read("date,temp\n14 Mar 2024,5\n15 Mar 2024,6\n").values


def test_a_message_with_a_dash_is_no_number(read):
    assert {"temp": [5, 6]} == read("date,temp\n2024-03-14,5\n- 3 retries\n2024-03-15,6\n").values


@pytest.mark.parametrize(
    "text",
    [
        "time,v,s\n2024-03-14 10:00,'1.5','it''s, on'\n2024-03-14 10:10,'2.5',NULL\n",
        "'time','v','s'\n'2024-03-14 10:00','1.5','it''s, on'\n'2024-03-14 10:10','2.5',''\n",
        "time; v; s\n'2024-03-14 10:00'; 1.5; 'it''s, on'\ntime; v; s\n'2024-03-14 10:10'; 2.5;\n",
    ],
)
def test_a_column_may_stand_in_single_quotes(read, text):
    store = read(text)
    assert (steps("2024-03-14 10:00", 2), {"v": [1.5, 2.5], "s": ["it's, on"]}) == (store.times, store.values)


@pytest.mark.parametrize(("cells", "values"), [(["'a'", "b"], ["'a'", "b"]), (["\"'a'\""], ["'a'"])])
def test_single_quotes_stay_unless_they_enclose_a_whole_column(read, cells, values):
    assert values == read("time,s\n" + "".join(f"2024-03-1{n},{cell}\n" for n, cell in enumerate(cells))).values["s"]


@pytest.mark.parametrize("mark", ["***", "--.-", "??", "+++", "-/-", "__", "--:--"])
def test_repeated_signs_stand_for_no_value(read, mark):
    assert {"b": [1]} == read(f"time,a,b\n2024-03-14,{mark},1\n2024-03-15,{mark},{mark}\n").values
    assert {"b": [1]} == read(f'{{"time": "2024-03-14", "a": "{mark}", "b": 1}}').values


@pytest.mark.parametrize("signs", ["<=", "->", "[]", "*"])
def test_other_signs_are_strings(read, signs):
    assert {"a": [signs]} == read(f"time,a\n2024-03-14,{signs}\n").values


def test_the_only_value_of_a_series_is_refused_if_it_does_not_fit(read, tmp_path):
    text = "time,a,b\n2024-03-14,1,high\n2024-03-15,2,\n"
    store = read(text, store=Store({"b": "DOUBLE"}), bad_rows=tmp_path / "bad.csv")
    assert ({"a": [2]}, [2]) == (store.values, [line for line, _ in store.bad])
