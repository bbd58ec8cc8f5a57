"""Times as people and machines write them."""

from datetime import UTC, datetime, tzinfo
from random import Random
from zoneinfo import ZoneInfo

import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.apps.import_export.importer.cells.times import TimeReader, parse_time
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.client.tables.time_units import unit_of
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision
from tests.apps.import_export.rig import ms, steps

BERLIN = ZoneInfo("Europe/Berlin")
TEN = int(datetime(2024, 2, 1, 9, tzinfo=UTC).timestamp()) * 1000
"""10:00 in Berlin."""


def times_of(*texts: str, zone: tzinfo = BERLIN, **rules: object) -> list[int | None]:
    times, bad = TimeReader(zone, **rules).read(pa.array(texts, pa.string()))  # type: ignore[arg-type]
    return [None if is_bad else at for at, is_bad in zip(times.tolist(), bad.tolist(), strict=True)]


@pytest.mark.parametrize(
    "text",
    [
        "2024-02-01 10:00", "2024-02-01T10:00:00", "2024-02-01 10:00:00.000", "2024/02/01 10:00", "2024-02-01T09:00Z",
        "2024-02-01T10:00:00+01:00", "2024-02-01T10:00:00+0100", "2024-02-01T18:00:00.000+09:00[Asia/Tokyo]",
        "01.02.2024 10:00", "1.2.2024 10:00:00", "01.02.24 10:00", "01.02.2024, 10:00:00,000", " 01.02.2024  10:00 ",
        "01.02.2024 10:00 AM", "2024-02-01 10", "1706778000000",
    ],
)  # fmt: skip
def test_one_moment_has_many_texts(text: str) -> None:
    # Alone, and in a column that is not all alike.
    assert [TEN] == times_of(text)
    assert [TEN, 5, None, None] == times_of(text, "5", "", "x")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("0", 0),
        ("-5", -5),
        ("1970-01-01T00:00:00Z", 0),
        ("1988-01-01T01:00:00-05:00", 568_015_200_000),
        ("2020-02-03T04:05:06.789+08:00", 1_580_673_906_789),
        ("2020-02-03T04:05:06.789123456+08:00", 1_580_673_906_789),
        ("1969-12-31T23:59:59.999+00:00", -1),
    ],
)
def test_times_are_milliseconds(text: str, expected: int) -> None:
    assert expected == parse_time(text, UTC)


@pytest.mark.parametrize(
    "text",
    ["", "yesterday", "2024-02-30", "2024-13-01", "31.04.2024", "2024-02-01 25:00", "2024-02-01 10:60", "2024-02/01",
     "10:00", "1e5", "01.02.2024 10:00 +", "9999999999999999999999"],
)  # fmt: skip
def test_what_is_no_time_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is not a time, such as 2024-02-01 10:00"):
        parse_time(text, UTC)


def test_midnight_at_the_end_of_a_day_may_be_24_00() -> None:
    assert times_of("02.02.2024 00:00") == times_of("01.02.2024 24:00")
    assert [None] == times_of("01.02.2024 24:01")


@pytest.mark.parametrize(
    ("text", "form"),
    [
        ("2024-03-01 24:00:00", ""),
        ("2024-03-01T24:00:00", ""),
        ("2024-03-01 24:00:00", "%Y-%m-%d %H:%M:%S"),
        ("2024-03-01T24:00:00", "%Y-%m-%dT%H:%M:%S"),
        ("2024-03-01T24:00:00+01:00", "%Y-%m-%dT%H:%M:%S%z"),
        ("20240301240000", "%Y%m%d%H%M%S"),
        ("01 Mar 24:00", "%d %b %H:%M"),
    ],
)
def test_24_00_is_read_wherever_the_hour_stands(text: str, form: str) -> None:
    assert ms("2024-03-01 23:00") == times_of(text, form=form, year=2024)
    assert [None] == times_of(text.replace("24:00", "24:01").replace("2400", "2401"), form=form, year=2024)


def test_24_00_in_a_format_is_neither_02_40_nor_a_day_beyond_the_last() -> None:
    assert ms("2024-03-01 23:00") == times_of("20240301 240000000", form="%Y%m%d %H%M%S%f")
    assert [None] == times_of("9999-12-31T24:00", form="%Y-%m-%dT%H:%M")


