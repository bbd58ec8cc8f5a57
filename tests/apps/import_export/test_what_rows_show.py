"""What the rows of a file show is used, no advice contradicts it, and one message names all the options."""

import re
from datetime import datetime, timedelta

import pytest

from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.errors import ValueRefused
from tests.apps.import_export.rig import imported, ms, steps

CHICAGO = "America/Chicago"


def file_of(times):
    return "t,v\n" + "".join(f"{time},{number}\n" for number, time in enumerate(times))


def regular(first, count, minutes, form):
    return [format(datetime.fromisoformat(first) + timedelta(minutes=minutes * n), form) for n in range(count)]


def refusal_of(read, text, **options):
    with pytest.raises(ValueRefused) as refusal:
        read(text, **options)
    return refusal.value.message


@pytest.mark.parametrize("direction", [1, -1])
@pytest.mark.parametrize(
    ("first", "count", "minutes", "form", "words"),
    [
        ("2022-01-10 22:00", 3, 60, "%d-%m-%Y %H:%M", "day, month, year"),
        ("2019-11-05 21:30", 3, 90, "%m/%d/%y %I:%M %p", "month, day, year"),
        ("2021-04-08 23:30", 3, 15, "%y.%m.%d %H:%M", "year, month, day"),
        ("2010-04-08 23:30", 3, 15, "%y.%m.%d %H:%M", "year, month, day"),
        ("2010-01-08 09:00", 24 * 14, 60, "%y.%m.%d %H:%M", "year, month, day"),
        ("2024-03-01 09:00", 24 * 7, 60, "%m.%d.%Y %H:%M", "month, day, year"),
        ("2024-01-01 00:00", 24 * 7, 60, "%d/%m/%Y %H:%M", "day, month, year"),
    ],
)
def test_rows_that_run_through_midnight_show_the_order(read, first, count, minutes, form, words, direction):
    store = read(file_of(regular(first, count, minutes, form)[::direction]))
    assert steps(first, count, minutes) == store.times
    assert f"is read as {words}" in store.notes


def test_a_weekend_without_rows_does_not_hide_the_order(read, monkeypatch):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 200)
    times = [*regular("2024-04-03", 12, 360, "%d/%m/%Y %H:%M"), *regular("2024-04-08", 12, 360, "%d/%m/%Y %H:%M")]
    assert [*steps("2024-04-03", 12, 360), *steps("2024-04-08", 12, 360)] == read(file_of(times)).times


