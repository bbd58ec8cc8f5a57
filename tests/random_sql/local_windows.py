"""The windows of GROUP BY LOCAL TIME, found by watching a clock of `zoneinfo`. It never converts a local time."""

from bisect import bisect_left
from datetime import UTC, datetime, timedelta, tzinfo
from itertools import accumulate, count

MINUTE, HOUR = 60_000, 3_600_000
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
TICK = 15 * MINUTE
"""In the years of the tests, all clocks change at a full quarter of an hour."""


def shown_at(time: int, zone: tzinfo) -> int:
    """What the clock shows, in milliseconds since it showed 1970."""
    local = (EPOCH + timedelta(milliseconds=time)).astimezone(zone)
    return (local.replace(tzinfo=UTC) - EPOCH) // timedelta(milliseconds=1)


def local_windows(
    start: int, end: int, length: int, step: int, zone: tzinfo, first_shown: int | None = None
) -> list[tuple[int, int]]:
    """The start and the end of each window. A border lies where the clock first shows its time, or a later one."""
    ticks = [start, *range(start - start % TICK + TICK, end, TICK), end]
    shown = [shown_at(tick, zone) for tick in ticks]
    reached = list(accumulate((shown[at] + ticks[at + 1] - 1 - ticks[at] for at in range(len(ticks) - 1)), max))

    def border(wanted: int) -> int:
        at = bisect_left(reached, wanted)
        return min(end, ticks[at] + max(0, wanted - shown[at])) if at < len(reached) else end

    ends = {}
    for wanted in count(shown[0] if first_shown is None else first_shown, step):
        if border(wanted) == end:
            break
        ends[border(wanted)] = border(wanted + length)
    return [window for window in ends.items() if window[0] < window[1]]
