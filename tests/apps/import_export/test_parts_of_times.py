"""Every part of a timestamp counts, wherever it stands."""

from datetime import datetime

import pytest

from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.containers import workbook
from tests.apps.import_export.rig import Store, ms

BERLIN, CHICAGO = "Europe/Berlin", "America/Chicago"


def utc(*clocks, day="2024-03-14"):
    return ms(*(f"{day} {clock}" for clock in clocks))


@pytest.mark.parametrize(
    ("cell", "pattern", "clock"),
    [
        ("2024-03-14T10:00:00Z", "%Y-%m-%dT%H:%M:%SZ", "10:00"),
        ("2024-03-14T10:00:00.000Z", "%Y-%m-%dT%H:%M:%S.000Z", "10:00"),
        ("20240314T100000Z", "%Y%m%dT%H%M%SZ", "10:00"),
        ("14 03 2024 10:00 UTC", "%d %m %Y %H:%M UTC", "10:00"),
        ("14 03 2024 10:00 GMT+2", "%d %m %Y %H:%M GMT+2", "08:00"),
        ("14 03 2024 10:00 GMT+0200", "%d %m %Y %H:%M GMT%z", "08:00"),
        ("2024-03-14 10:00:00+05:30", "%Y-%m-%d %H:%M:%S+05:30", "04:30"),
        ("2024-03-14 10:00-0500", "%Y-%m-%d %H:%M-0500", "15:00"),
        ("2024-03-14 10:00:00-05", "%Y-%m-%d %H:%M:%S-05", "15:00"),
        ("2024-03-14_10-00-00", "%Y-%m-%d_%H-%M-00", "09:00"),
        ("14 03 2024 10:00 UTC", "%d %m %Y %H:%M %Z", "10:00"),
        ("Thu Mar 14 10:00:00 EDT 2024", "%a %b %d %H:%M:%S %Z %Y", "14:00"),
        ("14 03 2024 10:00 Asia/Tokyo", "%d %m %Y %H:%M %Z", "01:00"),
        ("14 03 2024 10:00 +0200 EET", "%d %m %Y %H:%M %z %Z", "08:00"),
        ("14 03 2024 10:00 PM", "%d %m %Y %H:%M %p", "21:00"),
        ("14 03 2024 1000 PM", "%d %m %Y %H%M %p", "21:00"),
        ("14 03 2024 22:00 PM", "%d %m %Y %H:%M %p", "21:00"),
        ("14 03 2024 10:00 PM", "%d %m %Y %I:%M PM", "21:00"),
    ],
)
def test_a_pattern_swallows_no_part(read, cell, pattern, clock):
    assert utc(clock) == read(f"t,v\n{cell},1\n", zone=BERLIN, time_format=pattern).times


@pytest.mark.parametrize("pattern", ["", "%d-%b-%y %I:%M:%S %p %Z"])
def test_an_abbreviation_tells_the_repeated_hours_apart(read, pattern):
    text = "t,v\n03-Nov-24 1:30:00 AM CST,2\n03-Nov-24 1:45:00 AM CDT,1\n"
    store = read(text, time_zone=CHICAGO, time_format=pattern)
    assert (utc("06:45", "07:30", day="2024-11-03"), [1, 2]) == (store.times, store.values["v"])


@pytest.mark.parametrize(
    ("name", "options", "clock"),
    [
        ("CST", {"zone": CHICAGO}, "16:00"),
        ("CST", {"zone": "Asia/Shanghai"}, "02:00"),
        ("CST", {"time_zone": "-06:00"}, "16:00"),
        ("PST", {"zone": "Asia/Manila"}, "02:00"),
        ("PST", {"zone": BERLIN}, "18:00"),
        ("IST", {"zone": "Asia/Kolkata"}, "04:30"),
        ("AKDT", {"zone": BERLIN}, "18:00"),
        ("SGT", {"time_zone": "Asia/Singapore"}, "02:00"),
        ("(UTC+2)", {}, "08:00"),
        ("Europe/Athens", {}, "08:00"),
        ("[Europe/Athens]", {}, "08:00"),
    ],
)
def test_the_chosen_zone_resolves_a_name_first(read, name, options, clock):
    assert utc(clock) == read(f"t,v\n2024-03-14 10:00 {name},1\n", **options).times


@pytest.mark.parametrize(
    ("names", "options"),
    [
        (["CST"], {"zone": BERLIN}),
        (["CST"], {"time_zone": BERLIN}),
        (["CST"], {"zone": "Asia/Singapore"}),
        (["BRT", "BRST"], {"time_zone": "-03:00"}),
    ],
)
def test_an_unclear_abbreviation_is_named(read, names, options):
    with pytest.raises(ValueRefused, match=f"the zone '{names[-1]}' .* --time-zone"):
        read("t,v\n" + "".join(f"2024-03-1{n} 10:00 {name},1\n" for n, name in enumerate(names)), **options)


def test_the_zone_of_the_machine_does_not_explain_half_of_a_file(read):
    with pytest.raises(ValueRefused, match="'CST' would be read as the time of Asia/Shanghai, .* no 'CDT'"):
        read("t,v\n2024-03-01 10:00 CST,1\n2024-03-14 10:00 CDT,2\n", zone="Asia/Shanghai")


