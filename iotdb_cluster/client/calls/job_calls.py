"""Sends the status of a long-running job to the cluster's list of jobs."""

from iotdb_cluster.client.connections.logins import Login, Logins
from iotdb_cluster.client.connections.statuses import check
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.types.status.jobs import Incident, JobStatus


def report_job(logins: Logins, status: JobStatus, within_ms: int | None) -> None:
    """Send the status of a job to a node."""
    safe = status.with_safe_texts()
    sent = structs.JobStatus(
        kind=safe.kind,
        name=safe.name,
        intervalMs=safe.interval_ms,
        state=int(safe.state),
        reason=safe.reason,
        counts=dict(safe.counts),
        progress=safe.progress,
        lastFault=_struct_of(safe.last_fault),
        lastDrop=_struct_of(safe.last_drop),
    )

    def attempt(login: Login, timeout_ms: int) -> None:
        check(login.client.call("reportJob", (login.session_id, sent), timeout_ms))

    logins.failover_for().run(attempt, repeatable=True, timeout_ms=within_ms)


def _struct_of(incident: Incident | None) -> structs.JobIncident | None:
    return None if incident is None else structs.JobIncident(text=incident.text, ageMs=incident.age_ms)
