"""An import follows what each part of a file declares, and never passes over a row that it does not understand."""

import random

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.import_export.importer import joined_files
from iotdb_cluster.apps.import_export.importer.layout import parse_types
from iotdb_cluster.apps.import_export.importer.series.rounding import are_rounded_by_float
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.rig import Store, imported, ms
from tests.apps.import_export.test_other_systems import NS, T, lines

BERLIN = "Europe/Berlin"
WINTER, SUMMER = "time,temp\n2024-03-30 10:00,20.5\n", "time,temp\n2024-04-01 10:00,21.5\n"


# -- later parts


@pytest.mark.parametrize("size", [10, 1_000])
@pytest.mark.parametrize("label", ["# Timezone: ", "Timezone: ", "Timezone,"])
@pytest.mark.parametrize("later", [SUMMER, SUMMER.partition("\n")[2]], ids=["with a header", "without"])
def test_a_later_part_keeps_its_own_zone(read, monkeypatch, size, label, later):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", size)
    text = f"{label}UTC+01:00\n{WINTER}\n{label}UTC+02:00\n\n{later}time,temp\n2024-04-02 10:00,22.5\n{label}UTC\n"
    store = read(text)
    assert ms("2024-03-30 09:00", "2024-04-01 08:00", "2024-04-02 08:00") == store.times
    assert text.count("\n") == sum(store.result.lines.values())
    assert ms("2024-03-30 10:00", "2024-04-01 10:00") == read(text, time_zone="UTC").times[:2]


@pytest.mark.parametrize("size", [10, 1_000])
@pytest.mark.parametrize(
    ("heading", "row"),
    [("time,a,b", "{time},1,2"), ("time,a", "{time},1"), ("n,time,a", "7,{time},1"), ("who,time,a", "x,{time},1")],
)
@pytest.mark.parametrize(
    "settings",
    [
        "Start,{time}",
        "Start,{time},",
        "Start time: {time},channel {day}",
        "{time}",
        "Tester,T{day}\nOperator,{name}\n\nDate,2024-03-{day}\nCell,{name},{day}",
    ],
)
def test_the_settings_of_a_later_part_may_have_other_values(read, monkeypatch, size, heading, row, settings):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", size)
    part = f"{settings}\n{heading}\n{row}\n" + row.replace("{time}", "{time}:30") + "\n"
    parts = [part.format(time=f"2024-03-{day} 10:00", day=day, name=name) for day, name in ((14, "Al"), (15, "Bo"))]
    store = read("".join(parts))
    assert read(parts[0]).times + read(parts[1]).times == store.times
    assert (4, "".join(parts).count("\n")) == (len(store.times), sum(store.result.lines.values()))


def test_only_a_later_part_may_have_settings(read):
    assert 2 == len(read("time,a,b\n2024-03-14,1,2\nStart,2024-03-15 10:00\ntime,a,b\n2024-03-15,1,2\n").times)


@pytest.mark.parametrize("size", [10, 1_000])
@pytest.mark.parametrize(
    ("lines_between", "bad_line"),
    [
        ("Start,2024-03-15 10:00\n", 4),
        ("2024-03-14 10:05,1\nStart,2024-03-15 10:00\ntime,a,b\n", 4),
        ("Start,2024-03-15 10:00\n2024-03-14 10:05,1\ntime,a,b\n", 5),
        ("NaT,1,2\ntime,a,b\n", 4),
    ],
)
def test_a_bad_row_is_not_taken_for_a_setting(read, monkeypatch, tmp_path, size, lines_between, bad_line):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", size)
    text = f"Start,2024-03-14 10:00\ntime,a,b\n2024-03-14 10:00,1,2\n{lines_between}2024-03-15 10:00,1,2\n"
    for last_part in ("", "time,a,b\n"):
        assert [bad_line] == [line for line, _ in read(text + last_part, bad_rows=tmp_path / "bad.csv").bad]