@pytest.mark.parametrize(
    "cell",
    [
        "14/03/2024-10:15:00", "14/03/2024-10:15", "14 03 2024 10:15", "14 03 24 10:15", "14. 3. 2024 10:15",
        "2024. 03. 14. 10:15", "14.03.2024 - 10:15", "2024-03-14-10:15", "2024-03-14-10:15:00", "2024-03-14 10-15",
        "2024-03-14_10-15-00", "2024-03-14-10-15-00", "2024_03_14_10_15_00", "2024:03:14 10:15:00", "2024-03-14/10:15",
        "14/03/2024 @ 10:15", "14/03/2024:10:15:00", "14-Mar-2024-10:15", "3/14/2024 at 10:15 AM",
        "20240314:1015",
    ],
)  # fmt: skip
def test_the_usual_separators_are_read(read, cell):
    assert utc("09:15") == read(f"time,v\n{cell},1\n", zone=BERLIN).times


@pytest.mark.parametrize("clock", ["10:15:00 odp.", "10:15 p. m.", "下午 10:15:00", "오후 10:15"])
def test_pm_may_be_in_another_language(read, clock):
    assert utc("22:15") == read(f"time,v\n2024/3/14 {clock},1\n").times
    assert utc("20:15") == read(f'Date,"Time, GMT+02:00",v\n14.03.24,{clock},1\n').times


@pytest.mark.parametrize("heading", ["Time UTC", "time_utc", "UTC Time", '"Time, GMT+00:00"'])
def test_the_time_of_day_of_a_daily_row_counts(read, heading):
    assert utc("10:15") == read(f"Date,{heading},v\n2024-03-14,10:15,1\n", zone=BERLIN).times


def test_a_time_of_day_that_cannot_be_read_never_becomes_midnight(read):
    with pytest.raises(ValueRefused, match="'2024-03-14 10:15 nachm.' is not a time"):
        read("Date,Time,v\n2024-03-14,10:15 nachm.,1\n")


def test_a_date_and_a_time_with_the_same_name_belong_together(read):
    rows = "2024-03-13,22:00,2024-03-15,1\n2024-03-14,23:00,2024-03-15,2\n"
    assert ms("2024-03-13 22:00", "2024-03-14 23:00") == read(f"Start Date,Start Time,End Date,v\n{rows}").times


@pytest.mark.parametrize("year", ["21", "2021"])
def test_dates_with_dots_whose_times_run_on_into_the_next_month_are_a_doubt(read, year):
    with pytest.raises(ValueRefused, match="--time-format dmy or --time-format mdy"):
        read(f"time,v\n04.08.{year} 23:45,1\n04.09.{year} 00:00,2\n")
    assert ms("2021-08-04", "2021-09-04") == read(f"time,v\n04.08.{year} 00:00,1\n04.09.{year} 00:00,2\n").times


def test_a_minus_after_a_date_may_begin_an_offset(read):
    assert utc("05:00") == read("date,v\n2024-03-14-05:00,1\n", zone=BERLIN).times
    assert utc("04:00", "05:00") == read("date,v\n2024-03-14-05:00,1\n2024-03-14-06:00,2\n", zone=BERLIN).times
    with pytest.raises(ValueRefused, match="may end with a time of day or with an offset"):
        read("date,v\n2024-03-14-10:00,1\n")


@pytest.mark.parametrize(
    ("heading", "cell", "clock"),
    [
        ("zone", "UTC", "10:00"),
        ("tz_cd", "EDT", "14:00"),
        ("Time Zone", "Asia/Tokyo", "01:00"),
        ("timezone", "UTC+5:30", "04:30"),
        ("offset", "-05:00", "15:00"),
        ("TZ Offset", "0", "10:00"),
        ("utc_offset", "-3.5", "13:30"),
        ("basis", "UTC", "10:00"),
        ("", "UTC", "10:00"),
    ],
)
@pytest.mark.parametrize("named", [[], ["Date", "Time"], ["Date", "Time", "3"]])
def test_a_column_of_zones_counts(read, heading, cell, clock, named):
    store = read(f"Date,Time,{heading},v\n2024-03-14,10:00,{cell},1\n", zone=BERLIN, time_columns=named)
    assert (utc(clock), "") == (store.times, store.notes)
    assert (heading in store.values) == (heading != "" and "3" not in named)


@pytest.mark.parametrize(
    "text",
    [
        "time,zone\n2024-03-14 10:00,WEST",
        "time,axis\n2024-03-14 10:00,Z",
        "time,country\n2024-03-14 10:00,EST",
        "time,zone\n2024-03-14 10:00,3",
        "time,offset\n2024-03-14 10:00,-0100",
        "time,timezone\n2024-03-14T09:00Z,Asia/Tokyo",
        "time,timezone\n1710406800,Asia/Tokyo",
        "time_utc,timezone\n2024-03-14 09:00,Asia/Tokyo",
        "time,shift\n2024-03-14 10:00,AM",
    ],
)
def test_other_columns_leave_the_time_alone(read, text):
    store = read(text, zone=BERLIN)
    assert (utc("09:00"), "") == (store.times, store.notes)