@pytest.mark.parametrize(
    ("first", "unit"),
    [("1706778000", "s"), ("1706778000.25", "s"), ("1706778000000", "ms"), ("1706778000000000", "us"),
     ("1706778000000000000", "ns"), ("5", "ms"), ("0", "ms")],
)  # fmt: skip
def test_the_size_of_a_number_tells_its_unit(first: str, unit: str) -> None:
    assert unit == unit_of(float(first))
    if len(first) >= 10:
        assert [TEN + (250 if "." in first else 0)] == times_of(first, form=unit)


def test_a_format_can_be_named() -> None:
    assert [TEN, None] == times_of("Thu 01 Feb 2024 10h00", "x", form="%a %d %b %Y %Hh%M")
    assert [TEN] == times_of("20240201100000+0100", form="%Y%m%d%H%M%S%z", zone=UTC)


def test_local_times_follow_the_change_of_clocks() -> None:
    hour = 3_600_000
    winter, summer = times_of("2024-03-31 01:30", "2024-03-31 03:30")
    assert hour == summer - winter  # type: ignore[operator]
    # 02:30 does not exist: it is half an hour behind the change.
    assert [summer] == times_of("2024-03-31 02:30")


def test_an_hour_that_comes_twice_is_two_hours_in_a_file_that_goes_forward() -> None:
    hour = 3_600_000
    texts = ["2024-10-27 01:30", "2024-10-27 02:00", "2024-10-27 02:30", "2024-10-27 02:00", "2024-10-27 02:30",
             "2024-10-27 03:00"]  # fmt: skip
    begin = times_of(texts[0])[0] or 0
    assert [begin + n * hour // 2 for n in range(6)] == times_of(*texts)


def test_each_device_has_its_own_second_hour() -> None:
    texts = [f"2024-10-27 02:{minute:02}" for _ in range(2) for minute in (0, 30) for _ in "ab"]
    reader = TimeReader(BERLIN)
    times, _ = reader.read_columns([pa.array(texts)], pa.array(["a", "b"] * 4))
    assert [0, 0, 30, 30, 60, 60, 90, 90] == [(at - times[0]) // 60_000 for at in times.tolist()]


@given(
    st.datetimes(datetime(1900, 1, 1), datetime(2100, 1, 1)),  # noqa: DTZ001
    st.sampled_from(["UTC", "Europe/Berlin", "Australia/Lord_Howe", "America/St_Johns"]),
    st.sampled_from(["%Y-%m-%d %H:%M:%S", "%d.%m.%Y %H:%M:%S", "%Y/%m/%d %H:%M:%S", "%m/%d/%Y %I:%M:%S %p"]),
)
def test_every_way_to_read_a_local_time_gives_what_python_gives(moment: datetime, zone: str, form: str) -> None:
    moment = moment.replace(microsecond=0)
    expected = int(moment.replace(tzinfo=ZoneInfo(zone)).timestamp()) * 1000
    text = moment.strftime(form)
    assert [expected] == times_of(text, zone=ZoneInfo(zone), form="mdy" if "/" in form else "dmy")
    assert [expected] == times_of(text, zone=ZoneInfo(zone), form=form)


@pytest.mark.parametrize(
    ("text", "form"),
    [("2024-02-01T10:00:00.123456789+01:00", ""), ("2024-02-01 10:00:00,123456789", ""), ("1706778000.123456789", "s"),
     ("1706778000123456.789", "us"), ("1706778000123456789", "ns")],
)  # fmt: skip
@pytest.mark.parametrize("precision", Precision)
def test_each_unit_keeps_all_its_digits(text: str, form: str, precision: Precision) -> None:
    expected = precision.from_ns(TEN * 10**6 + 123_456_789)
    # Alone, and in a column that is not all alike.
    assert [expected] == times_of(text, form=form, precision=precision)
    assert [expected, None] == times_of(text, "x", form=form, precision=precision)


@pytest.mark.parametrize("text", ["2400-01-01", "01.01.2400 10:00", "1600-01-01T00:00Z", "13569465600000"])
def test_a_time_that_nanoseconds_cannot_hold_is_refused(text: str) -> None:
    assert [None] == times_of(text, precision=Precision.NS)
    assert [None] != times_of(text, precision=Precision.US)
    assert [None] == times_of("2400-01-01", form="%Y-%m-%d", precision=Precision.NS)


# -- finding the times of a file ---------------------------------------------------------------------------------------


def file_of(heading, *times):
    return f"{heading};x\n" + "".join(f"{time};{number}\n" for number, time in enumerate(times))


@pytest.mark.parametrize(
    ("heading", "time"),
    [
        *(("when", text) for text in (
            "3/14/24 10:00 a.m.", "14/3/2024 10:00", "03.14.2024 10:00", "14.3.2024 10.00", "14-Mar-24 10:00",
            "14 March 2024 10:00", "14. März 2024 10:00", "Mar 14, 2024 @ 10:00:00.000",
            "March 14th, 2024 10:00\u202fAM",
            "Thu, 14 Mar 2024 10:00:00 GMT", "Thu Mar 14 10:00:00 2024", "14MAR2024:10:00:00", "2024-Mar-14 10:00",
            "20240314T100000Z", "20240314_1000", "20240314100000000", "2024年3月14日 10:00", "2024-03-14 11:00:00 CET",
            "2024-03-14 11:00:00 +0100 CET", "2024-03-14 05:00 UTC-5", "2024/3/14 10:0:0", "1710410400",
        )),
        *(("period", text) for text in (
            "2024-03-14T10:00Z/2024-03-14T10:15Z", "2024-03-14T11:00+01:00/PT15M",
            "14.03.2024 10:00 - 14.03.2024 10:15", "03/14/2024 10:00/03/14/2024 10:15", "14.03.2024 10:00 - 10:15",
        )),
        ("Date;Time", "14.03.2024;10:00 - 10:15"),
        ("Year;DOY;Hour", "2024;74;10"),
        ("HHMM;DOY;Year", "1000;74;2024"),
        ("Year;Julian day;Time", "2024;074;10:00"),
        ("Year;Day;Hour_Minute", "2024;74;1000"),
        ("Date", "45365,4166667"),
        ("Time [GMT+1]", "2024-03-14 11:00"),
        ("time (America/New_York)", "2024-03-14 06:00"),
        ("UTC_DATE;UTC_TIME", "20240314;1000"),
        ("Year;Month;Day;Hour;Minute", "2024;3;14;10;0"),
    ],
)  # fmt: skip
def test_a_file_shows_how_it_writes_times(read, heading, time):
    assert ms("2024-03-14 10:00") == read(file_of(heading, time)).times


@pytest.mark.parametrize(
    ("times", "expected"),
    [
        (["3/4/2024", "13/4/2024"], "2024-04-03"),
        (["3/4/2024", "3/14/2024"], "2024-03-04"),
        (["3/4/99", "3/14/99"], "1999-03-04"),
        (["20.03.19", "21.03.19"], "2019-03-20"),
        (["01.01.22", "01.01.23"], "2022-01-01"),
        (["99-03-14"], "1999-03-14"),
    ],
)
def test_the_whole_column_shows_the_order_of_a_date(read, monkeypatch, times, expected):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 12)
    assert ms(expected) == read(file_of("date", *times)).times[:1]


@pytest.mark.parametrize(
    ("heading", "times", "message", "options", "expected"),
    [
        ("time", ["3/4/2024"], "the day or the month comes first", {"time_format": "mdy"}, "2024-03-04"),
        ("time", ["24.03.14", "24.03.15"], "the day or the year comes first", {"time_format": "ymd"}, "2024-03-14"),
        ("time", ["0", "10"], "implausible time 1970.* --time-format", {"time_format": "s"}, "1970-01-01"),
        ("time", ["45365"], "implausible time 1970", {"time_format": "excel"}, "2024-03-14"),
        ("time", ["1601-01-01", "2024-03-14"], "implausible time 1601", {"skip_lines": "2-2"}, "2024-03-14"),
        ("id", ["150000001"], "no column has times", {"time_format": "s"}, "1974-10-03 02:40:01"),
        ("Time (CST)", ["2024-03-14"], "pass --time-zone", {"time_zone": "+08:00"}, "2024-03-13 16:00"),
        ("year;day", ["2024;74"], "no column has times", {"time_format": "%Y %j"}, "2024-03-14"),
    ],
)  # fmt: skip
def test_times_in_doubt_are_refused_until_an_option_decides(read, heading, times, message, options, expected):
    with pytest.raises(ValueRefused, match=message):
        read(file_of(heading, *times))
    assert ms(expected) == read(file_of(heading, *times), **options).times[:1]


def test_a_clock_beside_a_date_that_repeats_belongs_to_it(read):
    expected = steps("2024-03-14 10:00", 2)
    assert expected == read(file_of("DATE (MM/DD/YYYY);MST", "03/14/2024;03:00", "03/14/2024;03:10")).times
    assert expected == read(file_of("Uhr;Tag", "10:00;14.03.2024", "10:10;14.03.2024")).times


def test_times_of_day_need_a_date(read):
    with pytest.raises(ValueRefused, match="has times of day but no date"):
        read(file_of("time", "10:00", "10:10"))


def test_a_daily_table_keeps_its_other_times_as_values(read):
    store = read(file_of("date;sunrise;peak", "2024-03-14;06:30;2024-03-14 14:00", "2024-03-15;06:28;2024-03-15 15:00"))
    assert (ms("2024-03-14", "2024-03-15"), ["06:30", "06:28"]) == (store.times, store.values["sunrise"])


@pytest.mark.parametrize("step", [1, -1])
def test_both_clock_changes_are_read_in_either_order_for_each_tag(read, monkeypatch, step):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 100)
    times = [*steps("2024-03-31 00:00", 5, 30), *steps("2024-10-26 23:00", 8, 30)]
    rows = [f"{tag},{datetime.fromtimestamp(at / 1000, BERLIN):%d.%m.%Y %H:%M},{at}\n" for at in times for tag in "ab"]
    store = read("tag,time,value\n" + "".join(rows[::step]), zone="Europe/Berlin")
    assert {f"{tag}.value": {at: at for at in times} for tag in "ab"} == store.points


