"""Finds how many digits the fraction has in times of day that `%H%M%S%f` describes.

A logger that writes such a time as a number drops its leading zeros. So 13000000 is 01:30 with milliseconds, or 13:00
with hundredths of a second. One cell cannot tell, but the whole column nearly always does, because the wrong reading
gives hours above 23, or minutes or seconds above 59.
"""

import re
from collections import Counter
from collections.abc import Iterable

import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.cells.time_patterns import CompactClock
from iotdb_cluster.apps.import_export.importer.layout import Layout, quoted
from iotdb_cluster.errors import ValueRefused

OPEN_FRACTION = "%H%M%S%f"

_WHOLE_DIGITS = 6
_PLACES = range(1, 7)
_AS_WRITTEN = 0
"""Stands for the reading in which each hour has two digits, and the fraction has whatever digits remain."""
_CLOCK = re.compile(r"(?:[01]\d|2[0-3])[0-5]\d[0-5]\d\d+|240+")


def find_fraction_digits(layout: Layout, pieces: Iterable[pa.Array]) -> None:
    """Replace `%f` in the layout's format by a code such as `%3f` if the times in `pieces` have a fixed width.

    Raises `ValueRefused` if two widths fit the times equally well.
    """
    clock = CompactClock.of(with_places(layout.time_format, 3))
    if clock is None or not clock.width:
        return
    fitting: Counter[int] = Counter()
    widths: set[int] = set()
    for text in (text for texts in pieces for text in texts.to_pylist()):
        digits = clock.digits_in(text)
        if readings := _readings_of(digits):
            fitting.update(readings)
            widths.add(len(digits))
    if not widths:
        return
    shown_places = max(widths) - _WHOLE_DIGITS
    # Even the longest time may lack a leading zero. Its fraction is then likely to be of milliseconds or microseconds.
    possible = sorted({shown_places, 3 if shown_places <= 3 else 6}.intersection(_PLACES))
    most = max(fitting[places] for places in possible)
    if most < fitting[_AS_WRITTEN]:
        return
    best = [places for places in possible if fitting[places] == most]
    patterns = [with_places(layout.time_format, places) for places in best]
    if len(best) > 1:
        raise ValueRefused(
            f"{layout.file}: its times may or may not have lost a leading zero. Say how many digits their fraction of "
            f"a second has: pass {' or '.join(f'--time-format {quoted(pattern)}' for pattern in patterns)}"
        )
    layout.time_format = patterns[0]
    if widths != {_WHOLE_DIGITS + best[0]}:
        layout.doubts.append(
            f"its short times of day would get leading zeros to fit a fraction of a second with {best[0]} digits. Pass "
            f"--time-format {quoted(patterns[0])}, or that format with another number of digits"
        )


def _readings_of(digits: str) -> list[int]:
    """List the numbers of digits in the fraction with which a clock is a valid time, and `_AS_WRITTEN` if it is one."""
    readings = [_AS_WRITTEN] if _CLOCK.fullmatch(digits) else []
    for places in _PLACES if digits else ():
        missing = _WHOLE_DIGITS + places - len(digits)
        may_be_padded = missing > 0 and (digits == "0" or not digits.startswith("0"))
        if (missing == 0 or may_be_padded) and _CLOCK.fullmatch("0" * missing + digits):
            readings.append(places)
    return readings


def with_places(pattern: str, places: int) -> str:
    """Give the fraction in the compact clock of a pattern a number of digits."""
    return pattern.replace(OPEN_FRACTION, f"%H%M%S%{places}f")
