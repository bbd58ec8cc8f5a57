"""The import uses what a file says about the unit and the zone of its times, or stops and asks."""

import pytest

from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision
from tests.apps.import_export.rig import Store, ms

BERLIN = "Europe/Berlin"
START = "2024-03-14 10:00"
(START_MS,) = ms(START)
SECOND, MINUTE, HOUR, DAY = 1_000, 60_000, 3_600_000, 86_400_000


def doubt(read, text, **options):
    """Return the message with which a file is refused before anything is written."""
    store = Store()
    with pytest.raises(ValueRefused, match="Nothing was written") as refusal:
        read(text, store=store, **options)
    assert {} == store.points
    return refusal.value.message


# -- the unit of elapsed times


def elapsed(read, header, **options):
    return read(f"{header}\n0,0.1\n5,0.2\n", start_time=START, **options)


@pytest.mark.parametrize(
    ("header", "unit_ms"),
    [
        ("Time,od\nmin,AU", MINUTE),
        ("Time,od\n[Days],AU", DAY),
        ("Time,od\nHours,", HOUR),
        ("Time (min),od\nminutes,AU", MINUTE),
        ("Time (days),od", DAY),
        ("Time [d],od", DAY),
        ("Time (weeks),od", 7 * DAY),
        ("time/s,od", SECOND),
        ("Zeit in Stunden,od", HOUR),
        ("elapsedMinutes,od", MINUTE),
        ("time_ms,od", 1),
        ("Time (mSec),od", 1),
        ("Test Day,od", DAY),
        ("Seconds of day,od", SECOND),
        ("Day 2 time (h),od", HOUR),
        ("Time (1 s),od", SECOND),
        ("Time (h since start),od", HOUR),
        ("时间（分钟）,od", MINUTE),
    ],
)
def test_a_stated_unit_is_applied(read, header, unit_ms):
    store = elapsed(read, header, time_columns=["1"])
    assert ([START_MS, START_MS + 5 * unit_ms], "") == (store.times, store.notes)


@pytest.mark.parametrize("heading", ["Time", "Time (relative)", "Time (abs)", "Time of day", "Day 2 time", "dTime"])
def test_a_unit_is_never_assumed(read, heading):
    assert f"'{heading}' states no known unit" in doubt(read, f"{heading},od\n0,1\n5,2\n", start_time=START)
    assert "" == elapsed(read, f"{heading},od", time_format="s").notes


@pytest.mark.parametrize(
    "header",
    [
        "Time (months),od",
        "Time (samples),od",
        "Time (m),od",
        "Time (10 ms),od",
        "Time (0.1s),od",
        "Time [s/100],od",
        "Time (h:min),od",
        "time_years,od",
        "Time,od\nyears,AU",
        "Time,od\nrev,V",
        "Time (s),od\nmin,AU",
    ],
)
def test_a_unit_that_cannot_be_converted_is_refused(read, header):
    with pytest.raises(ValueRefused, match=r"which the import cannot convert.* --time-format"):
        elapsed(read, header)
    store = elapsed(read, header, time_format="min")
    assert (START_MS + 5 * MINUTE, True) == (store.times[1], "but --time-format says min" in store.notes)


def test_a_statistic_is_no_unit(read):
    assert [] == read("time,a,b\n,Min,Avg\n2024-03-14,1,2\n").layouts[0].units


@pytest.mark.parametrize(
    ("heading", "cells"),
    [
        ("Time (s)", ["5.0E-03", "1.0e+1"]),
        ("time/s", ["5,000E-003", "1,0E+001"]),
        ("Time (s)", ["+ 0.005", "+ 10"]),
        ("Time (s)", [".005", "10"]),
        ("t (ms)", ["5", "10000"]),
    ],
)
def test_the_time_is_found_beside_the_number_of_the_sample(read, heading, cells):
    store = read(f"Sample;{heading};volt\n1;{cells[0]};3\n2;{cells[1]};4\n", start_time=START)
    assert ([START_MS + 5, START_MS + 10_000], [1, 2]) == (store.times, store.values["Sample"])