AUTUMN = steps("2024-10-26 23:00", 16, 15)


def clock_of(at):
    return f"{datetime.fromtimestamp(at / 1000, BERLIN):%Y-%m-%d %H:%M}"


def read_in_berlin(read, times, doubt=""):
    """Import a file whose values are its true times. With a `doubt`, only the option for the zone lets it pass."""
    text = "time,x\n" + "".join(f"{clock_of(at)},{at}\n" for at in times)
    if not doubt:
        return read(text, zone="Europe/Berlin")
    with pytest.raises(ValueRefused, match=f"{doubt}.* --time-zone=Europe/Berlin"):
        read(text, zone="Europe/Berlin")
    return read(text, time_zone="Europe/Berlin")


@pytest.mark.parametrize("piece_bytes", [70, 10_000])
@pytest.mark.parametrize(
    ("times", "has_note"),
    [
        (AUTUMN, False),
        (AUTUMN[::-1], False),
        (AUTUMN[::4], False),
        ([AUTUMN[at] for at in (0, 5, 7, 8, 10, 13)], False),
        (sorted(AUTUMN, key=clock_of), True),
        (sorted(AUTUMN, key=clock_of)[::-1], True),
        (sorted(AUTUMN[:9] + AUTUMN[10:], key=clock_of), True),
        ([at for at in AUTUMN for _ in range(2)], False),
        (AUTUMN * 2, True),
        ([AUTUMN[at] for at in (0, 6, 4, 8, 10, 13, 14)], True),
    ],
    ids=["oldest first", "newest first", "hourly", "irregular", "by clock", "by clock, newest first",
         "by clock with a gap", "each row twice", "the file twice", "mixed"],
)  # fmt: skip
def test_the_repeated_hour_is_right_in_any_order_of_rows(read, monkeypatch, piece_bytes, times, has_note):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", piece_bytes)
    store = read_in_berlin(read, times, doubt="not in the order of time" * has_note)
    assert {at: at for at in times} == store.points["x"]
    assert has_note == ("not in the order of time" in store.notes)
    assert "may be late" not in store.notes


