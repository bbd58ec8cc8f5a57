"""Recognises the unit of timestamps that are plain numbers, for both `Session` and the command `import`."""

from iotdb_cluster.storage.columns.mistaken_units import UNITS_NS
from iotdb_cluster.storage.columns.values import Times
from iotdb_cluster.types.dates.digit_dates import digit_date_format
from iotdb_cluster.types.precision import Precision

SECONDS = range(10**8, 10**11)
"""Whole numbers in this range are seconds: 1973 to 5138. As milliseconds they would all lie before April 1973."""

_MICROSECONDS, _NANOSECONDS = 10**14, 10**17
"""Whole numbers from these limits on are microseconds and nanoseconds.

In the next coarser unit, they would be after the year 5138.
"""

_LIKELY_END_S = 4_102_444_800
"""The start of 2100."""


def unit_of(number: float) -> str:
    """Guess the unit of a timestamp from its magnitude: milliseconds, unless the year would then be unlikely."""
    if SECONDS.start <= abs(number) < SECONDS.stop:
        return "s"
    if abs(number) >= _NANOSECONDS:
        return "ns"
    return "us" if abs(number) >= _MICROSECONDS else "ms"


def unit_mistaken_for(number: int, cluster: Precision) -> str | None:
    """Return the unit in which a number is a time from 1973 to 2099.

    Returns None if there is no such unit, or if it is the unit of the cluster.
    """
    unit = unit_of(number)
    is_likely = SECONDS.start <= number * UNITS_NS[unit] // 10**9 < _LIKELY_END_S
    return unit if is_likely and unit != cluster else None


def find_digit_dates(numbers: Times) -> str | None:
    """Return the format of `strptime` if all numbers of a column are dates written as digits, such as 202405011030."""
    form = digit_date_format(int(numbers[0])) if len(numbers) else None
    return form if form and all(digit_date_format(int(number)) == form for number in numbers) else None


def find_other_unit(numbers: Times, cluster: Precision) -> tuple[str, Times] | None:
    """Find the numbers of a column that look like timestamps in another unit than the cluster's.

    Returns that unit and these numbers, or None.

    Small numbers may also count from the start of a recording, or belong to a history that begins around 1970. So they
    only count as a coarser unit if both the least and the greatest of them look like times in another unit. The least
    one decides which unit is returned.
    """
    early_end = SECONDS.start * cluster.per_second
    if not len(numbers) or (early_end <= int(numbers.min()) and int(numbers.max()) <= cluster.latest):
        return None
    for suspects in (numbers[numbers > cluster.latest], numbers[numbers < early_end]):
        if len(suspects):
            unit = unit_mistaken_for(int(suspects.min()), cluster)
            if unit is not None and unit_mistaken_for(int(suspects.max()), cluster) is not None:
                return unit, suspects
    return None
