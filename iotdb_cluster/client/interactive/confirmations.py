"""Counts what a statement would delete or replace, so that the prompt and the console can ask first."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from time import time_ns
from typing import NamedTuple

from iotdb_cluster.client.interactive.schema_lookup import SchemaLookup, parsed
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.sql import statements as sql
from iotdb_cluster.sql.tree import Query
from iotdb_cluster.types.messages.wording import counted, duration_in_words, plural
from iotdb_cluster.types.paths import WILDCARD, split_series
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.plans import FOR_EVER
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME
from iotdb_cluster.types.ttl_rules import rule_for

MOST_COUNTED_SERIES = 100_000
"""To count the points of more series would keep the user waiting for too long."""

_TAG_KEYS_WARNING = (
    "This drops the tag keys of the matching measurements that have no series, which cannot be undone. If anybody "
    "writes them again with other tags, continuous queries mix old and new results, grants cover other lines, and "
    "restore --merge refuses older backups."
)


@dataclass(frozen=True, slots=True)
class Confirmation:
    """What a statement would delete or replace. Without any series, there is no need to ask."""

    series: int
    message: str


class _Removal(NamedTuple):
    """The points that a statement removes: from `first` to `last`, in the matching series that `chosen` accepts.

    Without `chosen`, all matching series are meant.
    """

    patterns: Sequence[str]
    first: int = LEAST_TIME
    last: int = GREATEST_TIME
    chosen: Callable[[str], bool] | None = None


class _Count(NamedTuple):
    """How many series and points a statement would remove, in the form that its message needs."""

    series: int
    points: str
    """The number of removed points in words, such as `5 of 20 points`."""
    remark: str = ""
    """A sentence about the points that are not counted."""


def confirmation_for(session: InternalSession, text: str) -> Confirmation | None:
    """Return what to tell the user before a statement that may destroy points, series or tag keys runs.

    A change of a data type also gets a `Confirmation` if it may affect continuous queries or pipes. Returns None for
    other statements, and for a text that does not parse. A deletion that matches nothing gets a `Confirmation` with 0
    series.

    Raises `RequestError` if the series cannot be counted.
    """
    schema = SchemaLookup(session)
    statement = parsed(text, schema.rules, session)
    confirmation = _confirmation_of(statement, text, session, schema)
    if confirmation is None:
        return None
    return replace(confirmation, message=" ".join([confirmation.message, *_left_out(statement, schema)]))


def _left_out(statement: sql.Statement | None, schema: SchemaLookup) -> list[str]:
    """Return a sentence for each path of a statement that leaves out parts of its database or measurement."""
    match statement:
        case sql.DeleteData(patterns) | sql.DeleteByValue(sql.DeleteData(patterns)) | sql.DeleteTimeseries(patterns):
            matches_below = schema.rules.matches_below
        case sql.DropDatabases(patterns):
            matches_below = True
        case sql.SetTtl(path) | sql.StatementSequence((_, sql.SetTtl(path))):
            patterns, matches_below = (path,), path in schema.databases([path])
        case _:
            return []
    return [f"The path {sentence}." for sentence in schema.left_out(patterns, matches_below=matches_below)]


def _confirmation_of(
    statement: sql.Statement | None, text: str, session: InternalSession, schema: SchemaLookup
) -> Confirmation | None:
    match statement:
        case sql.DeleteData(patterns, first, last):
            count = _count(schema, _Removal(patterns, first, last))
            message = f"This deletes {count.points} of {count.series:,} series."
            return _confirmation(count, message, _effects_of(session, text))
        case sql.DeleteByValue(sql.DeleteData(patterns)):
            return Confirmation(schema.count(patterns), _of_value_delete(session, text))
        case sql.DeleteTimeseries(patterns):
            count = _count(schema, _Removal(patterns))
            message = f"This deletes {count.series:,} series with {count.points}."
            return _confirmation(count, message, _effects_of(session, text))
        case sql.SetDataType(pattern, data_type) if effects := _effects_of(session, text):
            series = schema.count([pattern])
            message = f"This widens up to {series:,} series to {data_type}, which cannot be undone."
            return Confirmation(series, " ".join([message, *effects]))
        case sql.DropDatabases(patterns):
            databases = schema.databases(patterns)
            count = _count(schema, _Removal([schema.below(each) for each in databases]))
            what = f"{counted(len(databases), 'database')} with {count.series:,} series and {count.points}"
            return _confirmation(count, f"This deletes {what}.")
        case sql.DropUnusedTagKeys():
            return Confirmation(1, _TAG_KEYS_WARNING)
        case sql.SetTtl(path, ttl_ms) | sql.StatementSequence((_, sql.SetTtl(path, ttl_ms))) if ttl_ms != FOR_EVER:
            return _of_ttl(session, schema, path, ttl_ms)
        case sql.UnsetTtl(path):
            return _of_ttl(session, schema, path, None)
        case sql.AcceptClock(time) if time is not None:
            return _of_accepted_clock(session, schema, time)
        case Query(into=into) if into:
            return _of_into(session, text)
    return None


def _explained(session: InternalSession, text: str) -> list[str]:
    """Return the rows of EXPLAIN CHANGES for a deletion or a change of type, as whole sentences for the user."""
    with session.query(f"EXPLAIN CHANGES {text}") as result:
        return [f"{effect[0].upper()}{effect[1:]}." for (effect,) in result]


def _of_value_delete(session: InternalSession, text: str) -> str:
    """Ask the node how many points a DELETE on values would remove, and what would follow it."""
    try:
        return " ".join(_explained(session, text))
    except RequestError as error:
        if error.code in (StatusCode.SQL_PARSE_ERROR, StatusCode.NO_PERMISSION_ERROR):
            raise
        return f"This deletes the points that fulfil the condition. They could not be counted: {error.message}."


def _effects_of(session: InternalSession, text: str) -> list[str]:
    """Ask the node how a statement would affect continuous queries and pipes. Returns whole sentences for the user."""
    try:
        return _explained(session, text)
    except RequestError as error:
        if error.code == StatusCode.NO_PERMISSION_ERROR:
            return []  # The statement itself will be refused.
        return [f"It is unknown whether continuous queries or pipes follow this: {error.message}."]


def _of_into(session: InternalSession, text: str) -> Confirmation | None:
    """Count the points that a SELECT INTO would replace by other values.

    Returns None if the count shows that the INTO only adds points, or writes the same values again.
    """
    try:
        with session.query(f"EXPLAIN CHANGES {text}") as result:
            counts = [different for _, points, _, different in result if points]
    except RequestError as error:
        if error.code in (StatusCode.SQL_PARSE_ERROR, StatusCode.NO_PERMISSION_ERROR, StatusCode.PATH_NOT_EXIST_ERROR):
            raise
        return Confirmation(1, f"This may replace points. They could not be counted: {error.message}.")
    replaced = [count for count in counts if count]
    unreadable = counts.count(None)
    sentences = []
    if replaced:
        total = sum(replaced)
        sentences.append(
            f"This replaces {total:,} {plural(total, 'point')} of {len(replaced):,} series by other values."
        )
    if unreadable:
        sentences.append(f"This may replace points of {unreadable:,} series that you may not read.")
    return Confirmation(len(replaced) + unreadable, " ".join(sentences)) if sentences else None


def _confirmation(count: _Count, message: str, effects: Sequence[str] = ()) -> Confirmation:
    return Confirmation(count.series, " ".join(filter(None, [message, count.remark, *effects])))


def _of_ttl(session: InternalSession, schema: SchemaLookup, path: str, ttl_ms: int | None) -> Confirmation | None:
    """Count the points that setting the TTL of a path would delete now.

    Without `ttl_ms`, the path's rule is removed. That deletes points if a shorter rule above it takes over.
    """
    above, rules = path.removesuffix(BELOW), schema.ttl_rules()
    is_database = bool(schema.databases([above])) and WILDCARD not in above
    own = {above, above + BELOW} if is_database else {path}
    if ttl_ms is None:
        others = {rule: time for rule, time in rules.items() if rule not in own}
        ttl_ms = others.get(rule_for(path, others), FOR_EVER)
        if ttl_ms >= min((rules[rule] for rule in own if rule in rules), default=0):
            return None
    known = {*rules, *own}
    is_device = path == above and not is_database
    removal = _Removal(
        [f"{path}.{WILDCARD}" if is_device else schema.below(above)],
        last=session.precision.from_ns(max(LEAST_TIME, time_ns() - ttl_ms * 1_000_000)) - 1,
        chosen=lambda series: rule_for(split_series(series)[0], known) in own,
    )
    count = _count(schema, removal)
    return _confirmation(
        count,
        f"This deletes {count.points} of {count.series:,} series now, and from then on every point that is older "
        f"than {duration_in_words(ttl_ms)}.",
    )


def _of_accepted_clock(session: InternalSession, schema: SchemaLookup, time: int) -> Confirmation:
    """Count the points that expire if the cluster accepts a new time.

    The message has a sentence for each TTL that applies to some series.
    """
    rules = schema.ttl_rules()
    series = 0
    sentences: list[str] = []
    for ttl_ms in sorted(set(rules.values()) - {FOR_EVER}):
        last = max(LEAST_TIME, time - ttl_ms * session.precision.per_ms - 1)
        count = _count(schema, _removal_by_ttl(schema, rules, ttl_ms, last))
        if count.series:
            series += count.series
            sentence = f"The TTL of {duration_in_words(ttl_ms)} deletes {count.points} of {count.series:,} series now."
            sentences.append(_confirmation(count, sentence).message)
    return Confirmation(series, " ".join(sentences))


def _removal_by_ttl(schema: SchemaLookup, rules: Mapping[str, int], ttl_ms: int, last: int) -> _Removal:
    own = {rule for rule, length_ms in rules.items() if length_ms == ttl_ms}
    patterns = sorted({schema.below(rule.removesuffix(BELOW)) for rule in own})
    return _Removal(patterns, last=last, chosen=lambda series: rule_for(split_series(series)[0], rules) in own)


def _count(schema: SchemaLookup, removal: _Removal) -> _Count:
    """Count the series and points of a removal.

    If the points cannot be counted, the remark says why, because that must not keep the user from deleting them.
    """
    series = schema.count(removal.patterns)
    is_all = (removal.first, removal.last) == (LEAST_TIME, GREATEST_TIME)
    uncounted = "all points" if is_all else "some or all points"
    if series > MOST_COUNTED_SERIES:
        return _Count(series, uncounted, "There are too many series to count their points.")
    try:
        totals = schema.points(removal.patterns)
        removed = totals if is_all else schema.points(removal.patterns, removal.first, removal.last)
    except RequestError as error:
        return _Count(series, uncounted, f"The points could not be counted: {error.message}.")
    chosen = list(filter(removal.chosen, totals))
    total = _sum(totals, chosen)
    points = f"{total:,} {plural(total, 'point')}"
    points = f"all {points}" if is_all and total > 1 else points
    if not is_all:
        points = f"{_sum(removed, chosen):,} of {points}"
    unreadable = series - len(totals)
    if unreadable <= 0:
        return _Count(len(chosen), points)
    remark = f"You may not read {unreadable:,} of these series, so their points are not counted."
    return _Count(len(chosen) + unreadable, f"at least {points.removeprefix('all ')}", remark)


def _sum(counts: Mapping[str, int], series: Sequence[str]) -> int:
    return sum(counts.get(path, 0) for path in series)