@pytest.mark.parametrize("piece_bytes", [70, 10_000])
@pytest.mark.parametrize(
    ("minutes", "has_note"), [((58, 59, 60), False), ((60, 59, 58), False), ((10, 11, 69, 72), True), ((30, 90), True)]
)
def test_a_step_back_that_may_be_a_late_row_is_a_doubt(read, monkeypatch, piece_bytes, minutes, has_note):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", piece_bytes)
    times = [AUTUMN[4] + minute * 60_000 for minute in minutes]
    store = read_in_berlin(read, times, doubt="may be late" * has_note)
    assert ({at: at for at in times}, has_note) == (store.points["x"], "may be late" in store.notes)


@pytest.mark.parametrize("seed", range(5))
def test_shuffled_rows_of_the_repeated_hour_lose_no_value(read, seed):
    store = read_in_berlin(read, Random(seed).sample(AUTUMN, len(AUTUMN)), doubt="not in the order of time")
    assert (AUTUMN, AUTUMN) == (store.times, sorted(store.values["x"]))
    assert all(clock_of(at) == clock_of(value) for at, value in store.points["x"].items())
    assert "not in the order of time" in store.notes


@pytest.mark.parametrize(
    ("heading", "day"),
    [("Year;DOY;HHMM", "2024;5"), ("Year;DOY;Time", "2024;5"), ("Date;hhmm", "2024-01-05")],
)
def test_a_compact_clock_may_lack_its_leading_zeros(read, heading, day):
    store = read(file_of(heading, *(f"{day};{clock}" for clock in (0, 5, 30, 130, 2400))))
    assert ms("2024-01-05", "2024-01-05 00:05", "2024-01-05 00:30", "2024-01-05 01:30", "2024-01-06") == store.times


