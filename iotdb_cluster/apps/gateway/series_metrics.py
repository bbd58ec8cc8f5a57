"""Serves the newest value of each series as a metric, so that Prometheus can raise alarms (docs/alarms.md)."""

import json
import re
import time
from collections.abc import Iterable, Mapping
from http import HTTPStatus
from itertools import islice
from operator import attrgetter
from typing import NamedTuple

from prometheus_client import CollectorRegistry
from prometheus_client.core import Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector
from starlette.responses import Response

from iotdb_cluster.apps.gateway.names import sql_nodes
from iotdb_cluster.apps.gateway.requests import Call, HttpRefused
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.types import second_series
from iotdb_cluster.types.client_kinds import ClientKind
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of, split_series, stored_path

SERIES_MAX_COUNT = 10_000
"""The maximum number of series in a response.

A request for more is refused rather than truncated, because a series that is left out could never raise its alarm.
"""
PATHS_MAX_COUNT = 32

_END_OF_PRESENT = "now() + 1m"
"""The latest timestamp that counts as the present, which allows for device clocks that are slightly ahead.

A later point is in the future, and must not hide the present value.
"""
_PATHS_OF_STATEMENT = 500
_NUMBER_TYPES = frozenset({"INT32", "INT64", "FLOAT", "DOUBLE"})
_TAKEN_LABELS = frozenset({"database", "device", "measurement", "job", "instance"})
"""The label names that a tag cannot have. Prometheus adds `job` and `instance` itself."""
_SUFFIXES_OF_VALUES = (second_series.NUMBER, second_series.INTEGER, second_series.BOOLEAN)
_TIME = attrgetter("time_s")


class _Point(NamedTuple):
    time_s: float
    value: float | None
    """The value of the point, or None if the series does not hold numbers or booleans."""


class _Series(NamedTuple):
    labels: dict[str, str]
    newest: _Point | None
    """The newest point that is not in the future, or None if there is none."""
    farthest: _Point | None
    """The latest of the points that are in the future, or None if there is none."""


def series_metrics(call: Call) -> Response:
    """Handle GET `/metrics/series?path=root.plant.**`, which returns metrics for the matching series.

    The parameter `path` may be repeated.
    """
    found: dict[tuple[str, str], _Series] = {}
    counts: dict[str, int] = {}
    with call.session(for_user_sql=True, kind=ClientKind.LIBRARY) as session:
        for pattern in _patterns_of(call):
            matched = _with_second_series(session, pattern)
            counts[pattern] = len(matched)
            found |= matched
            _check_count(len(found))
    registry = CollectorRegistry()
    registry.register(_SeriesCollector(list(found.values()), counts))
    encode, content_type = choose_encoder(call.request.headers.get("accept", ""))
    return Response(encode(registry), headers={"Content-Type": content_type})


def _patterns_of(call: Call) -> list[str]:
    patterns = [stored_path(text) for text in call.request.query_params.getlist("path")]
    if not 0 < len(patterns) <= PATHS_MAX_COUNT or not all(each.startswith(f"{ROOT}.") for each in patterns):
        raise HttpRefused(
            HTTPStatus.BAD_REQUEST, f"name the series by 1 to {PATHS_MAX_COUNT} patterns, as in ?path=root.plant.**"
        )
    for pattern in patterns:
        if "" in nodes_of(pattern) or ".".join(nodes_of(pattern)) != pattern:
            raise HttpRefused(HTTPStatus.BAD_REQUEST, f"the path {pattern[:80]!r} has an empty node")
    return patterns


def _check_count(count: int) -> None:
    if count > SERIES_MAX_COUNT:
        raise HttpRefused(
            HTTPStatus.BAD_REQUEST,
            f"the paths match more than {SERIES_MAX_COUNT:,} series: name only those that need alarms, or divide them "
            "among several jobs",
        )


def _with_second_series(session: InternalSession, pattern: str) -> dict[tuple[str, str], _Series]:
    """Return the matching series by device and measurement, each merged with its second series.

    A second series holds the values that do not fit the type of the original series. For example, an alarm rule for
    `temp` must also see the numbers that the MQTT subscriber has put into `temp__number`. A second series of strings,
    such as `temp__text`, is not merged.
    """
    found = _readable_series(session, pattern, _labels_by_series(session, pattern))
    seconds = dict(found)
    if not pattern.endswith("*"):
        for suffix in _SUFFIXES_OF_VALUES:
            wider = second_series.with_suffix(pattern, suffix)
            if labels := _labels_by_series(session, wider):
                seconds |= _readable_series(session, wider, labels)
    # Paths are spelled in several ways, as with `0` and 0__number. Labels are not.
    by_labels = {(each.labels["device"], each.labels["measurement"]): each for each in found.values()}
    for second in seconds.values():
        device, name = second.labels["device"], second.labels["measurement"]
        for suffix in _SUFFIXES_OF_VALUES:
            if name.endswith(suffix) and (own := name.removesuffix(suffix)):
                first = by_labels.get((device, own)) or _Series(second.labels | {"measurement": own}, None, None)
                by_labels[device, own] = _merged(first, second)
    return by_labels


