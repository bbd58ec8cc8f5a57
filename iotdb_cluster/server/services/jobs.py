"""Converts the status report of a job, such as an MQTT subscriber, from its Thrift struct.

The call `reportJob` is our extension of the client interface.
"""

from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.services.convert import ordinal
from iotdb_cluster.types.status.jobs import Incident, JobState, JobStatus


def job_status_of(sent: structs.JobStatus) -> JobStatus:
    return JobStatus(
        kind=sent.kind,
        name=sent.name,
        interval_ms=sent.intervalMs,
        state=ordinal(JobState, sent.state, "state of a job"),
        reason=sent.reason,
        progress=sent.progress,
        counts=tuple(sorted(sent.counts.items())),
        last_fault=_incident_of(sent.lastFault),
        last_drop=_incident_of(sent.lastDrop),
    )


def _incident_of(sent: structs.JobIncident | None) -> Incident | None:
    return None if sent is None else Incident(sent.text, sent.ageMs)