def test_another_header_is_not_taken_for_a_setting(read, tmp_path):
    text = "time,a\n2024-03-14,1\n2024-03-15,1\ntime,a,b\n2024-03-16,1,2\ntime,a\n2024-03-17,1\n"
    with pytest.raises(ValueRefused, match="line 4: 'time,a,b' is another header"):
        read(text, bad_rows=tmp_path / "bad.csv")


def test_a_setting_at_the_end_of_a_file_is_a_bad_row(read):
    with pytest.raises(ValueRefused, match="line 4: it begins like a setting"):
        read("Start,2024-03-14 10:00\nn,time,a\n1,2024-03-14 10:00,1\nStart,2024-03-15 10:00,\n")


def test_a_setting_whose_name_is_not_utf_8_is_skipped(read):
    text = b"St\xf2rt,2024-03-14 10:00\nn,time,a\n1,2024-03-14 10:00,1\n2,2024-03-14 10:01,2\n"
    assert [1, 2] == read(text, encoding="utf-8", header_line=2).values["a"]


def test_a_zone_that_a_later_part_only_mentions_must_agree(read):
    with pytest.raises(ValueRefused, match="says 'Times in UTC', but its times would be read in Europe/Berlin"):
        read(f"{WINTER}Times in UTC\n{SUMMER}", zone=BERLIN)
    assert 2 == len(read(f"{WINTER}# NTP gives UTC\n2024-03-30 11:00,1\n", zone=BERLIN).times)


def test_parts_that_state_the_same_zone_stay_one_table(read):
    store = read(f"Start: 2024-03-30 10:00 UTC\n{WINTER}Start: 2024-04-01 10:00 UTC\n{SUMMER}")
    assert (1, 2, "") == (len(store.layouts), len(store.times), store.notes)


def test_a_later_part_keeps_its_own_order_of_day_and_month(read):
    text = "Dates: dd/mm/yyyy\ntime,x\n03/04/2024,1\nDates: mm/dd/yyyy\ntime,x\n05/06/2024,2\n"
    assert ms("2024-04-03", "2024-05-06") == read(text).times
    text = "# tz: UTC\ntime,x\n03/04/2024 10:00,1\n# tz: +01:00\ntime,x\n25/04/2024 10:00,2\n"
    assert ms("2024-04-03 10:00", "2024-04-25 09:00") == read(text).times


def test_parts_that_cannot_be_read_separately_are_refused(read, monkeypatch):
    with pytest.raises(ValueRefused, match="line 4: states another time zone .* --skip-lines '4-'"):
        read("# tz: UTC\ntime,x\n10:00,1\n# tz: +01:00\ntime,x\n12:00,2\n", start_time="2024-03-14")
    monkeypatch.setattr(joined_files, "CHANGES_MAX", 0)
    assert 2 == len(read(f"{WINTER}# tz: +01:00\n{SUMMER}", time_zone="UTC").times)
    with pytest.raises(ValueRefused, match="line 3: states another time zone"):
        read(f"{WINTER}# tz: +01:00\n{SUMMER}")


def test_a_later_start_is_a_doubt(read):
    text = "Start: 2024-03-14 10:00\ntime (s),x\n0.5,1\n1.5,1\nStart: 2024-03-20 08:00\ntime (s),x\n2.5,2\n"
    with pytest.raises(ValueRefused, match="line 5 states the time '2024-03-20 08:00'.* --skip-lines '5-'"):
        read(text, start_time="2024-03-14 10:00")
    assert {"x": [1, 1]} == read(text, start_time="2024-03-14 10:00", skip_lines="5-").values
    assert {"x": [2]} == read(text, start_time="2024-03-20 08:00", skip_lines="4").values


