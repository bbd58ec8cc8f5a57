"""Refuses a TTL or a deletion whose number is probably in the wrong unit, and would then delete far too much.

Clients of IoTDB 0.10 are never refused, because they keep the behaviour of that release.
"""

import re
from datetime import UTC

from iotdb_cluster.server.query.doubts import DoubtfulStatement
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql.statements import DeleteData, SetTtl
from iotdb_cluster.storage.columns.mistaken_units import UNIT_WORDS, UNITS_NS, recent_range
from iotdb_cluster.types.dates.datetimes import datetime_at, exact_time_text
from iotdb_cluster.types.dates.digit_dates import digit_date_format
from iotdb_cluster.types.messages.wording import duration_in_words
from iotdb_cluster.types.precision import Precision

LEAST_BARE_TTL_MS = 3_600_000
"""The shortest TTL that may be written without a unit. A smaller one was probably meant as days, hours or seconds."""

_MINUTES = re.compile(r"(?<![0-9h])([0-9]+)m(?![os])", re.IGNORECASE)
"""Matches minutes that may be meant as months. Those after hours, as in `1h30m`, cannot."""


def check_ttl_unit(update: UpdateContext, statement: SetTtl) -> None:
    """Raise `DoubtfulStatement` for a short TTL without a unit.

    A guarded session must always give a unit, and not `m`, which many users take for months.
    """
    session, written = update.session, statement.written
    if session.rules.is_strict:
        return
    if written.isdecimal() and (session.is_guarded or statement.ttl_ms < LEAST_BARE_TTL_MS):
        raise DoubtfulStatement(
            f"the TTL {written} has no unit, and would keep points for {duration_in_words(statement.ttl_ms)}. "
            "Add one of y, mo, w, d, h, s and ms, as in 30d, or write INF to keep points forever"
        )
    if session.is_guarded and (minutes := _MINUTES.search(written)):
        count, before, after = int(minutes[1]), written[: minutes.start()], written[minutes.end() :]
        raise DoubtfulStatement(
            f"the unit m in the TTL {written} is easily taken for months, but means minutes. "
            f"Write {before}{count}mo{after} for months, or {before}{60 * count}s{after} for minutes"
        )


def check_bounds(update: UpdateContext, statement: DeleteData) -> None:
    """Raise `DoubtfulStatement` if a bound of a deletion is a recent date in another unit, or in digits.

    A bound that was written as a date always passes. That is how to delete points that were stored in a wrong unit.
    """
    if update.session.rules.is_strict:
        return
    precision, now_ns = update.node.precision, update.node.context.clock.wall_ns()
    bounds = (statement.first, statement.last) if statement.numeric_bounds is None else statement.numeric_bounds
    for bound in bounds:
        if meaning := _other_meaning(bound, precision, now_ns):
            date = exact_time_text(bound, UTC, precision) or "after the year 9999"
            raise DoubtfulStatement(
                f"nothing was deleted, because the time {bound} looks like {meaning}. This cluster counts "
                f"{UNIT_WORDS[precision]} since 1970, so that time is {date}. "
                "Give the time as a date, as in DELETE FROM ... WHERE time < 2024-03-13T08:00:00"
            )


def _other_meaning(number: int, precision: Precision, now_ns: int) -> str | None:
    """Describe the recent date that a number stands for if it is not read in the cluster's unit, or return None."""
    for unit, unit_ns in UNITS_NS.items():
        if unit != precision and number in recent_range(unit_ns, now_ns):
            return f"{UNIT_WORDS[unit]} since 1970"
    if digit_date_format(number):
        seconds = recent_range(UNITS_NS["s"], now_ns)
        first, last = (f"{datetime_at(end, UTC):%Y%m%d}" for end in (seconds.start, seconds.stop))
        if first <= str(number)[:8] <= last:
            return "a date that is written as digits"
    return None