def _merged(first: _Series, second: _Series) -> _Series:
    """Merge a series with one that holds its values of another type, such as `temp` with `temp__number`.

    The result has the newest point with a number or a boolean, and the latest future point. Strings do not count,
    because a sensor that sends only `ERR` is as good as silent.
    """
    with_values = [each for each in (first.newest, second.newest) if each is not None and each.value is not None]
    ahead = [each for each in (first.farthest, second.farthest) if each is not None]
    return _Series(first.labels, max(with_values, key=_TIME, default=None), max(ahead, key=_TIME, default=None))


def _readable_series(session: InternalSession, pattern: str, labels: dict[str, dict[str, str]]) -> dict[str, _Series]:
    """Return the newest points and the Prometheus labels of the matching series that the user may read, by path.

    `labels` has the labels of the series that SHOW TIMESERIES has listed.
    """
    *upper, last = sql_nodes(pattern)
    selection = f"{last} FROM {'.'.join([ROOT, *upper])}"
    # In this order, a point that stops being in the future meanwhile is found twice, and not never.
    future = _last_points(session, f"SELECT LAST {selection} WHERE time > {_END_OF_PRESENT}")
    present = _last_points(session, f"SELECT LAST {selection} WHERE time <= {_END_OF_PRESENT}")
    paths = present.keys() | future.keys()
    paths |= _readable_among(session, labels.keys() - paths)
    if not paths <= labels.keys():
        # The series may have been created between the statements.
        labels |= _labels_by_series(session, pattern)
        # Whoever may read a series also sees its labels, so a series that still has none was deleted meanwhile.
        paths &= labels.keys()
    return {path: _Series(labels[path], present.get(path), future.get(path)) for path in sorted(paths)}


def _readable_among(session: InternalSession, paths: set[str]) -> set[str]:
    """Return those of the paths that the user may read.

    SHOW also lists series that the user may not read, but a query without rows has a column only for each readable
    series.
    """
    below_root = [".".join(sql_nodes(stored_path(path))) for path in paths]
    readable: set[str] = set()
    for start in range(0, len(below_root), _PATHS_OF_STATEMENT):
        items = ", ".join(below_root[start : start + _PATHS_OF_STATEMENT])
        with session.query(f"SELECT {items} FROM {ROOT} WHERE time < 0 AND time > 0") as result:
            readable.update(result.columns)
    return readable & paths


def _last_points(session: InternalSession, statement: str) -> dict[str, _Point]:
    with session.query(statement) as result:
        rows = list(islice(result, SERIES_MAX_COUNT + 1))
    _check_count(len(rows))
    per_second = session.precision.per_second
    return {path: _Point(at / per_second, _number_of(text, type_name)) for at, path, text, type_name in rows}


def _labels_by_series(session: InternalSession, pattern: str) -> dict[str, dict[str, str]]:
    labels, written = {}, ".".join([ROOT, *sql_nodes(pattern)])
    with session.query(f"SHOW TIMESERIES {written} LIMIT {SERIES_MAX_COUNT + 1}") as listed:
        path_at, database_at, tags_at = map(listed.columns.index, ("Timeseries", "Database", "Tags"))
        for row in listed:
            labels[row[path_at]] = _labels_of(row[path_at], row[database_at], json.loads(row[tags_at] or "{}"))
    _check_count(len(labels))
    return labels


def _number_of(text: str, type_name: str) -> float | None:
    if type_name == "BOOLEAN":
        return float(text == "true")
    return float(text) if type_name in _NUMBER_TYPES else None


def _labels_of(path: str, database: str, tags: Mapping[str, str]) -> dict[str, str]:
    device, measurement = split_series(path)
    labels = {"database": database, "device": device, "measurement": name_of(measurement)}
    for key, value in sorted(tags.items()):
        name = re.sub(r"[^A-Za-z0-9_]", "_", key)
        while name in labels or name in _TAKEN_LABELS or not name[:1].isalpha():
            name = f"tag_{name}"
        labels[name] = value
    return labels


class _SeriesCollector(Collector):
    def __init__(self, series: list[_Series], counts: Mapping[str, int]) -> None:
        self._series = series
        self._counts = counts

    def collect(self) -> Iterable[Metric]:
        """Return the metrics of the series.

        The timestamp of a value is a separate metric, because Prometheus would ignore a sample whose own timestamp is
        old.
        """
        values = Metric("iotdb_series_value", "The newest value of a series. Booleans are 0 and 1.", "gauge")
        times = Metric("iotdb_series_time_seconds", "The time of the newest value, in seconds since 1970.", "gauge")
        empty = Metric("iotdb_series_empty", "1 for a series without a point up to now.", "gauge")
        ahead = Metric("iotdb_series_ahead_seconds", "How far the last point of a series is in the future.", "gauge")
        matched = Metric("iotdb_series_matched", "The number of readable series that a path matches.", "gauge")
        now_s = time.time()
        for labels, newest, farthest in self._series:
            if newest is None:
                empty.add_sample(empty.name, labels, 1)
            else:
                times.add_sample(times.name, labels, newest.time_s)
                if newest.value is not None:
                    values.add_sample(values.name, labels, newest.value)
            if farthest is not None:
                ahead.add_sample(ahead.name, labels, round(farthest.time_s - now_s))
        for pattern, count in self._counts.items():
            matched.add_sample(matched.name, {"path": pattern}, count)
        return values, times, empty, ahead, matched