@pytest.mark.parametrize("size", [30, 1_000])
@pytest.mark.parametrize("header", [["time,value"], []])
def test_parts_that_overlap_are_a_doubt(read, monkeypatch, size, header):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", size)

    def notes(offset, **options):
        first, second = ([(T + start + 2 * n, n) for n in range(5)] for start in (0, offset))
        return read(lines("Sensor A", "time,value", *first, "Sensor B", *header, *second), **options).notes

    with pytest.raises(ValueRefused, match="the parts of some.csv that begin in lines 3 and 8 both write root.p.value"):
        notes(1)
    assert "" == notes(9) == notes(1, device_columns=[])


@pytest.mark.parametrize("seed", range(15))
def test_joined_files_with_any_preambles_give_the_points_of_their_parts(read, monkeypatch, seed):
    chance = random.Random(seed)
    monkeypatch.setattr(csv_table, "PIECE_BYTES", chance.choice([40, 1_000]))
    label = chance.choice(["# Timezone: ", "Time zone: ", "Zeitzone,"])
    texts = [
        chance.choice(["", "Logger B\n", "# restarted\n\n"])
        + f"{label}{chance.choice(['UTC', 'UTC+02:00', BERLIN, 'Asia/Tokyo'])}\n"
        + lines("time,temp", *((f"2024-03-{day} 10:{n:02}", n) for n in range(chance.choice([1, 5]))))
        for day in (10, 12, 14, 16)
    ]
    expected = {at: value for text in texts for at, value in read(text).points["temp"].items()}
    assert {"temp": expected} == read("".join(texts)).points


# -- rows that are not understood


@pytest.mark.parametrize(
    "text",
    [
        "Logger 7, hall B\n[2024-03-14T10:00:00] temp=20.5\n[2024-03-14T10:01:00] temp=21.5\n",
        "time,temp\nten o'clock: warm\n",
        "[2024-03-14T10:00:00] temp=20.5\n[2024-03-14T10:01:00] temp=21.5\ntime,temp\n",
    ],
)
def test_a_file_without_an_understood_row_is_refused(read, text):
    with pytest.raises(ValueRefused):
        read(text)


def test_an_empty_table_loads(read):
    assert {} == read("Logger 7\ntime,temp\n# no data\n").points


@pytest.mark.parametrize(
    ("heading", "row", "line"),
    [
        ("tag\ttime\tvalue", "oven\t2024-03-14T10:0{}:00\t1.5", "oven 2024-03-14T10:20:00 0.5"),
        ("tag,time,value", "oven,2024-03-14 10:0{},1.5", "door 2024-03-14 10:20 open"),
        ("tag,value,time", "oven,1.5,2024-03-14 10:0{}", "door open 2024-03-14 10:20"),
        ("time,temp", "2024-03-14 10:0{},1.5", f"air temp=20.5 {NS}"),
        ("time,temp", "2024-03-1{},1.5", "[2024-03-20] 20.5"),
    ],
)
def test_an_unmarked_line_with_a_timestamp_is_a_bad_row(read, tmp_path, heading, row, line):
    text = lines(heading, *map(row.format, range(4)), "Battery changed", line, f"# {line}")
    assert [7] == list(dict(read(text, bad_rows=tmp_path / "bad.csv").bad))


def test_a_dated_message_stays_a_comment(read):
    assert 2 == len(read(f"{WINTER}Restarted at 2024-04-01 09:59:30 UTC\n{SUMMER}").times)


def test_lines_that_begin_with_nan_are_line_protocol(read):
    text = f"m a=NaN,b=1 {NS}\nm a=NaN,b=3 {NS + 10**9}\nm a=2 {NS + 2 * 10**9}\n"
    assert {"m.a": [2], "m.b": [1, 3]} == read(text).values


# -- annotations of Flux


