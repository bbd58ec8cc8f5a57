"""The rules of a time zone as a list of its clock changes. Unlike a zone, a list can be stored, compared and joined."""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from typing import NamedTuple

LISTED_S = range(-31_536_000, 4_102_444_800)
"""The seconds that a list of clock changes covers: the years 1969 to 2099.

The list begins before 1970, because east of UTC the default window boundary of a continuous query lies in 1969.
"""
COMPARED_S = range(946_684_800, 2_145_916_800)
"""The seconds in which the rules of zones are compared: the years 2000 to 2037.

New versions often correct earlier decades, of which hardly anybody has measurements.
"""


class ClockChange(NamedTuple):
    """A change of a zone's clocks.

    From `time_s` on, the clocks are `offset_s` ahead of UTC, which includes `summer_s` of daylight saving.
    """

    time_s: int
    offset_s: int
    summer_s: int


ClockChanges = tuple[ClockChange, ...]


class RecordedRules(NamedTuple):
    """The time zone rules that a continuous query follows, as a list of clock changes.

    For the times from `since_s` on, the rules come from the release `version` of the IANA database.
    """

    version: str
    since_s: int
    changes: ClockChanges

    def continued_by(self, newer: RecordedRules) -> RecordedRules:
        """Return these rules before `newer.since_s`, and the newer ones from then on."""
        since_s = max(newer.since_s, LISTED_S.start)
        earlier = [change for change in self.changes if change.time_s < since_s]
        later = [change for change in newer.changes if change.time_s > since_s]
        joint = change_at(newer.changes, since_s)._replace(time_s=since_s)
        if not earlier or joint[1:] != earlier[-1][1:]:
            earlier.append(joint)
        return newer._replace(changes=(*earlier, *later))


def change_at(changes: Sequence[ClockChange], time_s: int) -> ClockChange:
    """Return the change that is in effect at a time."""
    return changes[max(0, bisect_right(changes, time_s, key=lambda change: change.time_s) - 1)]


def differing_times(one: ClockChanges, other: ClockChanges, within_s: range) -> Iterator[range]:
    """Yield the ranges of seconds in which the clocks of two lists show different times."""
    inner = sorted({change.time_s for change in (*one, *other) if change.time_s in within_s[1:]})
    for start_s, stop_s in zip([within_s.start, *inner], [*inner, within_s.stop], strict=True):
        if start_s < stop_s and change_at(one, start_s).offset_s != change_at(other, start_s).offset_s:
            yield range(start_s, stop_s)
