"""Times as people and statements read them."""

from datetime import UTC, datetime, tzinfo

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.types.precision import Precision

_FIRST_S, _END_S = (
    round(day.timestamp()) for day in (datetime(1, 1, 2, tzinfo=UTC), datetime(9999, 12, 31, tzinfo=UTC))
)
"""Times in this range have a year of four digits in every zone."""


def format_timestamp(time: int, zone: tzinfo = UTC, precision: Precision = Precision.MS) -> str:
    """One timestamp as `time_texts` shows it."""
    return str(time_texts(pa.array([time]).cast(pa.timestamp(precision.value, zone)))[0])


def time_texts(column: pa.ChunkedArray) -> pa.ChunkedArray:
    """Timestamps in the zone of their column, as a statement takes them: 2024-02-01T10:00:00.000+01:00.

    Times outside the calendar are plain numbers.
    """
    texts = pc.replace_substring(column.cast(pa.string()), " ", "T")
    if column.type.tz != "UTC":
        texts = pc.utf8_replace_slice(texts, -2, -2, ":")
    numbers = column.cast(pa.int64())
    seconds = pc.floor(pc.divide(numbers.cast(pa.float64(), safe=False), Precision(column.type.unit).per_second))
    has_date = pc.and_(pc.greater_equal(seconds, _FIRST_S), pc.less(seconds, _END_S))
    return pc.if_else(has_date, texts, numbers.cast(pa.string()))