def test_elapsed_times_that_go_back_are_a_doubt(read):
    text = "Time (s);od\n900;1\n960;2\n20;3\n80;4\n"
    assert "go back in 1 place" in doubt(read, text, start_time=START)
    assert [3, 4, 1, 2] == read(text, start_time=START, time_columns=["1"]).values["od"]


@pytest.mark.parametrize(
    ("rows", "options", "elapsed_ms"),
    [
        ('980,0.5\n"1,000",0.6\n"1,020",0.7', {}, [980_000, 1_000_000, 1_020_000]),
        ("-1,020\t0.5\n980\t0.6\n1,020\t0.7", {}, [-1_020_000, 980_000, 1_020_000]),
        ("980;0,5\n1.000;0,6\n1.020;0,7", {}, [980_000, 1_000_000, 1_020_000]),
        ("980.5;1\n1,020;2", {}, [980_500, 1_020_000]),
        ("980;1\n1,020;2", {"decimal": "."}, [980_000, 1_020_000]),
        ("980;1\n1,020;2", {"decimal": ","}, [1_020, 980_000]),
        ("1,000;1\n1,020;2", {}, [1_000, 1_020]),
        ("1,000\t0,5\n1,020\t0,6", {}, [1_000, 1_020]),
        ("0,980\t0.5\n1,020\t0.6", {}, [980, 1_020]),
        ("0,980\t0.5\n1,020\t0.6", {"decimal": "."}, [980, 1_020]),
        ("1.020,1\n980,2", {}, [1_020, 980_000]),
        ("1.000;0.5\n1.020;0.6", {}, [1_000, 1_020]),
    ],
)
def test_elapsed_times_have_the_decimal_mark_that_values_would_have(read, rows, options, elapsed_ms):
    separator = next(each for each in ";\t," if each in rows)
    store = read(f"Time (s){separator}od\n{rows}\n", start_time=START, **options)
    assert elapsed_ms == [time - START_MS for time in store.times]


@pytest.mark.parametrize(
    "text",
    [
        'Time (s),od\n980,1\n"1,000",2\n"1,020",3\n',
        "Time (s);od\n980;1\n1,000;2\n1,020;3\n",
        "Time (s)\tod\n1,000\t1\n2,000\t2\n",
        "Time (s);od\n980;1\n1.000;2\n",
    ],
)
def test_an_elapsed_time_with_an_unclear_mark_is_refused(read, text):
    with pytest.raises(ValueRefused, match=r"'Time \(s\)': the '.' in '1.000' may be a decimal mark .* --decimal"):
        read(text, start_time=START)


@pytest.mark.parametrize(
    "text",
    [
        "Time (s);od\n980;0,5\n1,020;0,6\n",
        "Time (s);od\n1,020;0,5\n980;0,6\n",
        "Time (s);od\n900;0,4\n980;0,5\n1,020;0,6\n",
        "Time (s);device;od\n980;a;0,5\n980;b;0,6\n1,020;a;0,7\n1,020;b;0,8\n",
    ],
)
def test_an_elapsed_time_that_may_have_thousands_is_a_doubt_if_only_the_values_decide(read, text):
    message = doubt(read, text, start_time=START)
    assert (True, False) == ("'1,020' may separate thousands" in message, "--decimal '.'" in message)
    assert START_MS + 1_020 == read(text, start_time=START, decimal=",", time_columns=["1"]).times[0]


@pytest.mark.parametrize("times", [("0,5", "1,020", "980"), ("1,000", "1,020"), ("980", "1.020")])
def test_elapsed_times_that_leave_no_doubt_get_no_note(read, times):
    assert "" == read("Time (s);od\n" + "".join(f"{time};0,5\n" for time in times), start_time=START).notes


def test_thousands_that_the_values_confirm_get_no_note(read):
    assert "" == read("Time (s)\tod\n980\t0.5\n1,020\t0.6\n", start_time=START).notes


def test_a_later_batch_shows_the_decimal_mark_of_earlier_elapsed_times(read, monkeypatch):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 64)
    rows = "".join(f"1,{number:03}\t1\n" for number in range(50))
    store = read(f"Time (s)\tod\n{rows}1050\t0.5\n", start_time=START)
    assert list(range(START_MS + 1_000_000, START_MS + 1_051_000, SECOND)) == store.times


