"""The unit of times."""

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from iotdb_cluster.types.dates.datetimes import from_datetime, to_datetime
from iotdb_cluster.types.precision import Precision

BERLIN = ZoneInfo("Europe/Berlin")


@pytest.mark.parametrize("precision, per_second", [("ms", 10**3), ("us", 10**6), ("ns", 10**9)])
def test_each_unit_converts(precision: str, per_second: int) -> None:
    unit = Precision(precision)
    assert (per_second, per_second // 1000, per_second * 86_400) == (unit.per_second, unit.per_ms, unit.per_day)
    assert 5 * per_second == unit.from_ns(5 * 10**9)
    moment = datetime(2024, 7, 1, 12, 0, 0, 123_456, BERLIN)
    second, rest = to_datetime(from_datetime(moment, unit), BERLIN, unit)
    assert moment.replace(microsecond=0) == second
    assert f"{rest:0{unit.digits}}" == f"{123_456_000:09}"[: unit.digits]


def test_what_is_finer_is_cut_off_also_before_1970() -> None:
    last = datetime(1969, 12, 31, 23, 59, 59, 999_999, UTC)
    assert -1 == Precision.MS.from_ns(-1) == from_datetime(last, Precision.MS)
    assert (last.replace(microsecond=0), 999) == to_datetime(-1, UTC, Precision.MS)
