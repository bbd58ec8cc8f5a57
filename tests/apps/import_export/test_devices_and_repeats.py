"""Files whose rows name their devices, and rows that would overwrite each other."""

import pytest

from iotdb_cluster.apps.import_export.importer.comparing import points
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.rig import Store, imported

T = 1_700_000_000


def lines(heading, *rows):
    return "\n".join([heading, *(",".join(map(str, row)) for row in rows), ""])


def test_a_column_of_names_that_keeps_rows_apart_is_the_device(read):
    rows = [(T + n, "Good", name, n) for n in range(3) for name in ("press", "saw")]
    store = read(lines("Zeit,Güte,Maschine,Strom", *rows))
    assert ([0, 1, 2], [0, 1, 2]) == (store.values["press.Strom"], store.values["saw.Strom"])


def test_allowing_repeats_does_not_merge_devices(read):
    rows = [(T + n, name, n) for n in range(3) for name in ("press", "saw")]
    assert {"press.x", "saw.x"} == read(lines("time,m,x", *rows), keep_last=True).values.keys()


def test_two_columns_may_be_needed(read):
    rows = [(T + n, room, what, n) for n in range(2) for room in ("hall", "lab") for what in ("temp", "rh")]
    text = lines("time,room,what,x", *rows)
    assert {"hall.temp.x", "hall.rh.x", "lab.temp.x", "lab.rh.x"} == read(text).values.keys()
    store = read(text, device_columns=["room"], series_column="what", types={"rh": "INT32"})
    assert {"hall.temp": "DOUBLE", "hall.rh": "INT32", "lab.temp": "DOUBLE", "lab.rh": "INT32"} == store.types


def test_a_second_tag_may_come_long_after_the_first_rows(read):
    rows = [(name, T + 2 * n + odd, n) for odd, name in enumerate(("TI1", "TI2")) for n in range(2_100)]
    for heading in ("Tag,Time,Value", "Punkt,Zeit,Ergebnis"):
        assert [2_100, 2_100] == [len(values) for values in read(lines(heading, *rows)).values.values()]


def test_a_column_of_states_stays_a_series(read):
    rows = [(T + n, ("on", "off")[n % 2], n) for n in range(6)]
    assert {"status", "value"} == read(lines("time,status,value", *rows)).values.keys()


def test_a_file_of_one_tag_stays_one_device(read):
    store = read(lines("tag,time,value", ("TI1", T, 1), ("TI1", T + 1, 2)))
    assert {"tag", "value"} == store.values.keys()
    assert "pass --device-column 'tag'" in store.notes


def test_numbers_that_keep_rows_apart_are_only_suggested(read):
    text = lines("time,STN,temp", *((T + n, station, n) for n in range(3) for station in (260, 280)))
    with pytest.raises(ValueRefused, match="3 of 6 rows would be overwritten, .* pass --device-column 'STN'"):
        read(text)
    assert {"260.temp", "280.temp"} == read(text, device_columns=["STN"]).values.keys()


def test_each_series_has_its_own_type(read):
    rows = [(T, "a", "1"), (T, "b", "2"), (T, "c", "3"), (T, "d", "unavailable"), (T, "e", "5 V"), (T, "f", "6 A")]
    store = read(lines("time,m,x", *rows), device_columns=["m"], store=Store({"a.x": "INT64", "b.x": "TEXT"}))
    assert {"a.x": [1], "b.x": ["2"], "c.x": [3], "e.x": [5], "f.x": [6]} == store.values


def test_rows_that_repeat_or_complete_each_other_lose_nothing(read):
    store = read(lines("time,x,y", (T, 1, ""), (T, "", 2), (T + 1, 3, 4), (T + 1, 3.0, 4)))
    assert ({"x": [1, 3], "y": [2, 4]}, "repeated with the same value: 2 points") == (store.values, store.notes)


def test_even_one_correction_needs_the_option(read):
    text = lines("time,x", *((T + n, n) for n in range(9)), (T + 3, 33))
    with pytest.raises(ValueRefused, match="1 of 10 rows would be overwritten"):
        read(text)
    store = read(text, keep_last=True)
    assert 33 == store.values["x"][3]
    assert "a later row overwrites 1 row, such as root.p.x at 2023-11-14T22:13:23.000Z" in store.notes


def test_many_lost_values_are_refused_wherever_they_are(read, monkeypatch):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 1_000)
    monkeypatch.setattr(points, "BUCKET_POINTS", 50)
    text = lines("time,x", *((T + n * 37 % 101, n / 2) for n in range(250)))
    with pytest.raises(ValueRefused, match="149 of 250 rows would be overwritten, .* --keep-last"):
        read(text)
    assert 202 / 2 == read(text, keep_last=True).values["x"][0]


def test_files_of_one_import_are_checked_against_each_other(tmp_path):
    first, second = tmp_path / "first.csv", tmp_path / "second.csv"
    first.write_text(lines("time,x,y", (T, 1, 1), (T + 1, 2, 2)))
    second.write_text(lines("time,x,y", (T + 1, 2, ""), (T + 2, 2.5, "off")))
    with pytest.raises(ValueRefused, match="second.csv, column 'y': 'off' among its values"):
        imported(first, second)
    assert {"x": [1, 2, 2.5], "y": [1, 2]} == imported(first, second, no_value=["off"]).values
    second.write_text(lines("time,x", (T, 5), (T + 1, 6)))
    store = Store()
    with pytest.raises(ValueRefused, match="first.csv and others: 2 of 4 rows would be overwritten"):
        imported(first, second, store=store)
    assert {} == store.points


@pytest.mark.parametrize(
    "names",
    [[1, 2, 3, 4], [1, 2, 3, 4, 5, 6, 1, 2, 3, 4, 5, 6], ["start", "charge", "rest", "end"]],
    ids=["a counter", "a counter that begins again", "messages"],
)
def test_a_column_that_numbers_the_rows_is_never_advised_as_the_device(read, names):
    rows = [(name, T + max(n, 1), n) for n, name in enumerate(names)]
    with pytest.raises(ValueRefused, match="1 of .* would be overwritten") as refusal:
        read(lines("DataPoint,time,volt", *rows))
    assert "'DataPoint'" not in refusal.value.message


def test_a_counter_is_not_advised_if_all_rows_share_their_time(read):
    with pytest.raises(ValueRefused, match="If a column names the device"):
        read(lines("id,time,volt", *((n, T, n / 2) for n in range(4))))


def test_a_device_for_each_row_gets_a_note(read):
    text = lines("id,time,value", *((f"r{n}", T + n, n) for n in range(12)))
    assert "nearly every row gets a device of its own" in read(text).notes