def test_the_elapsed_times_of_json_have_a_decimal_point(read):
    store = read('[{"time": 1.020, "od": 1}, {"time": 980, "od": 2}]', start_time=START, time_format="s", decimal=",")
    assert [START_MS + 1_020, START_MS + 980_000] == store.times


@pytest.mark.parametrize("rows", ["0,8\n1,7", "0,7\n0.5,8"])
def test_a_duration_does_not_replace_the_time_in_the_first_column(read, rows):
    assert "'X' states no known unit" in doubt(read, f"X,period (ms)\n{rows}\n", start_time=START)


def test_an_unreadable_time_is_not_replaced_by_the_number_of_the_sample(read):
    with pytest.raises(ValueRefused, match="column 'Time': has no numbers"):
        read("Sample,Time,volt\n1,0m59s,3\n2,1m59s,4\n", start_time=START)


@pytest.mark.parametrize(
    "text",
    ["Time,od\nmin,AU\n5,0.1\n10,0.2\n", "Time (ms),od\n200000000,0.1\n200000500,0.2\n", "time,od\n73.03,1\n73.09,2\n"],
)
def test_elapsed_times_that_do_not_begin_with_0_need_their_start(read, text):
    with pytest.raises(ValueRefused, match=r"implausible time 1970.* --start-time"):
        read(text)


def test_a_recent_time_in_another_unit_than_its_heading_is_a_doubt(read):
    text = f"Time (s),od\n{START_MS},0.1\n"
    assert "states the unit s, but its numbers look like ms" in doubt(read, text)
    assert [START_MS] == read(text, time_format="ms").times


def test_seconds_since_1970_may_have_an_exponent_unless_it_hides_digits(read):
    assert [START_MS + 250] == read("time,od\n1.710410400250000000e+09,0.1\n").times
    with pytest.raises(ValueRefused, match="is not a time"):
        read("time,od\n1.71041E+09,0.1\n")
    assert ["pressure"] == list(read("pressure,t\n1.2000000000E+09,1710410400\n").values)


# -- zones


def rows(month=1):
    return f"2024-{month:02}-14 10:00,1.5\n2024-{month:02}-14 10:10,2.5\n"


@pytest.mark.parametrize(
    ("heading", "winter", "summer"),
    [
        ("(PDH-CSV 4.0) (Eastern Standard Time)(300)", "15:00", "15:00"),
        ("(PDH-CSV 4.0) (Eastern Daylight Time)(240)", "14:00", "14:00"),
        ("(PDH-CSV 4.0) (Iran Standard Time)(-210)", "06:30", "06:30"),
        ("(PDH-TSV 4.0) (Paris (heure d’été))(-120)", "08:00", "08:00"),
        ("Time (Eastern Standard Time)", "15:00", None),
        ("Timestamp Pacific Time", "18:00", "17:00"),
        ("Time (GMT Standard Time)", "10:00", None),
        ("Time (AUS Eastern Standard Time)", None, "00:00"),
        ("Time (Coordinated Universal Time)", "10:00", "10:00"),
        ("Time (AKST)", "19:00", "19:00"),
        ("TimeUTC", "10:00", "10:00"),
        ("Time: UTC–5.", "15:00", "15:00"),
        ("Time (+9999)", "09:00", "08:00"),
        ("Time (UTC offset -5)", "15:00", "15:00"),
        ("Time (Z)", "10:00", "10:00"),
        ("Time (UTC+5.5)", "04:30", "04:30"),
        ('"Time (UTC+5,5)"', "04:30", "04:30"),
        ("Time (UTC+05.30)", "04:30", "04:30"),
        ("Time (UTC+5.45)", "04:15", "04:15"),
        ("Time (UTC+5.75)", "04:15", "04:15"),
        ("Time GMT-5:0", "15:00", "15:00"),
        ("Time (UTC+2:00.0)", "08:00", "08:00"),
        ("Time (EET offset)", "08:00", "08:00"),
        ("Time [-03:00]", "13:00", "13:00"),
        ("Time (Etc/GMT+5)", "15:00", "15:00"),
        ("Time (US/Eastern)", "15:00", "14:00"),
        ("Time (Europe/Athens-Zeit)", "08:00", "07:00"),
        ("Time (America/Port-au-Prince-local-time)", "15:00", "14:00"),
        ("TimeEurope/Athens", "08:00", "07:00"),
        ("Time (UTC+02:00) Athens", "08:00", "07:00"),
        ("Time (UTC) Athens", "10:00", "10:00"),
        ("Time\nEST", "15:00", "15:00"),
        ("Time\nChina Standard Time", "02:00", "02:00"),
    ],
)
def test_the_zone_of_the_heading_is_applied(read, heading, winter, summer):
    header = "".join(f"{line},level\n" for line in heading.split("\n"))
    for month, clock in ((1, winter), (7, summer)):
        if clock is None:
            assert "may mean two zones" in doubt(read, header + rows(month), zone=BERLIN)
        else:
            assert ms(f"2024-{month:02}-14 {clock}") == read(header + rows(month), zone=BERLIN).times[:1]