def test_a_compact_clock_may_show_itself_only_after_an_hour(read):
    rows = [f"2024;74;{minute // 60 * 100 + minute % 60}" for minute in range(70)]
    assert steps("2024-03-14", 70, 1) == read(file_of("Year;DOY;Time", *rows)).times


def test_a_row_of_totals_does_not_hide_the_columns_of_a_date(read):
    with pytest.raises(ValueRefused, match="line 4: it has no time"):
        read(file_of("Year;DOY", "2024;74", "2024;75", "Total;"))


@pytest.mark.parametrize(
    ("heading", "number", "options"),
    [
        ("X (s)", "9.03E+1", {}),
        ("Time (ms)", "90300", {}),
        ("elapsed_min", "1,505", {}),
        ("Time (ms)", "90.3", {"time_format": "s"}),
    ],
)
def test_numbers_may_count_from_a_start(read, heading, number, options):
    store = read(file_of(heading, "0", number), start_time="14.03.2024 11:00", zone="Europe/Berlin", **options)
    assert ms("2024-03-14 10:00", "2024-03-14 10:01:30.300") == store.times


@pytest.mark.parametrize(("step", "year"), [(1, 2023), (-1, 2024)])
def test_times_without_a_year_go_on_over_new_year(read, monkeypatch, step, year):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 30)
    times = ["30 Dec 10:00", "31 Dec 10:00", "01 Jan 10:00", "02 Jan 10:00", "29 Feb 10:00"]
    store = read(file_of("time", *times[::step]), time_format="%d %b %H:%M", year=year)
    assert [*steps("2023-12-30 10:00", 4, 1440), *ms("2024-02-29 10:00")] == store.times


@pytest.mark.parametrize(
    ("time", "options", "message"),
    [
        ("14 Mar 10:00", {}, "'14 Mar 10:00' is not a time"),
        ("10:00", {"time_format": "%H:%M"}, "has no date"),
        ("29 Feb", {"time_format": "%d %b", "year": 2023}, "'29 Feb' is not a time"),
        ("2024-03-14", {"year": 2024}, "--year is for times without a year"),
        ("1", {"year": 24}, "pass a year with four digits"),
        ("1", {"start_time": "10:00"}, "--start-time '10:00': pass a time such as"),
        ("1", {"start_time": "2024-03-14", "time_format": "dmy"}, "with --start-time, pass one of wk, d, h, min, s"),
        ("1e99", {"start_time": "2024-03-14", "time_format": "s"}, "'1e99' is not a number of s"),
    ],
)
def test_an_incomplete_time_is_never_completed_by_a_guess(read, time, options, message):
    with pytest.raises(ValueRefused, match=message):
        read(file_of("time", time), **options)


