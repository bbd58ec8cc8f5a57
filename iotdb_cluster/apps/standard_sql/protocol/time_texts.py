"""Dates, times and intervals as PostgreSQL writes them with the styles `ISO` and `postgres`."""

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.client.encoding.time_texts import utc_offsets_s
from iotdb_cluster.types.dates.posix_zones import fixed_zone
from iotdb_cluster.zone_rules import named_zone

SECOND_US = 1_000_000
DAY_S = 86_400
_FIRST_DAY, _LAST_DAY = -719_162, 2_932_896
"""The first and the last day of the years 1 to 9999, in days since 1970."""
# Arrow takes longer to convert a Python string than to append it to a short column.
_UTC_OFFSET = pa.scalar("+00", pa.string())
_NOTHING = pa.scalar("", pa.string())


def date_texts(dates: pa.Array) -> pa.Array:
    days = dates.cast(pa.int32())
    finite = _finite(days, per_day=1)
    return _with_infinities(finite.cast(pa.date32()).cast(pa.string()), days)


def time_texts(times: pa.Array) -> pa.Array:
    return _without_trailing_zeros(times.cast(pa.string()))


def timestamp_texts(times: pa.Array, time_zone: str) -> pa.Array:
    """Format timestamps as text. Those with a zone are shown in `time_zone`, with their offset."""
    # The rows of many devices repeat their times.
    encoded = times.dictionary_encode()
    return _distinct_timestamp_texts(encoded.dictionary, time_zone).take(encoded.indices)


def _distinct_timestamp_texts(times: pa.Array, time_zone: str) -> pa.Array:
    numbers = times.view(pa.int64())
    finite = _finite(numbers, per_day=DAY_S * SECOND_US)
    if times.type.tz is None:
        return _with_infinities(_clock_texts(finite), numbers)
    if time_zone == "UTC":
        return _with_infinities(pc.binary_join_element_wise(_clock_texts(finite), _UTC_OFFSET, _NOTHING), numbers)
    zone = fixed_zone(time_zone) or named_zone(time_zone)
    offsets_s = utc_offsets_s(finite.fill_null(0).to_numpy() // SECOND_US, zone)
    distinct, positions = np.unique(offsets_s, return_inverse=True)
    suffixes = pa.array(map(_offset_text, distinct.tolist()), pa.string()).take(positions)
    local = _clock_texts(pc.add(finite, offsets_s * SECOND_US))
    return _with_infinities(pc.binary_join_element_wise(local, suffixes, _NOTHING), numbers)


def _is_infinite(numbers: pa.Array) -> pa.Array:
    """Return a mask of the infinite values, which the engine encodes as the largest number and its negative."""
    return pc.equal(pc.abs(numbers), 2 ** (numbers.type.bit_width - 1) - 1)


def _finite(numbers: pa.Array, *, per_day: int) -> pa.Array:
    """Replace infinities by nulls. Raises `PgError` for a year outside 1 to 9999."""
    if _have_usual_years(numbers, per_day=per_day):
        return numbers
    finite = pc.if_else(_is_infinite(numbers), None, numbers)
    if not _have_usual_years(finite, per_day=per_day):
        text = "a time is outside the years 1 to 9999: exclude it with WHERE, or select extract(epoch FROM time)"
        raise PgError(SqlState.DATETIME_FIELD_OVERFLOW, text)
    return finite


def _have_usual_years(numbers: pa.Array, *, per_day: int) -> bool:
    bounds = pc.min_max(numbers).as_py()
    return bounds["min"] is None or _FIRST_DAY <= bounds["min"] // per_day <= bounds["max"] // per_day <= _LAST_DAY


def _with_infinities(texts: pa.Array, numbers: pa.Array) -> pa.Array:
    if texts.null_count == numbers.null_count:
        return texts
    return pc.if_else(_is_infinite(numbers), pc.if_else(pc.greater(numbers, 0), "infinity", "-infinity"), texts)


def _clock_texts(microseconds: pa.Array) -> pa.Array:
    return _without_trailing_zeros(microseconds.view(pa.timestamp("us")).cast(pa.string()))


def _without_trailing_zeros(texts: pa.Array) -> pa.Array:
    """Remove trailing zeros from the six decimals that Arrow writes, and then a trailing point.

    The point keeps the first step from removing zeros of the seconds.
    """
    return pc.ascii_rtrim(pc.ascii_rtrim(texts, "0"), ".")


def _offset_text(offset_s: int) -> str:
    hours, rest = divmod(abs(offset_s), 3600)
    text = f"{'-' if offset_s < 0 else '+'}{hours:02}:{rest // 60:02}:{rest % 60:02}"
    return text.removesuffix(":00").removesuffix(":00")