@pytest.mark.parametrize(
    ("heading", "zones"),
    [
        ("Time UTC (site Europe/Athens)", ("UTC", "Europe/Athens")),
        ("Time UTC (Eastern Time + 5)", ("UTC", "America/New_York")),
        ("Time GMT+1 (site Asia/Tokyo)", ("+01:00", "Asia/Tokyo")),
    ],
)
def test_an_offset_in_the_heading_beside_a_place_that_never_has_it_is_a_doubt(read, heading, zones):
    assert "--time-zone={} or --time-zone={}".format(*zones) in doubt(read, f"{heading},level\n{rows(7)}", zone=BERLIN)


@pytest.mark.parametrize("heading", ["Time UTC+02:00 Europe/Athens", "Time UTC (+02:00) Europe/Athens"])
def test_a_place_counts_more_than_its_offset_in_winter(read, heading):
    store = read(f"{heading},level\n{rows(7)}", zone=BERLIN)
    assert (ms("2024-07-14 07:00"), "") == (store.times[:1], store.notes)


@pytest.mark.parametrize(("name", "zone"), [("Mitteleuropäische Zeit", "UTC"), ("Västeuropa", BERLIN)])
def test_a_log_of_windows_follows_the_change_of_the_clocks(read, name, zone):
    text = f"(PDH-CSV 4.0) ({name})(-60),load\n03/30/2024 10:00:00.123,1\n04/01/2024 10:00:00.123,2\n"
    store = read(text, zone=zone)
    assert (ms("2024-03-30 09:00:00.123", "2024-04-01 08:00:00.123"), "") == (store.times, store.notes)


@pytest.mark.parametrize("header", ["Details,Values\n{},load", "{},load\n,-"])
def test_the_heading_of_windows_is_no_unit(read, header):
    text = header.format("(PDH-CSV 4.0) (Eastern Standard Time)(300)") + f"\n{rows()}"
    assert ms("2024-01-14 15:00") == list(read(text, zone=BERLIN).points["load"])[:1]


def test_standard_time_holds_all_year_on_a_machine_that_keeps_it(read):
    store = read(f"Time (Mountain Standard Time),level\n{rows(7)}", zone="America/Phoenix")
    assert (ms("2024-07-14 17:00"), "") == (store.times[:1], store.notes)


@pytest.mark.parametrize("zone", ["UTC", BERLIN])
def test_a_column_of_offsets_does_not_state_utc(read, zone):
    notes = doubt(read, "time,UTC offset\n2024-01-14 10:00,-300\n", zone=zone)
    assert (True, False) == ("says 'UTC offset'" in notes, "probably" in notes)


@pytest.mark.parametrize("zone", ["UTC", BERLIN])
@pytest.mark.parametrize("stated", ["UTC+2:7", "GMT-5:00:01", "UTC + 123456"])
def test_an_offset_that_is_not_understood_does_not_state_utc(read, stated, zone):
    notes = doubt(read, f"Time ({stated}),level\n{rows()}", zone=zone)
    assert f"says '{stated}', but its times would be read in {zone}" in notes


