"""Collects the health reports of all nodes (a survey) for the console and the metrics.

A gateway lacks the secret of the cluster, so it asks the nodes at their client ports.
"""

import time
from collections.abc import Callable, Iterable, Sequence
from functools import cache, partial

from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import NoLeader, RequestError
from iotdb_cluster.health.progress import ProgressWatch
from iotdb_cluster.health.survey import HealthSurvey, take_survey
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.status.report import Report

TIMEOUT_MS = 2_000

_Ask = Callable[[Address], Report | None]


class MembersUnknown(NoLeader):
    """The error raised when the gateway cannot find out which nodes the cluster has, or where they are."""


class Surveyor:
    """Collects the health reports of all nodes. Any thread may use it.

    Unlike the command `status`, it never waits to see whether the nodes make progress. Instead, it compares each set of
    reports (a survey) with those that it collected for earlier requests.
    """

    def __init__(self, nodes: Sequence[Address]) -> None:
        self._nodes = nodes
        self._watch = ProgressWatch()

    def survey(self) -> HealthSurvey:
        """Collect the reports of all nodes, each of which tells whether its node reaches a majority.

        Raises `NoLeader` if no node responds.
        """
        ask = cache(partial(_report, confirm=True))
        return self._watch.note(take_survey(self._first_report(ask), self._addresses, ask), time.monotonic())

    def survey_without_login(self, own: Report | None) -> HealthSurvey:
        """Collect the reports of all nodes without a session.

        `own` is the report of the first node, if that node has responded. Raises `MembersUnknown`.
        """
        ask_other = cache(partial(_report, confirm=False))

        def ask(address: Address) -> Report | None:
            return own if address == self._nodes[0] else ask_other(address)

        survey = take_survey(self._first_report(ask), self._addresses, ask)
        return self._watch.note(survey, time.monotonic())

    def _first_report(self, ask: _Ask) -> Report:
        """Return the report of the first node that knows its cluster, or else of the first node that responds."""
        blind = []
        for report in filter(None, map(ask, self._nodes)):
            if not report.blind:
                return report
            blind.append(report)
        if not blind:
            names = ", ".join(map(address_text, self._nodes))
            raise MembersUnknown(
                f"no node responds at {names}: start one, or start the gateway with other --node addresses"
            )
        return blind[0]

    def _addresses(self, survey: HealthSurvey) -> Iterable[Address]:
        """Return the addresses at which to try the cluster's nodes that have not sent their report yet.

        These are the client ports that other nodes know, plus the addresses in the gateway's settings if a port is
        unknown.
        """
        ports = {node: port for report in survey.reports.values() for node, port in report.client_ports.items()}
        known = [(member.ip, ports[member.identifier]) for member in survey.silent if member.identifier in ports]
        return known if len(known) == len(survey.silent) else [*known, *self._nodes]


def _report(address: Address, *, confirm: bool) -> Report | None:
    try:
        return ask_health(address, confirm=confirm, timeout_ms=TIMEOUT_MS)
    except RequestError:
        return None
