"""Computes the time that expiry trusts, despite jumps of the clock (docs/internals/retention.md, "Guarded time").

Expiry deletes points for good, so a clock that is suddenly years ahead must not empty the database. The meta leader
therefore records the clock regularly as a `TimeBase`. Whatever the clock gains beyond the cluster's *running time* is a
*jump*, if it exceeds `TOLERANCE_MS`. Expiry ignores a jump for a day of running time, and then catches up with it
gradually. For example, after a jump of 10 days it stays 10 days behind for a day, and needs another day to catch up.
Expiry catches up all at once only after ACCEPT CLOCK, or after a clock that was never set.

A cluster cannot tell a clock that is wrong at its start from a time without power, nor a step of the clock from a time
asleep. So all of these cases count as a jump.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from iotdb_cluster.errors import ChangeRunning, MalformedInput
from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i64
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.precision import FIRST_SET_TIME_S

DAY_MS = 86_400_000

RECORD_INTERVAL_MS = 60_000
"""How often the meta leader logs the clock. A power cut loses at most this much of the cluster's running time."""
TOLERANCE_MS = 2 * RECORD_INTERVAL_MS
"""The largest step of the clock that is not a jump. It covers drift, a quick restart, and unrecorded running time."""
IGNORED_FOR_MS = DAY_MS
"""The running time for which expiry ignores a jump completely."""
CATCH_UP_RATE = 10
"""The hours by which a jump shrinks in each hour of running time, once expiry no longer ignores it.

All jumps shrink at the same time, each at this rate. So expiry keeps up even on a machine that is switched off for far
longer than it runs.
"""
JUMPS_MAX_COUNT = 256

USUAL_STEP_BACK_MS = DAY_MS
"""The largest step back of the clock that counts as usual. A corrected time zone sets the clock back by less."""
USUAL_JUMP_MS = 7 * DAY_MS
"""The longest jump that counts as usual. A machine that sleeps or is off for nights and long weekends misses less."""


class Jump(NamedTuple):
    """A step by which the clock has advanced beyond the cluster's running time."""

    length_ms: int
    """The part of the jump that expiry has not caught up with."""
    age_ms: int = 0
    """The running time since the jump."""

    @property
    def ignored_for_ms(self) -> int:
        """The running time that must still pass before expiry begins to catch up with this jump of the clock."""
        return max(0, IGNORED_FOR_MS - self.age_ms)

    @property
    def is_unusual(self) -> bool:
        """True if the jump is longer than a week, so that a person should check the clock.

        Expiry treats all jumps alike. But an unusual one is reported, may make a DELETE with now() fail, and may delay
        the results of continuous queries for empty windows.
        """
        return self.length_ms > USUAL_JUMP_MS

    def after(self, running_ms: int) -> Jump:
        caught_up_ms = CATCH_UP_RATE * max(0, running_ms - self.ignored_for_ms)
        return self._replace(length_ms=self.length_ms - caught_up_ms, age_ms=self.age_ms + running_ms)


