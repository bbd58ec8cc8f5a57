"""Finds the values that lose digits when they are converted to the type of their series.

A decimal such as 20.1 has no exact binary form, and yet a FLOAT keeps it. So a value counts as kept if the stored
number, rounded to as many digits as the file has, is the number of the file. 1234567.01 in a FLOAT is not kept.
"""

from collections import Counter
from decimal import Decimal

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells.times import TimeReader
from iotdb_cluster.apps.import_export.importer.cells.values import mask_of, plain_numbers
from iotdb_cluster.apps.import_export.importer.layout import quoted, types_option
from iotdb_cluster.apps.import_export.importer.reader import Reader, Rows, Values
from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import name_of, split_series
from iotdb_cluster.types.precision import Precision

_FLOAT_DIGITS, _DOUBLE_DIGITS = 6, 15
"""FLOAT and DOUBLE keep every number that has at most this many significant digits."""
_ARITHMETIC_ERROR = 1e-15


def are_rounded_by_float(numbers: NDArray[np.float64]) -> Mask:
    """True for each number whose digits a FLOAT does not keep."""
    with np.errstate(all="ignore"):
        stored = numbers.astype(np.float32).astype(np.float64)
        is_rounded: Mask = np.isfinite(numbers) & (stored != numbers)
        for digits in range(_FLOAT_DIGITS, _DOUBLE_DIGITS + 1):
            places = np.flatnonzero(is_rounded)
            own = numbers[places]
            scale = 10.0 ** (digits - 1 - np.floor(np.log10(np.abs(own))))
            error = np.abs(np.round(stored[places] * scale) / scale - own)
            is_rounded[places] = ~(error <= _ARITHMETIC_ERROR * np.abs(own))
    return is_rounded


def are_rounded_cells(reader: Reader, rows: Rows, values: Values) -> Mask:
    """True for each value of a column that lacks digits of its cell. The mask leaves out the gaps.

    Only FLOAT values, DOUBLE values that were read from strings, and timestamps are checked.
    """
    stored = values.array.drop_null()
    cells = rows.cells(values.column)[1].filter(values.array.is_valid())
    is_text = cells.type == pa.string()
    if values.type_name == "FLOAT":
        numbers = (plain_numbers(cells, values.reading) if is_text else cells).cast(pa.float64(), safe=False)
        return are_rounded_by_float(numbers.to_numpy())
    if values.type_name == "DOUBLE" and is_text:
        return _are_rounded_by_double(cells, stored, values)
    has_timestamps = pa.types.is_timestamp(cells.type) or (is_text and values.type_name == "TIMESTAMP")
    if has_timestamps and pa.types.is_integer(stored.type):
        times_ns, is_bad = TimeReader(reader.times.zone, reader.precision.value, Precision.NS).read_columns([cells])
        is_cut: Mask = (times_ns % (10**9 // reader.precision.per_second) != 0) & ~is_bad
        return is_cut
    return np.zeros(len(stored), np.bool_)


def _are_rounded_by_double(cells: pa.Array, stored: pa.Array, values: Values) -> Mask:
    is_rounded = np.zeros(len(cells), np.bool_)
    places = np.flatnonzero(mask_of(pc.greater(pc.binary_length(cells), _DOUBLE_DIGITS)))
    if not len(places):
        return is_rounded
    texts, numbers = plain_numbers(cells.take(places), values.reading), stored.take(places)
    # Most long numbers are the shortest form of a DOUBLE, which Arrow recognises much faster than Python.
    differs = pc.not_equal(texts, numbers.cast(pa.string()))
    pairs = zip(texts.filter(differs).to_pylist(), numbers.filter(differs).to_pylist(), strict=True)
    is_rounded[places[mask_of(differs)]] = [_lacks_digits(number, text) for text, number in pairs]
    return is_rounded


def _lacks_digits(stored: float, text: str) -> bool:
    digits = text.lower().partition("e")[0].replace(".", "").strip("-0")
    if len(digits) <= _DOUBLE_DIGITS:
        return False
    return Decimal(text) not in (Decimal(repr(stored)), Decimal(f"{stored:.{len(digits) - 1}e}"))


def doubt_on_rounded(counts: Counter[str]) -> str:
    """Describe the values that FLOAT series would round. `counts` has their number for each series."""
    values = "1 value has" if counts.total() == 1 else f"{counts.total():,} values have"
    statement = f"ALTER TIMESERIES {current_path_text(next(iter(counts)))} SET DATA TYPE DOUBLE"
    names = dict.fromkeys(name_of(split_series(series)[1]) for series in counts)
    return (
        f"{values} more digits than their FLOAT series can store. To keep the digits, widen each series first, as in "
        f"{quoted(statement)}; to round them, pass {types_option('=FLOAT,'.join(names), 'FLOAT')}"
    )
