"""Surveys the whole cluster from inside a node, for `clusterStatus` and SHOW PROBLEMS."""

from collections.abc import Callable
from typing import NamedTuple

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import RequestError
from iotdb_cluster.health.progress import PATIENCE_S, SURVEY_PAUSE_S, ProgressWatch
from iotdb_cluster.health.survey import ANSWER_TIMEOUT_MS, HealthSurvey, refusal_text
from iotdb_cluster.pending import gather, pause
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.status.report import Report

log = structlog.get_logger()


class Examination(NamedTuple):
    survey: HealthSurvey
    has_quorum: bool
    """True if the survey has everything that the meta group had committed when the examination began."""


class ClusterExaminer:
    """Collects the reports of all members, as the command `status` does. Any thread may use it.

    It remembers the progress of groups and replicas between examinations. So only the first examination that meets a
    stalled group has to watch that group for some seconds.
    """

    def __init__(self, context: Context, cluster: ClusterView, own_report: Callable[[], Report]) -> None:
        self._context = context
        self._cluster = cluster
        self._own_report = own_report
        self._watch = ProgressWatch()

    async def examine(self) -> Examination:
        """Ask for a quorum, and then survey the cluster. Nodes that do not respond raise no error."""
        clock, refusals = self._context.clock, dict[tuple[str, int], str]()
        has_quorum = await self._catch_up()
        survey = await self._survey(refusals)
        end = Deadline.after(clock, int(1000 * PATIENCE_S))
        while self._watch.has_doubts and not end.has_passed(clock.now_ms()):
            await pause(Deadline.after(clock, int(1000 * SURVEY_PAUSE_S)))
            survey = await self._survey(refusals)
        return Examination(survey, has_quorum)

    async def _catch_up(self) -> bool:
        """Apply all that the meta group has committed so far, and return False if no quorum confirms that in time."""
        if self._cluster.member is None:
            return False
        try:
            await self._cluster.catch_up(Deadline.after(self._context.clock, ANSWER_TIMEOUT_MS))
        except RequestError as error:
            log.debug("no_majority", reason=error.message)
            return False
        return True

    async def _survey(self, refusals: dict[tuple[str, int], str]) -> HealthSurvey:
        """Collect the reports. `refusals` gains the members that give none, so that they cost only one timeout."""

        async def ask(member: Node) -> Report | None:
            try:
                return await self._context.peers.report_at(member, ANSWER_TIMEOUT_MS)
            except RequestError as error:
                refusals[member.meta_address] = refusal_text(error, member.meta_address) or ""
                return None

        survey = HealthSurvey([self._own_report()], refusals)
        asked = {self._context.me.meta_address, *refusals}
        # A newer report may name more members.
        while unasked := {node.meta_address: node for node in survey.silent if node.meta_address not in asked}:
            asked.update(unasked)
            reports = await gather([ask(member) for member in unasked.values()])
            survey = HealthSurvey([*survey.answers, *filter(None, reports)], refusals)
        return self._watch.note(survey, self._context.clock.now_ms() / 1000)