@dataclass(frozen=True, slots=True)
class TimeBase:
    """A reading of the cluster's clock, and the time that TTL expiry trusts despite jumps of that clock.

    It is also the body of a TIME_BASE entry.

    Unless the clock is behind, `trusted_ms` and the lengths of the jumps add up to `clock_ms`.
    """

    clock_ms: int
    trusted_ms: int
    """The time that expiry trusts.

    Only ACCEPT CLOCK lowers it. If it followed a clock that was reset to 1970, the later correction of that clock would
    count as a jump of decades.
    """
    jumps: tuple[Jump, ...] = ()
    """The jumps that expiry has not caught up with, oldest first."""
    number: int = 0
    """The sequence number of this record in the meta log, so that a late or repeated entry has no effect."""

    @classmethod
    def trusting(cls, clock_ms: int) -> TimeBase:
        return cls(clock_ms, clock_ms)

    @property
    def guarded_ms(self) -> int:
        """The time against which TTLs are measured: the earlier of the clock and the trusted time.

        It is never ahead of the clock, so a trusted time that is wrong cannot make current writes count as expired.
        """
        return min(self.clock_ms, self.trusted_ms)

    @property
    def ahead_ms(self) -> int:
        """How far the clock is ahead of the trusted time. It is negative if the clock is behind."""
        return self.clock_ms - self.trusted_ms

    @property
    def was_never_set(self) -> bool:
        """True if the trusted time is still in a year such as 1970, because it stems from a clock that was not set."""
        return self.trusted_ms < FIRST_SET_TIME_S * 1_000

    @property
    def is_far_behind(self) -> bool:
        return self.ahead_ms < -USUAL_STEP_BACK_MS

    @property
    def unusual_jumps(self) -> list[Jump]:
        return [jump for jump in self.jumps if jump.is_unusual] if self.ahead_ms > 0 else []

    @property
    def is_in_doubt(self) -> bool:
        """True if the clock is over a day behind the trusted time, or is ahead of it and has recently jumped ahead by
        over a week.

        A jump is recent until the cluster has run for a day since.
        """
        return self.is_far_behind or any(jump.ignored_for_ms for jump in self.unusual_jumps)

    @property
    def has_new_jump_of_days(self) -> bool:
        """True if the clock is ahead of the trusted time, and there is a jump of more than a day that is less than a
        day of running time old.
        """
        return self.ahead_ms > 0 and any(jump.length_ms > DAY_MS and jump.ignored_for_ms for jump in self.jumps)

    def after(self, running_ms: int, clock_ms: int) -> TimeBase:
        """Return the time base for a new reading of the clock, which was taken after `running_ms` more running time."""
        if clock_ms < self.trusted_ms - TOLERANCE_MS:
            # The jumps stay. Otherwise a board that boots in 1970 each morning would never let one last a day.
            return replace(self, clock_ms=clock_ms)
        unexplained_ms = clock_ms - self.trusted_ms - running_ms
        jumps: list[Jump] = []
        for jump in self.jumps:
            # A clock that was set back undoes the newest jumps.
            lasting_ms = min(jump.length_ms, unexplained_ms)
            unexplained_ms -= lasting_ms
            jumps.append(jump._replace(length_ms=lasting_ms).after(running_ms))
        jumps.append(Jump(unexplained_ms))
        if self.was_never_set:
            # To catch up with decades gradually would take years, in which no point with a right time would expire.
            jumps = [jump for jump in jumps if jump.ignored_for_ms]
        jumps = _bounded([jump for jump in jumps if jump.length_ms > TOLERANCE_MS])
        trusted_ms = max(self.trusted_ms, clock_ms - sum(jump.length_ms for jump in jumps))
        return TimeBase(clock_ms, trusted_ms, tuple(jumps), self.number)

    def payload_after(self, stored: TimeBase | None) -> Payload:
        """Return the TIME_BASE log entry that replaces the `stored` time base by this one, with the next number."""
        return Payload(EntryKind.TIME_BASE, replace(self, number=_number_after(stored)).encode())

    def check_follows(self, stored: TimeBase | None) -> None:
        if self.number != _number_after(stored):
            raise ChangeRunning("the cluster has recorded its time meanwhile, so nothing has changed: try again")

    def encode(self) -> bytes:
        return i64(self.clock_ms) + i64(self.trusted_ms) + each(self.jumps, _encode_jump) + i64(self.number)

    @classmethod
    def read(cls, reader: PayloadReader) -> TimeBase:
        base = cls(reader.i64(), reader.i64(), reader.each(lambda: _read_jump(reader), 17), reader.i64())
        if len(base.jumps) > JUMPS_MAX_COUNT:
            raise MalformedInput(f"a time base with {len(base.jumps)} jumps")
        return base


class KnownBase(NamedTuple):
    """A time base, and the monotonic time at which this node learned of it.

    The monotonic time that has passed since counts as time for which the cluster has run.
    """

    base: TimeBase
    known_at_ms: int

    def at(self, now_ms: int, clock_ms: int) -> TimeBase:
        return self.base.after(now_ms - self.known_at_ms, clock_ms)


def _number_after(stored: TimeBase | None) -> int:
    return 1 if stored is None else stored.number + 1


def _bounded(jumps: list[Jump]) -> list[Jump]:
    """Limit the clock jumps to `JUMPS_MAX_COUNT`, by merging the two adjacent jumps with the smallest total length.

    The merged jump has the age of the newer one.
    """
    if len(jumps) <= JUMPS_MAX_COUNT:
        return jumps
    at = min(range(len(jumps) - 1), key=lambda at: jumps[at].length_ms + jumps[at + 1].length_ms)
    older, newer = jumps[at : at + 2]
    return [*jumps[:at], newer._replace(length_ms=older.length_ms + newer.length_ms), *jumps[at + 2 :]]


def _encode_jump(jump: Jump) -> bytes:
    """Encode a jump of the clock.

    The last byte is a constant flag for release 0.6.0. It makes that release use `USUAL_JUMP_MS`, as this one does, to
    decide whether the jump is unusual.
    """
    return i64(jump.length_ms) + i64(jump.age_ms) + bytes((True,))


def _read_jump(reader: PayloadReader) -> Jump:
    jump = Jump(reader.i64(), reader.i64())
    reader.boolean()
    if jump.length_ms <= 0 or jump.age_ms < 0:
        raise MalformedInput(f"a jump of the clock with the length {jump.length_ms} and the age {jump.age_ms}")
    return jump