def test_a_name_above_the_table_must_agree(read):
    text = f"All times are Eastern Standard Time\ntime,level\n{rows(7)}"
    with pytest.raises(ValueRefused, match="probably --time-zone=America/New_York"):
        read(text, zone=BERLIN)
    assert ["", ""] == [read(text, zone=zone).notes for zone in ("America/Toronto", "-05:00")]


@pytest.mark.parametrize(
    "header",
    [
        "Time (SGT),level",
        "time_est,level",
        "Time (Singapore),level",
        "Time (Nepal Standard Time),level",
        "Time (US Mountain Standard Time),level",
        "Time (Central Standard Time (Mexico)),level",
        "Time,level\nIRST,",
        "All times are in Brasilia time\ntime,level",
        "Clock: SGT\ntime,level",
        "Logger time zone = 4\ntime,level",
        "time,DOY_UTC",
        "time,level\n-,m\nlogger,probe in UTC+4",
        "time,tz",
        "time,level\n2024-01-13 10:00,1\nTimes in IRST\ntime,level",
    ],
)
def test_a_zone_that_is_not_understood_is_a_doubt(read, header):
    assert "but its times would be read in Europe/Berlin" in doubt(read, f"{header}\n{rows()}", zone=BERLIN)
    assert "" == read(f"{header}\n{rows()}", time_zone="Asia/Tokyo").notes
    assert "" == read(f"{header}\n2024-01-14T10:00Z,1.5\n".replace("-13 10:00", "-13 10:00Z"), zone=BERLIN).notes


@pytest.mark.parametrize(
    "header",
    [
        "Time (local),level",
        "Time (Berlin),level",
        "time_cet,level",
        "Date Time (yyyy-mm-dd hh:mm),level",
        "TIMESTAMP,level\nTS,m",
        "Recorder DST CTD\nDie Zeit ist richtig\ntime,level",
        "Test time: 10 min\nZone 3\ntime,Zone 1 temp",
        "Exported 2024-07-11 08:00:00 Pacific Standard Time\ntime,level",
    ],
)
def test_an_ordinary_header_gets_no_note(read, header):
    assert "" == read(f"{header}\n{rows()}", zone=BERLIN).notes


def test_skipped_lines_may_state_the_zone(read):
    text = f"Timezone: UTC\nsummary,a,b\ntime,level\n{rows()}"
    assert "probably --time-zone=UTC" in doubt(read, text, zone=BERLIN, skip_lines="2")
    assert "" == read(text, zone="UTC", skip_lines="2").notes


@pytest.mark.parametrize(
    ("heading", "cell"),
    [("EPOCH_TIME", "1705226402.5"), ("SECONDS", "1705226400"), ("gps_time", "2024-01-14T10:00:00Z"),
     ("UTC", "2024-01-14 10:00")],
)  # fmt: skip
def test_a_column_of_absolute_times_confirms_or_doubts_the_zone(read, heading, cell):
    text = f"time,{heading},level\n2024-01-14 10:00,{cell},1.5\n"
    assert f"differs by 1 h from that in '{heading}'" in doubt(read, text, zone=BERLIN)
    assert "" == read(text, zone="Europe/London").notes
    assert "" == read(text.replace("-14 10:00,", "-14 11:00,", 1), zone=BERLIN).notes


@pytest.mark.parametrize("other", ["2024-01-14T12:07Z", "2024-01-14 10:00"])
def test_an_unrelated_or_local_time_says_nothing_about_the_zone(read, other):
    assert "" == read(f"time,due_time\n2024-01-14 10:00,{other}\n", zone=BERLIN).notes


# -- a column of milliseconds


def fractions(heading, *counts):
    return f"time,{heading},v\n" + "".join(f"{START}:00,{count},{n}.5\n" for n, count in enumerate(counts))


@pytest.mark.parametrize("heading", ["ms", "Millitm", "Time (msec)"])
@pytest.mark.parametrize("form", ["", "%Y-%m-%d %H:%M:%S", "%Y-%m-%d %H:%M:%S %f"])
def test_named_milliseconds_join_the_time(read, heading, form):
    assert f"--time-column 'time' --time-column '{heading}'" in doubt(read, fractions(heading, 0, 50, 100))
    store = read(fractions(heading, 0, 50, 100), time_columns=["time", heading], time_format=form)
    assert {"v": {START_MS: 0.5, START_MS + 50: 1.5, START_MS + 100: 2.5}} == store.points


