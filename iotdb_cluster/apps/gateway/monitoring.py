"""Serves health checks like those of etcd, and metrics for Prometheus.

These routes need no login. They report on the first node in the gateway's settings, which usually runs on the same
machine. There are two exceptions: `/health` also tries the other nodes, because it tells whether this gateway can serve
requests, and the metrics of problems cover the whole cluster.
"""

from collections.abc import Iterable, Iterator, Mapping
from http import HTTPStatus
from itertools import accumulate

from prometheus_client import CollectorRegistry
from prometheus_client.core import Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector
from starlette.responses import JSONResponse, PlainTextResponse, Response

from iotdb_cluster.apps.gateway.health_checks import LIVE, READY, Check
from iotdb_cluster.apps.gateway.requests import Call
from iotdb_cluster.apps.gateway.surveys import Surveyor
from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import NoLeader, RequestError
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.problem import Severity
from iotdb_cluster.types.status.report import SECONDS, Report, Sample, group_name

VERSION_FOR_INFLUX = "2.7.0"


class Monitoring(Collector):
    """The HTTP handlers for health checks and metrics."""

    def __init__(self, nodes: tuple[Address, ...], surveyor: Surveyor, registry: CollectorRegistry) -> None:
        self._nodes = nodes
        self._surveyor = surveyor
        self._registry = registry
        registry.register(self)

    def live(self, call: Call) -> Response:
        """Handle GET `/livez`, which succeeds if the node responds."""
        return self._checked(call, LIVE)

    def ready(self, call: Call) -> Response:
        """Handle GET `/readyz`, which succeeds if the node is ready to serve requests.

        It fails as soon as the node is told to stop, which is before its ports close. A request may exclude that check,
        or select only another one.
        """
        return self._checked(call, READY)

    def health(self, call: Call) -> Response:
        """Handle GET `/health`, which succeeds if any node in the gateway's settings is ready.

        The response has the fields of both etcd and InfluxDB. With `serializable=true`, a node only has to respond, and
        needs no majority.
        """
        checks = LIVE if call.parameter("serializable") == "true" else READY
        reason = ""
        for node in self._nodes:
            try:
                report = ask_health(node, confirm=checks is READY)
                faults = [fault for check in checks if (fault := check.fault(report))]
            except RequestError as error:
                faults = [error.message]
            if not faults:
                return JSONResponse(_health("true", "", "pass", "ready for queries and writes"))
            reason = reason or faults[0]
        return JSONResponse(_health("false", reason, "fail", reason), HTTPStatus.SERVICE_UNAVAILABLE)

    def metrics(self, call: Call) -> Response:
        """Handle GET `/metrics`, which returns the metrics for Prometheus."""
        encode, content_type = choose_encoder(call.request.headers.get("accept", ""))
        return Response(encode(self._registry), headers={"Content-Type": content_type})

    def collect(self) -> Iterable[Metric]:
        """Return the metrics of the node and the problems of its cluster. The registry calls this for each scrape."""
        try:
            report = ask_health(self._nodes[0], confirm=True)
        except RequestError:
            return _families([Sample("up", {}, 0), *self._problems(None)])
        return _families([Sample("up", {}, 1), *_gauges(report), *report.samples, *self._problems(report)])

    def _problems(self, own: Report | None) -> Iterator[Sample]:
        """Yield the samples that count and name the problems of the cluster.

        If the problems are unknown, yield nothing, because a count of 0 would claim that there are none.
        """
        try:
            survey = self._surveyor.survey_without_login(own)
        except NoLeader:
            return
        problems = find_problems(survey)
        for severity in Severity:
            yield Sample("problems", {"severity": severity}, sum(each.severity is severity for each in problems))
        # The message is no label: its values change, and each change would begin a new series.
        for kind, severity, subject in dict.fromkeys((each.kind, each.severity, each.subject) for each in problems):
            yield Sample("problem", {"kind": kind, "severity": severity, "subject": subject}, 1)

    def _checked(self, call: Call, checks: tuple[Check, ...]) -> Response:
        wanted = call.request.path_params.get("check")
        excluded = call.request.query_params.getlist("exclude")
        chosen = [check for check in checks if check.name not in excluded and wanted in (None, check.name)]
        if wanted is not None and not chosen:
            names = ", ".join(check.name for check in checks)
            return PlainTextResponse(f"unknown check {wanted}, expected one of {names}\n", HTTPStatus.NOT_FOUND)
        try:
            report = ask_health(self._nodes[0], confirm=any(check.name == "linearizable_read" for check in chosen))
        except RequestError as error:
            return PlainTextResponse(f"[-]serializable_read failed: {error.message}\n", HTTPStatus.SERVICE_UNAVAILABLE)
        faults = {check.name: check.fault(report) for check in chosen}
        lines = [f"[-]{name} failed: {fault}" if fault else f"[+]{name} ok" for name, fault in faults.items()]
        if any(faults.values()):
            return PlainTextResponse("\n".join([*lines, ""]), HTTPStatus.SERVICE_UNAVAILABLE)
        return PlainTextResponse("\n".join([*lines, "ok", ""]) if "verbose" in call.request.query_params else "ok\n")