def pivoted(*rows, result="_result", tags="_measurement,hall", fields="hum,temp"):
    tag_count, field_count = tags.count(",") + 1, fields.count(",") + 1
    return lines(
        f"#group,false,false,false{',true' * tag_count}{',false' * field_count}",
        f"#datatype,string,long,dateTime:RFC3339{',string' * tag_count}{',double' * field_count}",
        f"#default,{result},,{',' * (tag_count + field_count)}",
        f",result,table,_time,{tags},{fields}",
        *(f",,0,2024-03-14T{row}" for row in rows),
        "",
    )


@pytest.mark.parametrize(("title", "form"), [("", ""), ("", "influx"), ("# exported\n", "")])
def test_the_strings_of_the_group_key_are_tags(read, title, form):
    store = read(title + pivoted("10:00:00Z,air,north,40,20", "11:00:00Z,air,south,70,5"), form=form)
    assert {"air.north.hum": [40], "air.north.temp": [20], "air.south.hum": [70], "air.south.temp": [5]} == store.values
    assert [("hall",)] == list(store.owners.values())


def test_a_table_without_a_measurement_is_divided_by_its_group_key(read):
    store = read(pivoted("10:00:00Z,temp,north,20", "11:00:00Z,temp,south,5", tags="_field,hall", fields="_value"))
    assert ({"north.temp": [20], "south.temp": [5]}, {}) == (store.values, store.owners)


def test_empty_windows_are_no_tables_of_their_own(read):
    empty = [pivoted().replace("#default,_result,,,,", f"#default,_result,{n},,air,north") for n in range(3)]
    store = read("".join([pivoted("10:00:00Z,air,north,40,20"), *empty]))
    assert (1, {"air.north.hum": [40], "air.north.temp": [20]}) == (len(store.layouts), store.values)


def test_an_empty_cell_has_its_default(read):
    text = pivoted("10:00:00Z,air,,,20").replace("#default,_result,,,,,,", "#default,_result,,,,north,50,")
    assert {"air.north.hum": [50], "air.north.temp": [20]} == read(text).values


@pytest.mark.parametrize("hour", [10, 11])
def test_different_results_never_share_a_series(read, hour):
    shape = {"tags": "_measurement,_field,site", "fields": "_value"}
    text = pivoted("10:00:00Z,air,temp,ulm,1", result="min", **shape)
    text += pivoted(f"{hour}:00:00Z,air,temp,ulm,9", result="max", **shape)
    assert {"air.min.ulm.temp": [1], "air.max.ulm.temp": [9]} == read(text).values == read(text, form="influx").values
    assert {"min._value", "max._value"} <= read(text, device_columns=["result"]).values.keys()
    with pytest.raises(ValueRefused, match="different results of its query would share root.p.ulm"):
        read(text, device_columns=["site"])
    assert ["air.ulm.temp"] == list(read(text, skip_columns=["result"], keep_last=True).values)


def test_results_with_different_series_keep_the_paths_of_their_collector(read):
    text = pivoted("10:00:00Z,air,north,40,", result="a") + pivoted("10:00:00Z,air,north,,20", result="b")
    assert {"air.north.hum": [40], "air.north.temp": [20]} == read(text).values


def test_a_measurement_with_dots_gets_a_note_on_the_path_of_its_collector(read):
    text = pivoted("10:00:00Z,mqtt.0.boiler,40,20", tags="_measurement")
    assert "a collector writes it to root.p.`mqtt.0.boiler`. For the paths of a collector, pass" in read(text).notes
    assert "" == read(text, form="influx").notes


def test_the_advice_for_a_large_unsigned_number_helps(read):
    text = pivoted(f"10:00:00Z,air,n,{2**64 - 1}", tags="_measurement,_field", fields="_value")
    text = text.replace("double", "unsignedLong")
    with pytest.raises(ValueRefused, match="--types 'n=TEXT' stores all digits .* --types 'n=DOUBLE' rounds"):
        read(text)
    assert [[str(2**64 - 1)], [2.0**64]] == [read(text, types={"n": to}).values["air.n"] for to in ("TEXT", "DOUBLE")]


# -- ids


