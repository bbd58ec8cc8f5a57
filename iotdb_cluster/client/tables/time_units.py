"""Recognises the unit of timestamps that are plain numbers."""

from iotdb_cluster.columns.mistaken_units import LIKELY_YEARS, suspect_refusal
from iotdb_cluster.columns.values import Times
from iotdb_cluster.types.precision import Precision

SECONDS = range(10**8, 10**11)
"""Whole numbers in this range are seconds: 1973 to 5138. As milliseconds they would all lie before April 1973."""

_MICROSECONDS, _NANOSECONDS = 10**14, 10**17
"""Whole numbers from these limits on are microseconds and nanoseconds.

In the next coarser unit, they would be after the year 5138.
"""


def unit_of(number: float) -> str:
    """Guess the unit of a timestamp from its magnitude: milliseconds, unless the year would then be unlikely."""
    if SECONDS.start <= abs(number) < SECONDS.stop:
        return "s"
    if abs(number) >= _NANOSECONDS:
        return "ns"
    return "us" if abs(number) >= _MICROSECONDS else "ms"


def check_for_old_nodes(times: Times, precision: Precision, *, is_current: bool, are_elapsed: bool) -> None:
    """Raise `ValueRefused` for times in a wrong unit, as a node of format 14 would for a new series.

    Nodes of release 0.13.0 leave that to the client. Delete when the minimum format is 14.
    """
    if (is_current or not are_elapsed) and len(times):
        precision.check(int(times.max()))
    early = times[times <= precision.elapsed_max]
    if not are_elapsed and len(early) and LIKELY_YEARS.suspects(early, precision).all():
        raise suspect_refusal(int(early[0]), precision, "open the session with elapsed_times=True")