def _health(health: str, reason: str, status: str, message: str) -> Mapping[str, object]:
    influx = {"name": "influxdb", "message": message, "status": status, "checks": [], "version": VERSION_FOR_INFLUX}
    return {"health": health, "reason": reason, **influx}


# -- metrics -----------------------------------------------------------------------------------------------------------

MEANINGS = {
    "up": "1 if the node responds.",
    "info": "Always 1. The labels name the node, its cluster and its release.",
    "ready": "1 if every check of /readyz passes.",
    "problems": "Number of problems in the whole cluster. Each has a series iotdb_problem{kind,severity,subject}.",
    "problem": "1 for each problem in the whole cluster. Missing while there is none.",
    "cluster_nodes": "Nodes of the cluster.",
    "slots": "Slots that the node's own group owns.",
    "slots_to_move": "Slots that will move to another group.",
    "disk_free_bytes": "Free space on the disk of the data directory.",
    "disk_reserve_bytes": "With less free disk the node refuses writes.",
    "quorum_seconds": "How long a majority took to confirm the leader of the meta group.",
    "has_leader": "1 if the node knows a leader of the group.",
    "is_leader": "1 if the node leads the group.",
    "term": "Raft term; each election raises it.",
    "committed_index": "Last committed entry that the node knows.",
    "applied_index": "Last applied entry.",
    "pending_entries": "Entries of the log that are not applied yet.",
    "log_sync_seconds": "Duration of the syncs of the Raft log. Every write waits for one on a majority.",
    "call_seconds": "Duration of requests to the node.",
    "calls_refused_total": "Requests that failed, by status code.",
    "requests_waiting": "Large requests and heavy statements that wait for their turn.",
    "peer_round_trip_seconds": "Time until another node responds to a heartbeat.",
    "backup_age_seconds": "Time since the last backup of the running cluster. Missing before the first one.",
    "continuous_query_lag_seconds": "Time since the end of the first due window that was not computed yet.",
    "certificate_expiry_days": "Days until the node's certificate or one of its issuers expires. Missing without TLS.",
    "certificate_renewal_days": "Days until the warning certificate_expiring begins. Missing without TLS.",
    "series": "Series of which the node has a replica.",
    "series_memory_bytes": "Estimated memory of these series, without their points.",
    "series_memory_limit_bytes": "With so much memory for series, new ones are refused.",
    "series_by_tag": "Series of the largest paths, by the tag in which they differ most. 'status' names the paths.",
    "log_bytes": "Size of the Raft log on disk.",
    "kept_log_bytes": "Further log on disk, which the node keeps for members that are off or far behind.",
    "points_applied_total": "Points that the node's replicas applied from the log. A start applies some again.",
    "process_start_time_seconds": "When the node started, in seconds since 1970.",
    "process_cpu_seconds_total": "CPU time of the node.",
    "process_resident_memory_bytes": "Memory of the node.",
    "process_open_fds": "Open files and connections of the node.",
    "process_threads": "Threads of the node.",
}


def _gauges(report: Report) -> Iterator[Sample]:
    own = report.node.identifier
    yield Sample("info", {"version": report.version, "cluster": report.cluster_name, "node": str(own)}, 1)
    yield Sample("ready", {}, not any(check.fault(report) for check in READY))
    yield Sample("cluster_nodes", {}, len(report.members))
    yield Sample("slots", {}, report.slots.get(own, 0))
    yield Sample("slots_to_move", {}, report.slots_to_move)
    yield Sample("disk_free_bytes", {}, report.disk_free_bytes)
    yield Sample("disk_reserve_bytes", {}, report.disk_reserve_bytes)
    yield Sample("kept_log_bytes", {}, report.kept_log_bytes)
    if report.quorum_ms is not None:
        yield Sample("quorum_seconds", {}, report.quorum_ms / 1000)
    for group in report.groups:
        labels = {"group": group_name(group.header)}
        yield Sample("has_leader", labels, group.leader is not None)
        yield Sample("is_leader", labels, group.role == "leader")
        yield Sample("term", labels, group.term)
        yield Sample("committed_index", labels, group.commit_index)
        yield Sample("applied_index", labels, group.last_applied)
        yield Sample("pending_entries", labels, group.last_index - group.last_applied)


def _families(samples: Iterable[Sample]) -> Iterable[Metric]:
    families: dict[str, Metric] = {}
    for sample in samples:
        name = sample.name if sample.name.startswith("process_") else f"iotdb_{sample.name}"
        kind = "histogram" if sample.counts else "counter" if name.endswith("_total") else "gauge"
        meaning, labels = MEANINGS.get(sample.name, sample.name.replace("_", " ")), dict(sample.labels)
        family = families.setdefault(name, Metric(name.removesuffix("_total"), meaning, kind))
        if sample.counts:
            for bound, count in zip((*map(str, SECONDS), "+Inf"), accumulate(sample.counts), strict=True):
                family.add_sample(f"{name}_bucket", {**labels, "le": bound}, count)
            family.add_sample(f"{name}_count", labels, sum(sample.counts))
        family.add_sample(f"{name}_sum" if sample.counts else name, labels, float(sample.value))
    return families.values()