@pytest.mark.parametrize(
    ("heading", "ids", "values"),
    [
        *((heading, "12", "temp") for heading in ("Sensor No.", "Sensor #", "Sensor-Nr.", "sensorNum", "Pump ID:")),
        ("turbine", "12", "value"),
        ("turbine", ["0.5", "1.5"], "Value"),
        ("room", ["1.01", "1.02"], "temp"),
        ("location", ["1 North", "1 North", "1 North", "2 South"], "temp"),
        ("wing", "aaab", "value"),
    ],
)
def test_no_spelling_of_a_heading_or_an_id_switches_off_the_guard(read, heading, ids, values):
    with pytest.raises(ValueRefused, match=f"'{heading}' take turns"):
        read(lines(f"time,{heading},{values}", *((T + n, ids[n % len(ids)], n) for n in range(16))))


@pytest.mark.parametrize(
    ("headings", "cells", "has_note"),
    [
        ("wind_dir,speed", ["N", "N", "NE", "N", "NE", "NE"], True),
        ("tariff,kwh", ["day", "day", "day", "night", "night", "night"], True),
        ("battery,value", [3.1, 3.1, 3.2, 3.1, 3.2, 3.2], True),
        ("rssi,value", [-70, -71] * 3 + list(range(-69, -40)), False),
        ("room,outside", [20.1, 20.2] * 3 + [21 + n / 4 for n in range(29)], False),
    ],
)
def test_measured_values_that_repeat_are_no_ids(read, headings, cells, has_note):
    store = read(lines(f"time,{headings}", *((T + n, cells[n % len(cells)], n) for n in range(140))))
    assert (set(headings.split(",")), has_note) == (store.values.keys(), "take turns" in store.notes)


# -- values


def test_a_float_keeps_a_number_that_comes_back_with_the_digits_of_the_file():
    kept = [20.1, 20.1000004, float(np.float32(20.1)), 1013.250061, 16_777_216, 3.4e38, 1e-30, 0, np.inf, np.nan]
    rounded = [1_234_567.01, 16_777_217, 20.1000001, -0.123456789, 1e-50, 1e39]
    assert [False] * len(kept) + [True] * len(rounded) == are_rounded_by_float(np.array(kept + rounded)).tolist()
    shortest = np.random.default_rng(1).lognormal(0, 10, 5_000).astype(np.float32).astype(str).astype(np.float64)
    assert not are_rounded_by_float(shortest).any()


@pytest.mark.parametrize("text", [f"time,m_kwh\n{T},20.1\n{T + 1},1234567.01\n", f"m kwh=16777217i {NS}\n"])
def test_values_that_an_existing_float_series_rounds_are_a_doubt(read, text):
    store = Store({"m_kwh": "FLOAT", "m.kwh": "FLOAT"})
    with pytest.raises(ValueRefused, match="1 value has more digits.*kwh SET DATA TYPE DOUBLE") as refusal:
        read(text, store=store)
    assert read(text, store=store, types=parse_types(refusal.value.message.split("'")[-2])).points


def test_the_escapes_of_a_dump_are_a_doubt(read):
    text = f"time\tpath\n{T}\t\\N\n{T + 1}\tC:\\\\data\n"
    with pytest.raises(ValueRefused, match="export such a table as CSV instead.* --form 'plain'"):
        read(text, no_value=["\\N"])
    assert {"path": ["C:\\\\data"]} == read(text, no_value=["\\N"], form="plain").values
    assert "" == read(text).notes == read(text.replace("\\\\", "/"), no_value=["\\N"]).notes


def test_parquet_with_two_columns_of_one_name_is_refused_in_plain_words(tmp_path):
    pq.write_table(pa.table([[T], [1.5]], names=["Time", "Time"]), tmp_path / "some.parquet")
    with pytest.raises(ValueRefused, match="has 2 columns called 'Time'"):
        imported(tmp_path / "some.parquet")
