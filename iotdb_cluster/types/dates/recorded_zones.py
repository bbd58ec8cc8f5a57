"""Converts between a time zone and the list of its clock changes."""

from bisect import bisect_right
from datetime import UTC, datetime, timedelta, tzinfo
from functools import lru_cache
from hashlib import blake2b

from iotdb_cluster.types.dates.clock_changes import (
    COMPARED_S,
    LISTED_S,
    ClockChange,
    ClockChanges,
    RecordedRules,
    change_at,
)
from iotdb_cluster.types.dates.datetimes import datetime_at
from iotdb_cluster.zone_rules import named_zone, rules_version, zones_in_use

_EPOCH = datetime(1970, 1, 1)  # noqa: DTZ001
_SECOND = timedelta(seconds=1)
_DIGESTS_MAX_COUNT = 16
_SAMPLE_S = 3 * 86_400
"""The step in which a zone is searched for clock changes.

No zone has changed its clocks and changed them back within this time.
"""


def newest_rules(name: str, since_s: int) -> RecordedRules:
    return RecordedRules(rules_version(), since_s, changes_of(named_zone(name)))


@lru_cache(256)
def changes_of(zone: tzinfo) -> ClockChanges:
    """List the clock changes of a zone. The first entry has the offsets at the start of `LISTED_S`."""

    def state_at(time_s: int) -> tuple[timedelta | None, timedelta | None]:
        local = datetime_at(time_s, zone)
        return local.utcoffset(), local.dst()

    times = [LISTED_S.start]
    state = state_at(LISTED_S.start)
    for sample_s in LISTED_S[::_SAMPLE_S]:
        while state_at(sample_s) != state:
            seconds = range(max(times[-1], sample_s - _SAMPLE_S), sample_s + 1)
            times.append(seconds[bisect_right(seconds, False, key=lambda time_s: state_at(time_s) != state)])
            state = state_at(times[-1])
    return tuple(
        ClockChange(time_s, *[(part or timedelta()) // _SECOND for part in state_at(time_s)]) for time_s in times
    )


def digests_in_use() -> dict[str, str]:
    """Return a digest of the rules of each of the first few time zones that this process has used.

    Their number is limited, because a client that tries all zones must not make a report slow.
    """
    return {name: digest_of(named_zone(name)) for name in zones_in_use()[:_DIGESTS_MAX_COUNT]}


@lru_cache(256)
def digest_of(zone: tzinfo) -> str:
    """Return a digest of a zone's rules, which is equal for two zones whose clocks agree in `COMPARED_S`."""
    changes = changes_of(zone)
    offsets = [(COMPARED_S.start, change_at(changes, COMPARED_S.start).offset_s)]
    for time_s, offset_s, _ in changes:
        if time_s in COMPARED_S and offset_s != offsets[-1][1]:
            offsets.append((time_s, offset_s))
    return blake2b(repr(offsets).encode(), digest_size=8).hexdigest()


class RecordedZone(tzinfo):
    """A time zone that follows a recorded list of clock changes.

    For times before the list begins, it follows the installed rules of the zone `name`.
    """

    def __init__(self, name: str, changes: ClockChanges) -> None:
        self._name = name
        self._changes = changes
        offsets = [change.offset_s for change in changes]
        steps = list(zip(changes, [offsets[0], *offsets], strict=False))
        # As in `zoneinfo`, a skipped or repeated time has the earlier offset, unless its `fold` is 1.
        self._local_starts = [
            [change.time_s + choose(before_s, change.offset_s) for change, before_s in steps] for choose in (max, min)
        ]

    def fromutc(self, moment: datetime) -> datetime:
        time_s = _seconds_of(moment)
        if time_s < self._changes[0].time_s:
            return moment.replace(tzinfo=UTC).astimezone(named_zone(self._name)).replace(tzinfo=self)
        offset = change_at(self._changes, time_s).offset_s * _SECOND
        local = moment + offset
        return local if self.utcoffset(local) == offset else local.replace(fold=1)

    def utcoffset(self, moment: datetime | None) -> timedelta | None:
        change = self._change_at_local(moment)
        return named_zone(self._name).utcoffset(moment) if change is None else change.offset_s * _SECOND

    def dst(self, moment: datetime | None) -> timedelta | None:
        change = self._change_at_local(moment)
        return named_zone(self._name).dst(moment) if change is None else change.summer_s * _SECOND

    def tzname(self, moment: datetime | None) -> str:
        return self._name

    def _change_at_local(self, moment: datetime | None) -> ClockChange | None:
        count = 0 if moment is None else bisect_right(self._local_starts[moment.fold], _seconds_of(moment))
        return self._changes[count - 1] if count else None


def _seconds_of(moment: datetime) -> int:
    return (moment.replace(tzinfo=None) - _EPOCH) // _SECOND
