"""The cluster's list of jobs: JOB entries, and their part of the state (docs/operate.md, "Jobs").

The user is a part of a job's key. So nobody can replace the job of another user, or take its name first.

A *job* is a program outside the nodes, such as an MQTT subscriber, that reports its status regularly.
"""

from bisect import bisect_left
from dataclasses import dataclass, replace
from typing import NamedTuple

from iotdb_cluster.errors import MalformedInput, MetadataRefused, ValueRefused
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, each, i64, text
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.status.jobs import AGE_MAX_MS, Incident, JobState, JobStatus, JobTrouble

JOBS_MAX_COUNT = 2_000
JOBS_OF_USER_MAX_COUNT = 250

SILENT_INTERVALS = 3
"""The number of a job's intervals without a report after which it is silent. One lost report causes no warning."""
DROPPING_MS = 3_600_000
"""How long a job counts as dropping data after it last did so. That is long enough for an alert to fire."""


class JobKey(NamedTuple):
    kind: str
    name: str
    user: str


class JobReported(NamedTuple):
    """A log entry with the status that a job (an external program, such as an MQTT subscriber) has reported.

    `identity` distinguishes the user from a dropped one of the same name. `at_ms` is the agreed time of the nodes.
    """

    user: str
    identity: bytes
    at_ms: int
    status: JobStatus

    def payload(self) -> Payload:
        return Payload(EntryKind.JOB, b"\1" + _encode_report(self))


class JobDropped(NamedTuple):
    key: JobKey

    def payload(self) -> Payload:
        return Payload(EntryKind.JOB, b"\2" + b"".join(map(text, self.key)))


JobStep = JobReported | JobDropped


@dataclass(frozen=True, slots=True)
class Job:
    """The last status report of an external program, such as an MQTT subscriber.

    The ages of the incidents (last fault, last dropped data) in `status` count back from `reported_at_ms`.
    """

    user: str
    identity: bytes
    reported_at_ms: int
    status: JobStatus
    state_since_ms: int
    """The time of the first report with the present state."""

    @property
    def key(self) -> JobKey:
        return JobKey(self.status.kind, self.status.name, self.user)

    def time_of(self, incident: Incident) -> int:
        return self.reported_at_ms - incident.age_ms

    def troubles(self, now_ms: int) -> tuple[JobTrouble, ...]:
        """Return the job's problems that need attention, the worst first."""
        status, found = self.status, []
        # A job may have died while the clock was years ahead. It must not seem alive for those years.
        is_overdue = abs(now_ms - self.reported_at_ms) > SILENT_INTERVALS * status.interval_ms
        if is_overdue and status.state is not JobState.FINISHED:
            found.append(JobTrouble.SILENT)
        elif status.state is JobState.WAITING:
            found.append(JobTrouble.WAITING)
        if status.last_drop is not None and now_ms - self.time_of(status.last_drop) < DROPPING_MS:
            found.append(JobTrouble.DROPPING)
        return tuple(found)

    def after(self, report: JobReported) -> Job:
        """Return the job after a new report. It keeps the earlier progress and incidents if the report has none.

        A job forgets its incidents when it restarts, and a restart must not end a warning.
        """
        passed_ms, old, new = max(0, report.at_ms - self.reported_at_ms), self.status, report.status

        def aged(incident: Incident | None) -> Incident | None:
            return incident and incident._replace(age_ms=min(incident.age_ms + passed_ms, AGE_MAX_MS))

        status = replace(
            new,
            progress=old.progress if new.progress is None else new.progress,
            last_fault=new.last_fault or aged(old.last_fault),
            last_drop=new.last_drop or aged(old.last_drop),
        )
        since_ms = self.state_since_ms if new.state is old.state else report.at_ms
        return replace(self, reported_at_ms=report.at_ms, status=status, state_since_ms=since_ms)


