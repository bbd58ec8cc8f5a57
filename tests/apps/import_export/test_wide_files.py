"""The cost of an import follows its values, also if the file has many columns."""

import json

import pytest

from iotdb_cluster.apps.import_export.importer import table_parts
from iotdb_cluster.apps.import_export.importer.sources import csv_table, json_rows
from iotdb_cluster.errors import MalformedInput, ValueRefused
from tests.counting import lines_in

BEGIN_MS = 1_700_000_000_000


def as_json(rows):
    return "\n".join(map(json.dumps, rows))


def as_csv(rows):
    headings = list(dict.fromkeys(key for row in rows for key in row))
    return "\n".join(map(",".join, [headings, *([str(row.get(key, "")) for key in headings] for row in rows)]))


def own_columns(devices):
    return [{"time": BEGIN_MS, "tag": f"d{number}", f"s{number}": 1.5} for number in range(devices)]


def test_devices_with_their_own_columns_do_not_cost_devices_times_columns(read):
    def lines_for(devices):
        text = as_json(own_columns(devices))
        return lines_in(lambda: read(text, device_columns=["tag"]))

    lines_for(2)
    assert lines_for(400) < 11 * lines_for(40)


@pytest.mark.parametrize("as_text", [as_json, as_csv])
def test_each_device_keeps_its_type_if_it_first_fills_a_column_in_a_later_batch(read, monkeypatch, as_text):
    monkeypatch.setattr(json_rows, "BATCH_VALUES", 24)
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 200)
    rows = own_columns(8)
    late = [("d6", True), ("d1", 2.5), ("d4", 2**60), ("d1", 3.5), ("d0", False)]
    for step, (tag, value) in enumerate(late, 1):
        rows += [row | {"time": BEGIN_MS + step} | ({"v": value} if row["tag"] == tag else {}) for row in rows[:8]]
    values = read(as_text(rows), device_columns=["tag"]).values
    expected = {"d0.v": [False], "d1.v": [2.5, 3.5], "d4.v": [2**60], "d6.v": [True]}
    assert repr(expected) == repr({name: values[name] for name in sorted(values) if name.endswith(".v")})


def test_a_stray_word_is_found_in_a_column_that_few_devices_fill(read):
    numbers = [{"time": BEGIN_MS + step, "tag": "d7", "s7": 2.5} for step in range(1, 3)]
    with pytest.raises(ValueRefused, match=r"column 's7' of \S+\.d7\.s7, line 12: 'error' among its values"):
        read(
            as_csv([*own_columns(8), *numbers, numbers[0] | {"time": BEGIN_MS + 9, "s7": "error"}]),
            device_columns=["tag"],
        )


def test_the_option_for_types_may_name_a_series_whose_cells_are_empty(read):
    text = as_csv(own_columns(3))
    assert 3 == read(text, prefix="root.p", device_columns=["tag"], types={"root.p.d0.s1": "TEXT"}).result.points
    with pytest.raises(ValueRefused, match="has no column 'root.p.d9.s1'"):
        read(text, prefix="root.p", device_columns=["tag"], types={"root.p.d9.s1": "TEXT"})


def test_columns_that_are_converted_and_sent_in_several_calls_keep_their_values(read, monkeypatch):
    monkeypatch.setattr(csv_table, "_COLUMNS_AT_ONCE", 3)
    monkeypatch.setattr(table_parts, "_DENSE_COLUMNS_MAX", 4)
    row = {f"s{number}": number + 0.5 for number in range(10)}
    assert {name: [value] for name, value in row.items()} == read(as_csv([{"time": BEGIN_MS} | row])).values


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("time,@\n1700000000000,1.5\n", 1),
        ("time,s\n" + "1700000000000,a\n" * 1_000 + "1700000000001,@\n", 1_002),
        ("m s=1.5 1700000000000000000\n" * 1_000 + 'm s="@" 1700000001000000000\n', 1_001),
    ],
    ids=["header", "row", "line protocol"],
)
def test_a_line_beyond_the_limit_is_refused_and_not_divided(read, tmp_path, text, line):
    with pytest.raises(MalformedInput, match=f"line {line}: has more than 16 MB"):
        read(text.replace("@", "x" * (21 << 20)), bad_rows=tmp_path / "bad.csv")
