"""Health checks for the external jobs that report to the cluster, such as MQTT subscribers."""

from collections.abc import Iterator

from iotdb_cluster.health.pipe_checks import drop_advice
from iotdb_cluster.health.problem import Finding, duration_text
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.sql.names import quoted
from iotdb_cluster.types.pipes import PIPE_JOB
from iotdb_cluster.types.status.jobs import JobTrouble
from iotdb_cluster.types.status.report import JobReport


def silent(survey: HealthSurvey) -> Iterator[Finding]:
    # Without a quorum no job can report, and that problem is listed already.
    for job in [] if survey.lacks_quorum else _having(JobTrouble.SILENT, survey):
        age = duration_text(job.report_age_s)
        what = f"stopped {age} ago" if job.state == "stopped" else f"has not reported for {age}"
        last_words = f" Its last report said: {job.reason.rstrip('.')}." if job.reason else ""
        drop = drop_advice(job.name) if job.kind == PIPE_JOB else f"run DROP JOB {job.kind} {quoted(job.name)}"
        yield about_job(
            job,
            f"{what}.{last_words} Start it again, or check its log and its way to the cluster. If it is gone for "
            f"good, {drop}",
        )


def waiting(survey: HealthSurvey) -> Iterator[Finding]:
    for job in _having(JobTrouble.WAITING, survey):
        yield about_job(job, f"has been waiting for {duration_text(job.state_age_s)}: {_reason(job.reason)}.")


def dropping(survey: HealthSurvey) -> Iterator[Finding]:
    for job in _having(JobTrouble.DROPPING, survey):
        yield about_job(
            job,
            f"dropped data {duration_text(job.drop_age_s or 0)} ago: {_reason(job.last_drop)}. This warning ends an "
            "hour after the last drop.",
        )


def about_job(job: JobReport, predicate: str) -> Finding:
    """Build a finding whose message is the kind and the name of the job, followed by `predicate`."""
    return Finding(f"job {job.kind} {job.name}", f"The {job.kind} job {job.name} {predicate}")


def _having(trouble: JobTrouble, survey: HealthSurvey) -> list[JobReport]:
    return [job for job in survey.newest.jobs if trouble in job.troubles]


def _reason(text: str) -> str:
    """Return a job's reason without its full stop, or a pointer to SHOW JOBS if the reason is empty.

    The reports for the console and the metrics leave such texts out.
    """
    return text.rstrip(".") or "SHOW JOBS has the reason"