@dataclass(frozen=True, slots=True)
class Jobs:
    """The last reports of all jobs (external programs that report to the cluster), sorted by kind, name and user.

    The jobs of a dropped user stay, and count as silent like any other.
    """

    jobs: tuple[Job, ...] = ()

    def after_report(self, report: JobReported) -> Jobs:
        """Return the list with a job's report applied. Raises `MetadataRefused` if a new job would exceed a limit."""
        key = JobKey(report.status.kind, report.status.name, report.user)
        position = bisect_left(self.jobs, key, key=lambda job: job.key)
        is_known = position < len(self.jobs) and self.jobs[position].key == key
        before, after = self.jobs[:position], self.jobs[position + is_known :]
        if is_known and self.jobs[position].identity == report.identity:
            job = self.jobs[position].after(report)
        else:
            # A user who has the name of a dropped one takes over its job, but must not see its texts.
            _check_room((*before, *after), report)
            job = Job(*report, state_since_ms=report.at_ms)
        return Jobs((*before, job, *after))

    def without(self, key: JobKey) -> Jobs:
        return Jobs(tuple(job for job in self.jobs if job.key != key))

    def encode(self) -> bytes:
        return each(self.jobs, _encode_job)

    @classmethod
    def read(cls, reader: PayloadReader) -> Jobs:
        return cls(reader.each(lambda: Job(*_read_report(reader), state_since_ms=reader.i64()), 50))


def _check_room(others: tuple[Job, ...], report: JobReported) -> None:
    remedy = "SHOW JOBS lists them, and DROP JOB removes one"
    if sum((job.user, job.identity) == (report.user, report.identity) for job in others) >= JOBS_OF_USER_MAX_COUNT:
        raise MetadataRefused(f"the user {report.user} has {JOBS_OF_USER_MAX_COUNT} jobs, which is the limit: {remedy}")
    if len(others) >= JOBS_MAX_COUNT:
        raise MetadataRefused(f"the cluster has {JOBS_MAX_COUNT} jobs, which is the limit: {remedy}")


def read_job_step(reader: PayloadReader) -> JobStep:
    """Read the body of a JOB entry: a byte that says whether a job has reported or is dropped, then the fields."""
    match reader.u8():
        case 1:
            return _read_report(reader)
        case 2:
            return JobDropped(JobKey(reader.text(), reader.text(), reader.text()))
        case number:
            raise MalformedInput(f"{number} is not a step of a job")


def _encode_job(job: Job) -> bytes:
    return _encode_report(JobReported(job.user, job.identity, job.reported_at_ms, job.status)) + i64(job.state_since_ms)


def _encode_report(report: JobReported) -> bytes:
    status = report.status
    parts = (
        text(report.user) + blob(report.identity) + i64(report.at_ms),
        text(status.kind) + text(status.name) + i64(status.interval_ms) + bytes((status.state,)) + text(status.reason),
        b"\0" if status.progress is None else b"\1" + i64(status.progress),
        each(status.counts, lambda count: text(count[0]) + i64(count[1])),
        _encode_incident(status.last_fault) + _encode_incident(status.last_drop),
    )
    return b"".join(parts)


def _read_report(reader: PayloadReader) -> JobReported:
    user, identity, at_ms = reader.text(), reader.blob(), reader.i64()
    status = JobStatus(
        kind=reader.text(),
        name=reader.text(),
        interval_ms=reader.i64(),
        state=reader.ordinal(JobState, reader.u8()),
        reason=reader.text(),
        progress=reader.i64() if reader.boolean() else None,
        counts=reader.each(lambda: (reader.text(), reader.i64()), 12),
        last_fault=_read_incident(reader),
        last_drop=_read_incident(reader),
    )
    try:
        status.check()
    except ValueRefused as refusal:
        raise MalformedInput(f"{reader.what}: {refusal.message}") from refusal
    return JobReported(user, identity, at_ms, status)


def _encode_incident(incident: Incident | None) -> bytes:
    return b"\0" if incident is None else b"\1" + text(incident.text) + i64(incident.age_ms)


def _read_incident(reader: PayloadReader) -> Incident | None:
    return Incident(reader.text(), reader.i64()) if reader.boolean() else None
