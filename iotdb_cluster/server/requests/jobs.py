"""Records the reports of jobs, and executes SHOW JOBS and DROP JOB (docs/operate.md, "Jobs").

A job is a program outside the nodes that reports its state to the cluster, such as an MQTT subscriber.
"""

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.jobs import Job, JobDropped, JobReported
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.server.query.answer import Answer, Cell, table_answer
from iotdb_cluster.server.query.node_parts import NodeParts
from iotdb_cluster.server.requests.permissions import MAINTAIN, READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.sql.names import quoted
from iotdb_cluster.sql.statements import DropJob
from iotdb_cluster.types.dates.datetimes import time_text
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.identity import META_GROUP
from iotdb_cluster.types.paths import ROOT
from iotdb_cluster.types.schema import DataType
from iotdb_cluster.types.status.jobs import Incident, JobStatus

_COLUMNS = (
    "Kind", "Name", "User", "State", "Reason", "LastReport", "Progress", "Counts", "LastFault", "LastFaultTime",
    "LastDrop", "LastDropTime",
)  # fmt: skip
_HIDDEN = "(needs READ_DATA on root.**)"


async def record_report(node: NodeParts, session: Session, status: JobStatus) -> None:
    """Store a job's status report in the meta log.

    A login is enough, because a job that lacks a privilege must be able to say so.
    """
    status = status.with_safe_texts()
    status.check()
    report = JobReported(session.user, session.login.identity, node.agreed_time_ns() // 1_000_000, status)
    await node.group_client.one(META_GROUP, plan_of(report.payload()), node.context.write_deadline())


async def show_jobs(node: NodeParts, session: Session, deadline: Deadline) -> Answer:
    await node.cluster.catch_up(deadline)
    zone, precision = zone_of(session.time_zone), node.precision
    now_ms = node.agreed_time_ns() // 1_000_000
    reads_all = _has_everywhere(node, session, READ_TIMESERIES)

    def clock_text(time_ms: int) -> str | None:
        return time_text(precision.from_ns(time_ms // 1_000 * 10**9), zone, precision)

    def row(job: Job) -> list[Cell]:
        def shown(text: str) -> str | None:
            # A text may name any series, and quote its values.
            return (text if reads_all or _is_own(job, session) else _HIDDEN) if text else None

        def incident_cells(incident: Incident | None) -> tuple[Cell, Cell]:
            return (None, None) if incident is None else (shown(incident.text), clock_text(job.time_of(incident)))

        status = job.status
        return [
            *job.key,
            next(iter(job.troubles(now_ms)), status.state).name,
            shown(status.reason),
            clock_text(job.reported_at_ms),
            None if status.progress is None else time_text(status.progress, zone, precision),
            ", ".join(f"{name}={count}" for name, count in status.counts) or None,
            *incident_cells(status.last_fault),
            *incident_cells(status.last_drop),
        ]

    return table_answer([(name, DataType.TEXT) for name in _COLUMNS], map(row, visible_jobs(node, session)))


async def drop_job(node: NodeParts, session: Session, statement: DropJob, deadline: Deadline) -> None:
    """Execute DROP JOB. The statement has to name the user only if several users have a job of this name."""
    await node.cluster.catch_up(deadline)
    named = [
        job.key
        for job in visible_jobs(node, session)
        if (job.key.kind, job.key.name) == (statement.kind, statement.name) and statement.user in (None, job.user)
    ]
    job_text = f"{statement.kind} {quoted(statement.name)}"
    if not named:
        raise MetadataRefused(f"there is no job {job_text} that {session.user} may drop: SHOW JOBS lists them")
    if len(named) > 1:
        users = ", ".join(key.user for key in named)
        raise MetadataRefused(f"several users have the job {job_text}: add OF USER and one of {users}")
    await node.group_client.one(META_GROUP, plan_of(JobDropped(named[0]).payload()), deadline)
    await node.cluster.catch_up(deadline)


def visible_jobs(node: NodeParts, session: Session) -> list[Job]:
    """The jobs that the user may see and drop: all with MAINTAIN, and else the user's own."""
    maintains = _has_everywhere(node, session, MAINTAIN)
    return [job for job in node.cluster.ready_state().jobs.jobs if maintains or _is_own(job, session)]


def _is_own(job: Job, session: Session) -> bool:
    return (job.user, job.identity) == (session.user, session.login.identity)


def _has_everywhere(node: NodeParts, session: Session, privilege: str) -> bool:
    permissions = Permissions(node, session)
    return permissions.is_unlimited or permissions.on_paths(privilege)(ROOT)
