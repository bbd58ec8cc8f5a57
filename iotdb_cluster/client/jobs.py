"""Lets a long-running program report to the cluster's list of jobs (docs/operate.md, "Jobs")."""

import time
from collections.abc import Callable, Mapping
from hashlib import blake2b
from typing import NamedTuple

import structlog

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.messages.wording import printable
from iotdb_cluster.types.status.jobs import NAME_MAX_CHARACTERS, Incident, JobState, JobStatus

log = structlog.get_logger()

INTERVAL_S = 60.0
SOON_S = 5.0
"""The delay before a new state or a loss of data is reported.

So a wait that an election causes usually ends before it becomes a warning.
"""
RETRY_S = 15.0
TIMEOUT_MS = 5_000


class _Noted(NamedTuple):
    text: str
    at_s: float


class JobReporter:
    """Collects the state of a job, and reports it to the cluster about once a minute.

    Only the thread that uses `session` may call it.

    ```
    reporter = JobReporter(session, "mqtt", client_id)
    while not is_stopped():
        reporter.report_if_due()       # in every loop that may take long, also in one that waits
        ...
        reporter.note_waiting(reason)  # or note_working()
        reporter.note_drop("topic a/b: not JSON")
        reporter.counts = {"messages": 120, "bad_messages": 1}
    reporter.report_stop()
    ```

    It has no thread, so a job that hangs becomes silent. Only the `report_` methods call the cluster. A report takes at
    most `timeout_ms`, but the query after `note_drop_if_restarted` has the timeout of the session. These methods raise
    no `RequestError`: a job goes on if the cluster is away, is too old to have the list, or refuses the report. The
    cause is logged once, and later reports try again.

    - `kind` is a lower-case word. `name` is any string; a long one is shortened. The user, the kind and the name
      identify the job.
    - Texts may come from anywhere. They are cut and escaped.
    """

    def __init__(
        self,
        session: InternalSession,
        kind: str,
        name: str,
        *,
        interval_s: float = INTERVAL_S,
        timeout_ms: int = TIMEOUT_MS,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self.counts: Mapping[str, int] = {}
        """Up to 16 numbers with lower-case words as names. SHOW JOBS lists them."""
        self.progress: int | None = None
        """The timestamp up to which the work is done, in the cluster's unit.

        None keeps the progress that the cluster has.
        """
        self._session = session
        self._kind = kind
        self._name = _short_name(name)
        self._interval_s = interval_s
        self._timeout_ms = timeout_ms
        self._now_s = now_s
        self._state = JobState.WORKING
        self._reason = ""
        self._last_fault: _Noted | None = None
        self._last_drop: _Noted | None = None
        self._drop_if_restarted: str | None = None
        self._due_at_s = now_s()
        self._logged_failure: type[RequestError] | None = None

    def note_working(self) -> None:
        """Record that the job is doing its work, or has nothing to do. A job begins in this state."""
        self._enter(JobState.WORKING, "")

    def note_waiting(self, reason: str) -> None:
        """Record that the job cannot go on for now. The cluster warns about it until `note_working`."""
        self._enter(JobState.WAITING, reason)

    def note_fault(self, text: str) -> None:
        """Record a fault that has cost no data. SHOW JOBS shows the last such fault, but the cluster does not warn."""
        self._last_fault = _Noted(text, self._now_s())

    def note_drop(self, text: str) -> None:
        """Record that the job has given up data, such as a bad message. The cluster warns about it for an hour."""
        if self._last_drop is None or self._now_s() - self._last_drop.at_s > self._interval_s:
            self._hasten()
        self._last_drop = _Noted(text, self._now_s())

    def note_drop_if_restarted(self, text: str) -> None:
        """Record a loss of data as `note_drop` does, but only if an earlier run of this job has made progress.

        The next report finds out whether it has.
        """
        self._drop_if_restarted = text

    def report_if_due(self) -> None:
        """Send a report if one is due, as it is at the first call. Otherwise the call costs next to nothing."""
        if self._now_s() >= self._due_at_s:
            self.report_now()

    def report_now(self) -> bool:
        """Send a report, and return True if the cluster has recorded it.

        After `note_drop_if_restarted`, the query for an earlier run and a second report must succeed, too.
        """
        try:
            self._session.report_job(self._status(), within_ms=self._timeout_ms)
            self._report_drop_of_restart()
        except RequestError as error:
            self._due_at_s = self._now_s() + min(RETRY_S, self._interval_s)
            if type(error) is not self._logged_failure:
                self._logged_failure = type(error)
                log.warning("job_not_reported", kind=self._kind, name=self._name, reason=error.message)
            return False
        self._due_at_s = self._now_s() + self._interval_s
        self._logged_failure = None
        return True

    def report_stop(self, reason: str = "") -> None:
        """Report that the job exits but should run again.

        The cluster warns unless it is back within three intervals.
        """
        self._enter(JobState.STOPPED, reason)
        self.report_now()

    def report_finish(self) -> None:
        """Report that the job exits because its work is done. It stays in the list, and never counts as silent."""
        self._enter(JobState.FINISHED, "")
        self.report_now()

    def _report_drop_of_restart(self) -> None:
        """Report the loss that `note_drop_if_restarted` announced, if SHOW JOBS has progress of an earlier run.

        This is only called after a successful report, because a query has the session's longer timeout.
        """
        if self._drop_if_restarted is None:
            return
        with self._session.query("SHOW JOBS") as result:
            jobs = [dict(zip(result.columns, row, strict=True)) for row in result]
        # A user with MAINTAIN also sees the jobs of other users, which may have the same name.
        key = (self._kind, self._name, self._session._account.user)
        if any(job["Progress"] for job in jobs if (job["Kind"], job["Name"], job["User"]) == key):
            log.error("job_dropped_data", kind=self._kind, name=self._name, reason=self._drop_if_restarted)
            self.note_drop(self._drop_if_restarted)
        self._drop_if_restarted = None
        self._session.report_job(self._status(), within_ms=self._timeout_ms)

    def _enter(self, state: JobState, reason: str) -> None:
        if state is not self._state:
            self._hasten()
        self._state, self._reason = state, reason

    def _hasten(self) -> None:
        # While reports fail, each attempt may hold up the job for its whole timeout.
        if self._logged_failure is None:
            self._due_at_s = min(self._due_at_s, self._now_s() + SOON_S)

    def _status(self) -> JobStatus:
        def incident_of(noted: _Noted | None) -> Incident | None:
            return None if noted is None else Incident(noted.text, round((self._now_s() - noted.at_s) * 1_000))

        return JobStatus(
            kind=self._kind,
            name=self._name,
            interval_ms=round(self._interval_s * 1_000),
            state=self._state,
            reason=self._reason,
            # The progress of this run must not be taken for that of an earlier one.
            progress=self.progress if self._drop_if_restarted is None else None,
            counts=tuple(self.counts.items()),
            last_fault=incident_of(self._last_fault),
            last_drop=incident_of(self._last_drop),
        )


def _short_name(name: str) -> str:
    """Escape a job's name, and cut it to the allowed length. A hash keeps long names that begin alike different."""
    shown = printable(name)
    if len(shown) <= NAME_MAX_CHARACTERS:
        return shown
    suffix = "~" + blake2b(shown.encode(), digest_size=4).hexdigest()
    return shown[: NAME_MAX_CHARACTERS - len(suffix)] + suffix