def test_a_format_may_have_a_point_before_named_milliseconds(read):
    store = read(fractions("ms", 0, 50), time_columns=["time", "ms"], time_format="%Y-%m-%d %H:%M:%S.%f")
    assert [START_MS, START_MS + 50] == store.times


def test_a_finer_fraction_keeps_its_digits(read):
    store = read(fractions("nsec", 5, 50), time_columns=["1", "2"], store=Store(precision=Precision.NS))
    assert [START_MS * 10**6 + 5, START_MS * 10**6 + 50] == store.times


@pytest.mark.parametrize("size", [30, 1_000])
def test_milliseconds_join_a_date_and_a_clock_in_the_repeated_hour(read, monkeypatch, size):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", size)
    lines = [f"2024-10-27,{clock},{count},1\n" for clock in ("200", "230", "200", "230") for count in (0, 500)]
    (first,) = ms("2024-10-27 00:00")
    expected = [first + n * 30 * MINUTE + count for n in range(4) for count in (0, 500)]
    assert expected == read("date,hhmm,ms,v\n" + "".join(lines), zone=BERLIN, time_columns=["1", "2", "3"]).times


@pytest.mark.parametrize(
    "text",
    [
        f"time,ms,v\n{START}:00,20,1\n{START}:01,30,2\n",
        f"time,host,ms,v\n{START}:00,a,20,1\n{START}:00,b,30,2\n{START}:01,a,20,1\n{START}:01,b,30,2\n",
    ],
)
def test_milliseconds_that_may_be_measured_are_a_doubt(read, text):
    assert "if it has measured values, pass --time-column 'time'." in doubt(read, text)
    store = read(text, time_columns=["time"])
    assert ([START_MS, START_MS + SECOND], "") == (store.times, store.notes)


@pytest.mark.parametrize(
    ("text", "options"),
    [
        (fractions("Delay (ms)", 20, 30), {}),
        (fractions("ms", 20, 30), {"time_columns": ["time"]}),
        (fractions("ms", 20, 20), {}),
        (fractions("ms", 0, 50) + f"{START}:01,0,2.5\n{START}:01,50,3.5\n", {"time_columns": ["time"]}),
        (fractions("ms", *range(60), 1_500), {}),
        (f"time,ms\n{START},20\n{START},30\n", {}),
    ],
)
def test_other_columns_never_join_the_time(read, text, options):
    with pytest.raises(ValueRefused, match="would be overwritten") as refusal:
        read(text, **options)
    assert "--device-column '" not in refusal.value.message


@pytest.mark.parametrize(
    ("text", "form", "message"),
    [
        (f"time,ms,v\n{START}:00.050,50,1\n", "", "is not a time"),
        (fractions("ms", *range(60), 1_500), "", "line 62, .* is not a time"),
        (fractions("part", 0, 50, 100), "%Y-%m-%d %H:%M:%S %f", "would read 5 as half a second"),
    ],
)
def test_a_named_column_that_is_no_fraction_is_refused(read, text, form, message):
    with pytest.raises(ValueRefused, match=message):
        read(text, time_columns=["1", "2"], time_format=form)


def test_a_missing_fraction_is_a_bad_row(read):
    with pytest.raises(ValueRefused, match="line 3: it has no time"):
        read(fractions("ms", 0, "", 100), time_columns=["time", "ms"])
    with pytest.raises(ValueRefused, match="line 62, .* is not a time"):
        read(fractions("ms", *range(60), "?"), time_columns=["time", "ms"])


def test_no_row_is_set_aside_to_let_a_column_join_the_time(read, tmp_path):
    with pytest.raises(ValueRefused, match="would be overwritten"):
        read(fractions("ms", *range(60), 1_500), bad_rows=tmp_path / "bad.csv")


@pytest.mark.parametrize("row", [f"{START}:00.250,250,1", f"{START}:00,86000,1"])
def test_a_column_that_cannot_complete_the_time_gets_no_note(read, row):
    assert "" == read(f"time,ms,v\n{row}\n").notes
