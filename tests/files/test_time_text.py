"""Times as people and machines write them."""

from datetime import UTC, datetime, tzinfo
from zoneinfo import ZoneInfo

import pyarrow as pa
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.files.time_text import TimeReader, day_comes_first, parse_time, unit_of
from iotdb_cluster.types.precision import Precision

BERLIN = ZoneInfo("Europe/Berlin")
TEN = int(datetime(2024, 2, 1, 9, tzinfo=UTC).timestamp()) * 1000
"""10:00 in Berlin."""


def read(*texts: str, zone: tzinfo = BERLIN, **rules: object) -> list[int | None]:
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
    assert [TEN] == read(text)
    assert [TEN, 5, None, None] == read(text, "5", "", "x")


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
    assert read("02.02.2024 00:00") == read("01.02.2024 24:00")
    assert [None] == read("01.02.2024 24:01")


@pytest.mark.parametrize(
    ("first", "unit"),
    [("1706778000", "s"), ("1706778000.25", "s"), ("1706778000000", "ms"), ("1706778000000000", "us"),
     ("1706778000000000000", "ns"), ("5", "ms"), ("0", "ms"), ("2024-02-01", "")],
)  # fmt: skip
def test_the_size_of_a_number_tells_its_unit(first: str, unit: str) -> None:
    assert unit == unit_of(first)
    if unit and len(first) >= 10:
        assert [TEN + (250 if "." in first else 0)] == read(first, form=unit)


def test_the_whole_column_tells_whether_the_day_comes_first() -> None:
    assert day_comes_first(pa.array(["3/4/2024"])) is None
    assert day_comes_first(pa.array(["3/4/2024", "13/4/2024"])) is True
    assert day_comes_first(pa.array(["3/4/2024", "3/14/2024"])) is False
    assert read("2024-04-03", "2024-03-04") == read("3/4/2024", day_first=True) + read("3/4/2024", day_first=False)
    assert [None] == read("3/4/2024")


def test_a_format_can_be_named() -> None:
    assert [TEN, None] == read("Thu 01 Feb 2024 10h00", "x", form="%a %d %b %Y %Hh%M")
    assert [TEN] == read("20240201100000+0100", form="%Y%m%d%H%M%S%z", zone=UTC)


def test_local_times_follow_the_change_of_clocks() -> None:
    hour = 3_600_000
    winter, summer = read("2024-03-31 01:30", "2024-03-31 03:30")
    assert hour == summer - winter  # type: ignore[operator]
    # 02:30 does not exist: it is half an hour behind the change.
    assert [summer] == read("2024-03-31 02:30")


def test_an_hour_that_comes_twice_is_two_hours_in_a_file_that_goes_forward() -> None:
    hour = 3_600_000
    texts = ["2024-10-27 01:30", "2024-10-27 02:00", "2024-10-27 02:30", "2024-10-27 02:00", "2024-10-27 02:30",
             "2024-10-27 03:00"]  # fmt: skip
    begin = read(texts[0])[0] or 0
    assert [begin + n * hour // 2 for n in range(6)] == read(*texts, ascending=True)
    assert 4 == len(set(read(*texts)))


def test_each_device_has_its_own_second_hour() -> None:
    texts = [f"2024-10-27 02:{minute:02}" for _ in range(2) for minute in (0, 30) for _ in "ab"]
    reader = TimeReader(BERLIN, ascending=True)
    times, _ = reader.read(pa.array(texts), pa.array(["a", "b"] * 4))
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
    assert [expected] == read(text, zone=ZoneInfo(zone), day_first=False)
    assert [expected] == read(text, zone=ZoneInfo(zone), form=form)


@pytest.mark.parametrize(
    ("text", "form"),
    [("2024-02-01T10:00:00.123456789+01:00", ""), ("2024-02-01 10:00:00,123456789", ""), ("1706778000.123456789", "s"),
     ("1706778000123456.789", "us"), ("1706778000123456789", "ns")],
)  # fmt: skip
@pytest.mark.parametrize("precision", Precision)
def test_each_unit_keeps_all_its_digits(text: str, form: str, precision: Precision) -> None:
    expected = precision.from_ns(TEN * 10**6 + 123_456_789)
    # Alone, and in a column that is not all alike.
    assert [expected] == read(text, form=form, precision=precision)
    assert [expected, None] == read(text, "x", form=form, precision=precision)


@pytest.mark.parametrize("text", ["2400-01-01", "01.01.2400 10:00", "1600-01-01T00:00Z", "13569465600000"])
def test_a_time_that_nanoseconds_cannot_hold_is_refused(text: str) -> None:
    assert [None] == read(text, precision=Precision.NS)
    assert [None] != read(text, precision=Precision.US)
    assert [None] == read("2400-01-01", form="%Y-%m-%d", precision=Precision.NS)
