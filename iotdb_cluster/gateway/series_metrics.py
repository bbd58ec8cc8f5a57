"""The newest value of each series as metrics, so that Prometheus can raise alarms (docs/alarms.md)."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from http import HTTPStatus
from itertools import islice
from typing import NamedTuple

from prometheus_client import CollectorRegistry
from prometheus_client.core import Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector
from starlette.responses import Response

from iotdb_cluster.client.session import Session
from iotdb_cluster.gateway.names import sql_nodes
from iotdb_cluster.gateway.requests import Call, HttpRefused
from iotdb_cluster.types.paths import ROOT, name_of, nodes_of, split_series, stored_path

SERIES_MAX_COUNT = 10_000
"""More are refused rather than cut off, because a series that is left out could never raise its alarm."""
PATHS_MAX_COUNT = 32

_NUMBER_TYPES = frozenset({"INT32", "INT64", "FLOAT", "DOUBLE"})
_TAKEN_LABELS = frozenset({"database", "device", "measurement", "job", "instance"})
"""Prometheus adds the last two itself."""


class _Newest(NamedTuple):
    labels: dict[str, str]
    time_s: float
    value: float | None
    """None for a series whose values are no numbers."""


def series_metrics(call: Call) -> Response:
    """GET `/metrics/series?path=root.plant.**`. The parameter may be repeated."""
    with call.session(for_user_sql=True) as session:
        found: dict[str, _Newest] = {}
        for pattern in _patterns_of(call):
            found |= _newest_points(session, pattern)
            _check_count(len(found))
    registry = CollectorRegistry()
    registry.register(_SeriesCollector(list(found.values())))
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


def _newest_points(session: Session, pattern: str) -> Iterator[tuple[str, _Newest]]:
    """The matching series that the user may read, and that have a point."""
    labels = _labels_by_series(session, pattern)
    *upper, last = sql_nodes(pattern)
    with session.query(f"SELECT LAST {last} FROM {'.'.join([ROOT, *upper])}") as result:
        points = list(islice(result, SERIES_MAX_COUNT + 1))
    _check_count(len(points))
    if any(path not in labels for _, path, _, _ in points):
        # The series may have been created between the two statements.
        labels |= _labels_by_series(session, pattern)
    for time, path, text, type_name in points:
        if path not in labels:
            # Its alarm would never fire if it were left out.
            raise HttpRefused(
                HTTPStatus.FORBIDDEN, f"the labels of {path} need the privilege READ_SCHEMA: grant READ, which has it"
            )
        yield path, _Newest(labels[path], time / session.precision.per_second, _number_of(text, type_name))


def _labels_by_series(session: Session, pattern: str) -> dict[str, dict[str, str]]:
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
    def __init__(self, points: list[_Newest]) -> None:
        self._points = points

    def collect(self) -> Iterable[Metric]:
        """The time is a metric of its own. Prometheus would ignore a sample whose own timestamp is old."""
        values = Metric("iotdb_series_value", "The newest value of a series. Booleans are 0 and 1.", "gauge")
        times = Metric("iotdb_series_time_seconds", "The time of the newest value, in seconds since 1970.", "gauge")
        for labels, time_s, value in self._points:
            times.add_sample(times.name, labels, time_s)
            if value is not None:
                values.add_sample(values.name, labels, value)
        return values, times