@pytest.mark.parametrize("column", ["Tz\n1", "UTC offset\n-300", "UTC offset (ms)\n1", "timezone\nPacific"])
def test_a_column_of_zones_that_is_not_understood_is_a_doubt(read, column):
    with pytest.raises(ValueRefused, match="but its times would be read in Europe/Berlin"):
        read("time,{}\n2024-03-14 10:00,{}\n".format(*column.split("\n")), zone=BERLIN)


def test_a_column_of_zones_applies_only_to_times_without_their_own(read):
    assert utc("01:00", "10:00") == read("time,tz,v\n2024-03-14 10:00,JST,1\n2024-03-14 10:00Z,JST,2\n").times


def test_a_column_of_zones_that_contradicts_the_option_is_a_doubt(read):
    text = "time,zone,v\n2024-03-14 10:00,UTC,1\n"
    with pytest.raises(ValueRefused, match="--time-column 'time' --time-column 'zone' .* --skip-column 'zone'"):
        read(text, time_zone=BERLIN)
    assert utc("10:00") == read(text, time_zone=BERLIN, time_columns=["time", "zone"]).times
    assert utc("09:00") == read(text, time_zone=BERLIN, skip_columns=["zone"]).times
    assert utc("10:00") == read(text, zone=BERLIN, skip_columns=["zone"]).times
    assert utc("15:00") == read(text.replace("UTC", "CDT"), time_zone=CHICAGO).times


@pytest.mark.parametrize(("cell", "message"), [("", "only where it is empty"), ("Mars", "the zone 'Mars'")])
def test_a_doubt_deep_inside_a_file_stops_it_before_any_write(read, monkeypatch, cell, message):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 5_000)
    rows = "".join(f"2024-03-14 10:{n // 60:02}:{n % 60:02},UTC,1\n" for n in range(2_100))
    store = Store()
    with pytest.raises(ValueRefused, match=message):
        read(f"time,zone,v\n{rows}2024-03-14 15:00:00,{cell},1\n", zone=BERLIN, store=store)
    assert {} == store.points


HALVES = "2024-03-14,12:30:00,AM,1\n2024-03-14,10:00:00,AM,2\n2024-03-14,12:30:00,PM,3\n2024-03-14,10:00:00,p.m.,4\n"


@pytest.mark.parametrize("heading", ["AM/PM", "ampm", "Meridiem", ""])
@pytest.mark.parametrize(
    "options",
    [{}, {"time_columns": ["1", "2"]}, {"time_columns": ["1", "2", "3"]}, {"time_format": "%Y-%m-%d %I:%M:%S"},
     {"skip_columns": ["1"], "start_time": "2024-03-14"}],
)  # fmt: skip
def test_a_column_of_am_and_pm_counts(read, heading, options):
    store = read(f"Date,Time,{heading},v\n{HALVES}", **options)
    assert (utc("00:30", "10:00", "12:30", "22:00"), [1, 2, 3, 4]) == (store.times, store.values["v"])


def test_am_and_pm_under_another_heading_are_a_doubt(read):
    text = "time,kind,v\n2024-03-14 10:00,PM,1\n"
    with pytest.raises(ValueRefused, match="pass --time-column 'time' --time-column 'kind'; if not"):
        read(text)
    assert utc("22:00") == read(text, time_columns=["time", "kind"]).times
    assert utc("10:00") == read(text, time_columns=["time"]).times
    assert utc("10:00", "14:00") == read(f"{text}2024-03-14 14:00,PM,2\n").times


def test_a_missing_half_is_a_bad_row(read):
    with pytest.raises(ValueRefused, match="line 6, .* is not a time with AM or PM in 'AM/PM'"):
        read(f"Date,Time,AM/PM,v\n{HALVES}2024-03-14,11:00:00,,5\n")


@pytest.mark.parametrize(("heading", "good", "message"), [("AM/PM", "PM", "with AM or PM"), ("tz", "EDT", "the zone")])
def test_a_damaged_cell_does_not_switch_its_column_off(read, heading, good, message):
    with pytest.raises(ValueRefused, match=f"line 2.*{message}"):
        read(f"time,{heading},v\n2024-03-14 10:00,<b>,1\n2024-03-14 11:00,{good},2\n")


def test_the_parts_count_in_workbooks_and_json(read):
    rows = [["time", "AM/PM", "zone", "v"], [datetime(2024, 3, 14, 10), "PM", "EET", 1]]  # noqa: DTZ001
    assert utc("20:00") == read(workbook(log=rows)).times
    assert utc("08:00") == read('{"time": "2024-03-14 10:00", "tz": "+02:00", "v": 1}').times


def test_a_cell_that_is_neither_am_nor_pm_is_shown(read):
    with pytest.raises(ValueRefused, match=r"line 3.*'2024-03-14 11:00' is not a time .* 'AM/PM', which has 'noon'"):
        read("time,AM/PM,x\n2024-03-14 10:00,AM,1\n2024-03-14 11:00,noon,2\n")
