"""Tells the operator about lines of one request that have overwritten each other. The sender gets no error for them."""

import time

import structlog
from prometheus_client import CollectorRegistry, Counter

from iotdb_cluster.apps.gateway.requests import Call
from iotdb_cluster.apps.gateway.sessions import PooledSession
from iotdb_cluster.apps.line_protocol.overwrites import Overwrites
from iotdb_cluster.types.helpers.bounded_cache import BoundedCache
from iotdb_cluster.types.messages.overwrites import advice_on_lines

log = structlog.get_logger()

LOG_PAUSE_S = 60.0
"""The least time between two log entries for one user and address, because a collector repeats its mistake."""
_SENDERS_MAX_COUNT = 1_000


class OverwriteReporter:
    """Reports overwritten points in the log, in a metric, and to the node for `status`. Any thread may use it."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._points = Counter(
            "iotdb_http_overwritten_points",
            "Points in line protocol that a later line of the same request has overwritten with another value.",
            registry=registry,
        )
        self._logged_at_s: BoundedCache[tuple[str, str], float] = BoundedCache(_SENDERS_MAX_COUNT)

    def report(self, call: Call, session: PooledSession, overwrites: Overwrites) -> None:
        self._points.inc(overwrites.points)
        session.report_overwrites(overwrites.points, overwrites.finer_unit)
        sender = call.account.user, call.client
        now_s = time.monotonic()
        logged_at_s = self._logged_at_s.get(sender)
        if logged_at_s is not None and now_s - logged_at_s < LOG_PAUSE_S:
            return
        self._logged_at_s.put(sender, now_s)
        log.warning(
            "points_overwritten",
            points=overwrites.points,
            series=overwrites.series,
            lines=overwrites.lines,
            user=call.account.user,
            client=call.client,
            remedy=advice_on_lines(session.precision, overwrites.finer_unit),
        )
