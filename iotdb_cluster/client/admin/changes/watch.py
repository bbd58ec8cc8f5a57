"""What all commands that follow a change share: their pace, and how they tell the user about the progress."""

from collections.abc import Callable, Sequence

from iotdb_cluster.client.admin.changes.reports import survey_from
from iotdb_cluster.errors import (
    NoLeader,
    OutcomeUnknown,
    StatusCode,
    Unreachable,
)
from iotdb_cluster.health import cluster_checks, group_checks, learner_checks, move_checks, series_checks
from iotdb_cluster.health.zone_verdict import ZonePlan
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.types.status.report import Report

CALL_TIMEOUT_MS = 25_000
"""The timeout of a request for a change. It is longer than a node waits for another change before responding."""

POLL_S = 0.25

REASONS_S = 5.0
"""How often a waiting command surveys all nodes to find out what it is waiting for."""

PASSING = frozenset({StatusCode.STILL_EXECUTING_STATUS, NoLeader.code, OutcomeUnknown.code, Unreachable.code})
"""The status codes of transient errors, after which a request is repeated.

That is safe, because setting the same replica count twice changes nothing.
"""

_REASONS_TO_WAIT = (
    cluster_checks.no_quorum,
    group_checks.not_committing,
    learner_checks.stuck,
    learner_checks.waiting,
    move_checks.stuck,
    series_checks.change_waits,
)


class ChangeWatch:
    """The base class for following a change. It reports progress through `say`, never a line twice in a row."""

    say: Callable[[str], None]
    _said = ""
    _reasons: Sequence[str] = ()
    _next_survey: Timeout | None = None

    def _tell(self, what: str) -> None:
        if what != self._said:
            self._said = what
            self.say(what)

    def _tell_reasons(self, report: Report | None) -> None:
        """Say what the change is waiting for, in the same words as `status`.

        The first survey is made only after `REASONS_S`, so a quick change needs none.
        """
        if self._next_survey is None:
            self._next_survey = Timeout(REASONS_S)
        if report is None or not self._next_survey.has_passed:
            return
        survey = survey_from(report)
        reasons = [finding.message for check in _REASONS_TO_WAIT for finding in check(survey)]
        for reason in reasons:
            if reason not in self._reasons:
                self.say(reason)
        self._reasons = reasons
        self._next_survey = Timeout(REASONS_S)

    def _tell_forecast(self, plan: ZonePlan) -> None:
        for line in plan.forecast():
            self._tell(line)


def how_to_watch(command: str = "the same command") -> str:
    """Return the hint on how to keep watching a change, which ends the message that a command prints after Ctrl-C."""
    return f"'iotdb-cluster status' shows the progress, and {command} resumes watching"
