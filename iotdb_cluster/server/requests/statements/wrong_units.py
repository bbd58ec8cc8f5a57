"""Refuses a TTL or a time bound whose number is probably in the wrong unit, and would delete or select far too much.

Clients of IoTDB 0.10 and programs that copy data are never refused (`types/client_kinds.py`).
"""

import re
from collections.abc import Callable, Sequence
from datetime import UTC

from iotdb_cluster.columns.mistaken_units import UNIT_WORDS, UNITS_NS, recent_years
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.doubts import DoubtfulStatement
from iotdb_cluster.server.query.newest_times import newest_times
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.requests.statements.update_context import UpdateContext
from iotdb_cluster.sql.rules import Rules
from iotdb_cluster.sql.slips import BareTime, doubt_about_minutes
from iotdb_cluster.sql.statements import DeleteData, SetTtl
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.messages.wording import duration_in_words
from iotdb_cluster.types.plans import FOR_EVER

_HOUR_MS = 3_600_000
_DAY_IN_DIGITS = re.compile(r"((?:19|20)\d\d)(?:(0[1-9]|1[0-2])(0[1-9]|[12]\d|3[01])?)?")
"""Matches a year, a month or a day, such as 2026, 202612 and 20261231."""


def check_ttl_unit(update: UpdateContext, statement: SetTtl) -> None:
    """Raise `DoubtfulStatement` for a TTL that was probably meant in another unit.

    A TTL without a unit counts milliseconds, and must be a whole number of hours. Seconds or days hardly ever are one.
    Many users take `m` for months. Programs that were written for IoTDB use it, so they may from an hour up.
    """
    kind, written, ttl_ms = update.session.kind, statement.written, statement.ttl_ms
    if not kind.refuses_slips or ttl_ms == FOR_EVER:
        return
    if written.isdecimal() and (not ttl_ms or ttl_ms % _HOUR_MS):
        raise DoubtfulStatement(
            f"the TTL {written} has no unit, and would keep points for {duration_in_words(ttl_ms)}. "
            "Add one of y, mo, w, d, h, s and ms, as in 30d, or write INF to keep points forever"
        )
    if (kind is ClientKind.TOOL or ttl_ms < _HOUR_MS) and (doubt := doubt_about_minutes(written)):
        raise DoubtfulStatement(f"the TTL was not changed, because {doubt}")


def note_on_bare_ttl(update: UpdateContext, statement: SetTtl) -> str:
    """Return a sentence that states the duration of a TTL without a unit, and otherwise ""."""
    written, ttl_ms = statement.written, statement.ttl_ms
    if not (update.session.kind.refuses_slips and written.isdecimal()) or ttl_ms == FOR_EVER:
        return ""
    return f"the TTL {written} counts milliseconds, so points are kept for {duration_in_words(ttl_ms)}"


async def check_bounds(update: UpdateContext, statement: DeleteData, rules: Rules) -> None:
    """Raise `DoubtfulStatement` if a bound of a deletion looks like a date in digits, or a time in another unit.

    A bound that was written as a date always passes. That is how to delete points that were stored in a wrong unit.
    """
    node, bounds = update.node, statement.bare_times
    if not update.session.kind.refuses_slips:
        return
    if bounds is None:
        bounds = BareTime(statement.first), BareTime(statement.last)
    doubt = doubt_about_bare_times(node, update.session, bounds)
    if doubt and await has_present_points(node, update.new_context, statement.patterns, rules):
        raise DoubtfulStatement(f"nothing was deleted, because {doubt}")


async def has_present_points(
    node: NodeParts, new_context: Callable[[], QueryContext], patterns: Sequence[str], rules: Rules
) -> bool:
    """Tell whether a series of these patterns has a point with a real date, so that it does not count from zero."""
    is_present = node.precision.elapsed_max.__lt__
    return any(map(is_present, (await newest_times(node, new_context, patterns, rules, is_present)).values()))


def doubt_about_bare_times(node: NodeParts, session: Session, times: Sequence[BareTime]) -> str:
    """Return a message about the first number that is a slip unless its series count from zero, or "" if none is."""
    precision = node.precision
    for time in times:
        if time.date_text or not precision.elapsed_max < time.value <= precision.latest:
            meaning, meant = _other_meaning(node, session, time)
            if meaning:
                read = exact_time_text(time.value, UTC, precision) or "after the year 9999"
                return (
                    f"the time {time.date_text or time.value} looks like {meaning}. This cluster counts "
                    f"{UNIT_WORDS[precision]} since 1970, so that time is {read}. Write it as a date, such as {meant}"
                )
    return ""


def _other_meaning(node: NodeParts, session: Session, time: BareTime) -> tuple[str, str]:
    """Return what a number looks like, and the date that it may stand for. Both are empty if it is a plain time."""
    if time.date_text:
        year = re.search(r"\d{4}", time.date_text)
        return "a date, but is computed as a number", f"{year[0] if year else 2026}-12-31"
    digits, precision = str(time.value), node.precision
    if day := _DAY_IN_DIGITS.fullmatch(digits):
        return "a date that is written as digits" if day[2] else "a year", "-".join(day.groups("01"))
    recent = recent_years(node.context.clock.wall_ns())
    if unit := recent.other_unit(time.value, precision):
        meant = exact_time_text(precision.from_ns(time.value * UNITS_NS[unit]), zone_of(session.time_zone), precision)
        return f"{UNIT_WORDS[unit]} since 1970", str(meant)
    if recent.has_digit_date(time.value):
        clock = digits[8:14].ljust(6, "0")
        day_text = f"{digits[:4]}-{digits[4:6]}-{digits[6:8]}"
        return "a date that is written as digits", f"{day_text}T{clock[:2]}:{clock[2:4]}:{clock[4:]}"
    return "", ""
