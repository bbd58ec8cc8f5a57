"""Describes the cluster's jobs (external programs that report to it) for `status`, the console and the metrics."""

from iotdb_cluster.cluster.metagroup.jobs import Job
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.status.jobs import JobTrouble
from iotdb_cluster.types.status.report import JobReport


def job_reports(state: MetaState, time_ns: int) -> tuple[JobReport, ...]:
    return tuple(_job_report(job, state.precision, time_ns) for job in state.jobs.jobs)


def _job_report(job: Job, precision: Precision, time_ns: int) -> JobReport:
    """Build the report of one job (an external program that reports to the cluster).

    Its texts (the reason for its state, and what data it last dropped) are included only if it has a problem. That
    keeps reports small, and clients ask for them often.
    """
    status, now_ms = job.status, time_ns // 1_000_000
    troubles = job.troubles(now_ms)
    drop = status.last_drop if JobTrouble.DROPPING in troubles else None

    def seconds_since(time_ms: int) -> int:
        return max(0, now_ms - time_ms) // 1_000

    lag = None if status.progress is None else max(0, precision.from_ns(time_ns) - status.progress)
    return JobReport(
        kind=status.kind,
        name=status.name,
        state=status.state.name.lower(),
        troubles=tuple(map(str, troubles)),
        report_age_s=seconds_since(job.reported_at_ms),
        state_age_s=seconds_since(job.state_since_ms),
        lag_s=None if lag is None else lag // precision.per_second,
        drop_age_s=None if drop is None else seconds_since(job.time_of(drop)),
        reason=status.reason if troubles else "",
        last_drop="" if drop is None else drop.text,
    )