@pytest.mark.parametrize("between", [" ", "_", "T", ";"])
@pytest.mark.parametrize(
    ("form", "clocks", "expected"),
    [
        ("%H%M%S%f", ["0", "250", "13000000", "130000500"], ["00:00", "00:00:00.25", "01:30", "13:00:00.5"]),
        ("%H%M%S%f", ["13000000", "93000500"], ["01:30", "09:30:00.5"]),
        ("%H%M%S%f", ["13000000", "13070050"], ["13:00", "13:07:00.5"]),
        ("%H%M%S%f", ["9300050", "13070050"], ["09:30:00.5", "13:07:00.5"]),
        ("%H%M%S%f", ["0130005", "130000250"], ["01:30:00.5", "13:00:00.25"]),
        ("%H%M%S%f", ["13000250000", "130000000000"], ["01:30:00.25", "13:00"]),
        ("%H%M%S%3f", ["13000000"], ["01:30"]),
        ("%H%M%S.%f", ["13000.5", "130000.25"], ["01:30:00.5", "13:00:00.25"]),
        ("%H%M", ["130", "1300"], ["01:30", "13:00"]),
        ("%H%M%S000", ["013000000"], ["01:30"]),
        ("%I%M%S %p", ["11500 PM"], ["13:15"]),
    ],
)
def test_a_compact_clock_with_a_fraction_may_lack_its_leading_zeros(read, between, form, clocks, expected):
    text = file_of("date;time" if between == ";" else "time", *(f"2024-03-14{between}{clock}" for clock in clocks))
    pattern = f"%Y-%m-%d{between.replace(';', ' ')}{form}"
    if form == "%H%M%S%f" and clocks not in (["13000000", "13070050"], ["0130005", "130000250"]):
        with pytest.raises(ValueRefused, match="would get leading zeros") as refusal:
            read(text, time_format=pattern)
        pattern = refusal.value.message.split("'")[1]
    store = read(text, time_format=pattern)
    assert ms(*(f"2024-03-14 {clock}" for clock in expected)) == store.times


@pytest.mark.parametrize("day", ["%Y%m%d ", "%Y%m%d"])
@pytest.mark.parametrize("bad", ["240100000", "250000000", "106100000"])
def test_a_compact_clock_that_does_not_exist_is_a_bad_row(read, day, bad):
    date, form = day.replace("%Y%m%d", "20240310"), f"{day}%H%M%S%f"
    good = [f"{date}235959000", f"{date}240000000"]
    assert ms("2024-03-10 23:59:59", "2024-03-11") == read(file_of("time", *good), time_format=form).times
    with pytest.raises(ValueRefused, match=f"line 4, .*{bad}' is not a time"):
        read(file_of("time", *good, date + bad), time_format=form)


@pytest.mark.parametrize("form", ["%d%m%Y%H%M%S", "%d%m%Y%H%M%S%f", "%m%d%Y%H%M", "%d%m%y%H%M", "%j%Y%H%M", "%H%M%x"])
def test_a_number_with_the_date_and_the_clock_may_lack_its_leading_zero(form):
    moments = [datetime(2024, month, day, 10, 15, tzinfo=UTC) for month in (3, 11) for day in (4, 9, 10, 21)]
    texts = [moment.strftime(form).lstrip("0") for moment in moments]
    assert [moment.timestamp() * 1_000 for moment in moments] == times_of(*texts, form=form, zone=UTC)


@pytest.mark.parametrize(("text", "form"), [("1032024101500", "%d%m%Y%H%M%S"), ("11620241015", "%m%d%Y%H%M")])
def test_a_number_that_may_be_either_of_two_dates_is_no_time(text, form):
    assert [None] == times_of(text, form=form)


@pytest.mark.parametrize("offset", ["+0000", "+00:00", "Z"])
@pytest.mark.parametrize("form", ["%z %Y-%m-%d %H%M", "%z %H%M %Y-%m-%d", "%Y-%m-%d %H%M %z"])
def test_an_offset_may_stand_on_either_side_of_a_compact_clock(form, offset):
    text = form.replace("%z", offset).replace("%Y-%m-%d", "2024-03-14")
    texts = [text.replace("%H%M", clock) for clock in ("1015", "130", "2501")]
    assert [*ms("2024-03-14 10:15", "2024-03-14 01:30"), None, None] == times_of(*texts, "", form=form)


def test_a_compact_clock_with_too_many_digits_is_no_time():
    assert [TEN, None] == times_of("20240201 100000000", "20240201 1000000000", form="%Y%m%d %H%M%S%3f")


def test_the_whole_days_of_a_spreadsheet_do_not_lose_the_time_of_day_beside_them(read):
    text = "Date,Time,level\n45365,10:00:00,1\n45366,13:00:01,2\n"
    with pytest.raises(ValueRefused, match=r"day numbers .* 'Time'.* pass --time-column 'Date'"):
        read(text)
    midnights = ms("2024-03-14", "2024-03-15")
    assert midnights == read(text, time_columns=["Date"]).times
    assert midnights == read(text.replace("Time", "Sunrise")).times
    assert ms("2024-03-14 12:00") == read("Date,Time,level\n45365.5,12:00:00,1\n").times