@pytest.mark.parametrize(("first", "count"), [(0, 12), (0, 13), (0, 24), (10, 4)])
def test_typical_days_of_months_are_not_taken_for_the_first_days_of_january(read, first, count):
    months = [(2023 + month // 12, month % 12 + 1) for month in range(first, first + count)]
    text = file_of([f"01.{month:02}.{year} {hour:02}:00" for year, month in months for hour in range(24)])
    if count == 12:
        assert "--time-format dmy or --time-format mdy" in refusal_of(read, text)
    else:
        assert [time for year, month in months for time in steps(f"{year}-{month:02}-01", 24, 60)] == read(text).times


OPEN_ORDERS = {
    "one day": regular("2024-03-04", 24, 60, "%d/%m/%Y %H:%M"),
    "daily rows": regular("2024-03-04 10:00", 5, 1440, "%d/%m/%Y %H:%M"),
    "office hours": [f"0{day}/03/2024 {hour}:00" for day in (4, 5) for hour in range(8, 18)],
    "a typical day of each month": [f"{month}/1/2024 {hour}:00" for month in range(1, 13) for hour in range(24)],
    "single days": [f"{day}/2024 {hour}:00" for day in ("1/3", "2/3", "7/9", "11/5") for hour in range(24)],
    "both orders": [f"{day}/{month}/2024 {hour}:00" for month in (1, 2) for day in (1, 2) for hour in range(24)],
}


@pytest.mark.parametrize("kind", OPEN_ORDERS)
def test_other_rows_leave_the_order_open(read, kind):
    assert "--time-format dmy or --time-format mdy" in refusal_of(read, file_of(OPEN_ORDERS[kind]))


@pytest.mark.parametrize(
    ("times", "other"),
    [
        ([f"05.06.{year} {hour}:00" for year in (23, 24) for hour in range(24)], "ymd"),
        ([f"10.{month}.{year} {hour}:00" for year in (2023, 2024) for month in (1, 2, 3) for hour in range(24)], "mdy"),
        (["03.01.2024 07:15", "03.01.2024 21:40", "03.02.2024 06:05", "03.02.2024 19:30"], "mdy"),
    ],
)
def test_days_that_may_follow_each_other_by_chance_do_not_overrule_the_dots(read, times, other):
    assert f"--time-format dmy or --time-format {other}" in refusal_of(read, file_of(times))


def spring(*clocks):
    return [f"2024-03-10 {clock}" for clock in clocks]


def test_one_row_in_the_skipped_hour_gets_both_options_and_no_fixed_offset(read):
    text = file_of([*spring("01:45", "02:00", "03:00", "03:15"), "2024-07-01 12:00"])
    message = refusal_of(read, text, zone=CHICAGO)
    assert ["--keep-all", "--keep-last", f"--time-zone={CHICAGO}"] == re.findall(r"--\S+", message)
    assert "2024-03-10 02:00" in message
    assert ["--keep-all", "--keep-last"] == re.findall(r"--\S+", refusal_of(read, text, time_zone=CHICAGO))
    assert ms("2024-07-01 17:00") == read(text, time_zone=CHICAGO, keep_last=True).times[-1:]


NOT_REPEATED = regular("2024-11-03 00:00", 12, 15, "%Y-%m-%d %H:%M")
WITH_SUMMER_TIME = {
    "ends of intervals": spring("01:45", "02:00", "03:15", "03:30"),
    "hourly ends": spring("01:00", "02:00", "04:00", "05:00"),
    "a change in spring only": [*spring("01:30", "01:45", "03:00", "03:15"), *NOT_REPEATED],
    "a change in autumn only": [
        *spring("01:00", "02:00", "03:00", "04:00"),
        *(f"2024-11-03 0{hour}:00" for hour in (0, 1, 1, 2)),
    ],
}


@pytest.mark.parametrize("direction", [1, -1])
@pytest.mark.parametrize("kind", WITH_SUMMER_TIME)
def test_no_fixed_offset_is_advised_if_the_rows_follow_a_change_of_the_clocks(read, monkeypatch, kind, direction):
    monkeypatch.setattr(csv_table, "PIECE_BYTES", 30)
    message = refusal_of(read, file_of(WITH_SUMMER_TIME[kind][::direction]), zone=CHICAGO)
    assert [f"--time-zone={CHICAGO}"] == re.findall(r"--time-zone\S+", message)


def test_the_file_of_march_shows_the_summer_time_of_the_file_of_november(tmp_path):
    (tmp_path / "march.csv").write_text(file_of(spring("01:30", "01:45", "03:00", "03:15")))
    (tmp_path / "november.csv").write_text(file_of(NOT_REPEATED))
    with pytest.raises(ValueRefused, match=r"november\.csv: .* the logger has summer time"):
        imported(*sorted(tmp_path.iterdir()), zone=CHICAGO)


@pytest.mark.parametrize("minutes", [1, 15, 30, 60])
@pytest.mark.parametrize("missing", ["", "02:45", "03:00"])
def test_a_logger_without_summer_time_still_gets_its_offset(read, minutes, missing):
    times = regular("2024-03-10 00:00", 360 // minutes, minutes, "%Y-%m-%d %H:%M")
    # Hourly rows without 03:00 are just those of a logger with summer time.
    kept = [time for time in times if time[-5:] != missing or minutes >= 30]
    assert "--time-zone=-06:00" in refusal_of(read, file_of(kept), zone=CHICAGO)


def test_equal_times_just_after_the_skipped_hour_get_no_advice_on_the_zone(read):
    assert "--time-zone" not in refusal_of(read, file_of(spring("03:00", "03:00")), zone=CHICAGO)


def test_one_message_names_all_options(read):
    text = "time;a;b\n3/4/2024 10:00;1.002;1\n3/4/2024 11:00;1.003;ERR\n3/4/2024 11:00;1.004;3\n"
    message = refusal_of(read, text)
    assert {"--decimal", "--null", "--keep-last", "--time-format"} <= options_in(message)
    assert 1 == message.count("Nothing was written")
    store = read(text, decimal=".", no_value=["ERR"], keep_last=True, time_format="dmy")
    assert {"a": [1.002, 1.004], "b": [1, 3]} == store.values


def options_in(message):
    return set(re.findall(r"--[a-z-]+", message))


@pytest.mark.parametrize(("encoding", "heading"), [("cp1252", "Größe"), ("shift_jis", "温度、室内")])
def test_a_wrong_encoding_hides_no_other_option(tmp_path, encoding, heading):
    path = tmp_path / "a.csv"
    path.write_bytes(f"time;{heading};b\n3/4/2024 10:00;1.002;1\n3/4/2024 10:00;1.003;ERR\n".encode(encoding))
    message = refusal_of(imported, path)
    assert {"--encoding", "--decimal", "--null", "--keep-last", "--time-format"} <= options_in(message)
    assert (1, 1) == (message.count("Also, if it is read as cp1252, "), message.count("Nothing was written"))
    store = imported(path, encoding=encoding, decimal=".", no_value=["ERR"], keep_all=True, time_format="dmy")
    assert {heading: [1.002, 1.003], "b": [1]} == store.values
    assert {"--encoding", "--prefix"} == options_in(refusal_of(imported, path, prefix=""))


@pytest.mark.parametrize("text", ["time,größe\n2024-03-14 10:00,1\n", "m größe=1 1700000000000\n"])
def test_a_file_is_never_stored_in_the_assumed_encoding(tmp_path, text):
    (tmp_path / "a").write_bytes(text.encode("latin-1"))
    assert {"--encoding"} == options_in(refusal_of(imported, tmp_path / "a"))


def test_implausible_times_hide_no_other_option(read):
    text = "time;a;b\n0;1.002;1\n600;1.003;ERR\n600;1.004;3\n"
    message = refusal_of(read, text)
    assert {"--start-time", "--decimal", "--null", "--keep-all"} <= options_in(message)
    assert re.search("implausible time.*Also, if the times are read like this, ", message)
    assert "--keep-all" not in refusal_of(read, text, keep_all=True)
    store = read(text, start_time="2024-03-14 10:00", time_format="s", decimal=".", no_value=["ERR"], keep_all=True)
    assert {"a": [1.002, 1.003, 1.004], "b": [1, 3]} == store.values


def test_an_unreadable_row_does_not_hide_the_open_order_of_the_dates(read):
    message = refusal_of(read, file_of(["3/4/2024 10:00", "3/4/2024 10:01", "never"]))
    assert {"--bad-rows", "--time-format"} <= options_in(message)


@pytest.mark.parametrize("placeholder", ["-", "n/a"])
def test_a_unit_that_alternates_with_a_placeholder_names_no_devices(read, placeholder):
    rows = [f"2024-03-14 10:{n:02},{n},{placeholder if n % 2 else 'kwh'}\n" for n in range(20)]
    store = read("time,value,unit\n" + "".join(rows))
    assert list(range(20)) == store.values["value"]
    assert "--device-column" not in store.notes


def test_blanks_around_a_name_do_not_hide_the_device_column(read):
    rows = ["10:00,north,1", "10:00,south,2", "10:10, north ,3", "10:10,south,4"]
    store = read("time,hall,temp\n" + "".join(f"2024-03-14 {row}\n" for row in rows))
    assert {"north.temp": [1, 3], "south.temp": [2, 4]} == store.values


def test_the_offsets_in_a_download_of_the_console_are_no_series(read):
    store = read('"time","UTC offset","level"\n"2024-03-14 11:00:00.000","UTC+01:00",1.5\n')
    assert {"level": {ms("2024-03-14 10:00")[0]: 1.5}} == store.points
