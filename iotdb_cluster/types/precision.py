"""The unit in which a cluster counts time. It is chosen when the cluster is bootstrapped, and never changes."""

import re
from enum import StrEnum

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.dates.digit_dates import digit_date_format

LEAST_TIME = -(1 << 63)
GREATEST_TIME = (1 << 63) - 1
"""The limits of a timestamp, which is a signed 64-bit integer.

A range that is open at one end has one of these two limits there.
"""

_DIGITS = {"ms": 3, "us": 6, "ns": 9}
_UNITS_NS = {"ms": 10**6, "us": 10**3, "ns": 1}
_LATEST = {"ms": 10**13, "us": 10**16, "ns": GREATEST_TIME}
_ELAPSED_MAX: dict[str, int] = {unit: 3_653 * 86_400 * 10**digits for unit, digits in _DIGITS.items()}
_SPANS = {"ms": "all years", "us": "all years", "ns": "from September 1677 to April 2262"}
_WRONG_UNIT = re.compile(r"the time -?\d+ (?:looks like|is centuries away)")

FIRST_SET_TIME_S = 1_577_836_800
"""The start of 2020. A machine whose clock shows an earlier time has no battery, and has not reached NTP yet."""


class Precision(StrEnum):
    """The unit of a cluster's timestamps.

    All times of points are a whole number of this unit since 1970 UTC. Clocks and timeouts stay in milliseconds.
    """

    MS = "ms"
    US = "us"
    NS = "ns"

    @property
    def digits(self) -> int:
        """The number of digits in the fraction of a second."""
        return _DIGITS[self]

    @property
    def per_second(self) -> int:
        return int(10**self.digits)

    @property
    def per_ms(self) -> int:
        return self.per_second // 1000

    @property
    def unit_ns(self) -> int:
        """The length of the unit in nanoseconds."""
        return _UNITS_NS[self]

    @property
    def per_day(self) -> int:
        """The number of units in a day of 24 hours."""
        return self.per_second * 86_400

    @property
    def span(self) -> str:
        """The years that 64 bits can hold in this unit, in words."""
        return _SPANS[self]

    @property
    def latest(self) -> int:
        """The latest time that the current dialect writes, as in IoTDB: in the year 2286, or the last of 64 bits."""
        return _LATEST[self]

    @property
    def elapsed_max(self) -> int:
        """The latest *early* time, ten years after 0. Such times count from the start of a recording, or are slips."""
        return _ELAPSED_MAX[self]

    def check(self, time: int) -> None:
        """Raise `ValueRefused` for a time that is out of range for this unit, which usually means that it is in a finer
        one.

        Such a point would stay the newest one of its series for ever.
        """
        if not LEAST_TIME <= time <= _LATEST[self]:
            raise self.refusal(time)

    def refusal(self, time: int) -> ValueRefused:
        return ValueRefused(f"{wrong_unit(time, f'timestamp_precision {self}')}: send times in {self}")

    def from_ns(self, time_ns: int) -> int:
        """Convert a time in nanoseconds to this unit, rounding down."""
        return time_ns * self.per_second // 10**9


def names_wrong_unit(message: str) -> bool:
    """Tell whether a node's message refuses a timestamp for its unit. The statuses of IoTDB have no field for that."""
    return _WRONG_UNIT.match(message) is not None


def wrong_unit(time: int, unit: str) -> str:
    """Return a message that a time is far too large for `unit`, which names the unit that the sender probably used."""
    units = (("seconds", 10), ("milliseconds", 13), ("microseconds", 16), ("nanoseconds", 19))
    likely = next((f"it looks like {name}" for name, digits in units if abs(time) < 10**digits), "no unit fits it")
    if digit_date_format(time):
        likely = "it looks like a date that is written as digits"
    return f"the time {time} is centuries away with {unit}; {likely}"
