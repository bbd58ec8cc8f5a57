"""Lets a removed node that still runs join its cluster again."""

from collections.abc import Callable
from dataclasses import dataclass, field

from iotdb_cluster.client.admin.calls import MetaClient, ask_report
from iotdb_cluster.client.admin.changes.joining import JoinWatch, is_arriving
from iotdb_cluster.client.admin.changes.reports import report_of
from iotdb_cluster.client.admin.changes.watch import PASSING, POLL_S, how_to_watch
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import (
    CommandRefused,
    NodeEnded,
    RequestError,
)
from iotdb_cluster.system.interruptions import NOTHING_CHANGED
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.types.identity import Node, address_text
from iotdb_cluster.types.status.report import Report

GONE_S = 30.0
"""How long a node on another machine must be silent before the command that watches it takes it for dead."""


@dataclass
class Readmission:
    """The procedure that lets the removed node at the meta port `address` join its cluster again as a new node."""

    address: Address
    say: Callable[[str], None]
    outlook: str = field(default=NOTHING_CHANGED, init=False)
    """The message that tells the user what happens to the node if `run` is interrupted now."""

    def run(self, timeout_s: float) -> Report:
        """Ask the node to rejoin, and wait until it has joined.

        Running it again resumes watching. Raises `CommandRefused`.
        """
        timeout = Timeout(timeout_s)
        report = ask_report(self.address)
        if report is None:
            raise CommandRefused(
                f"no node responds at {address_text(self.address)}: start it with --auto, or run "
                "'iotdb-cluster rejoin' without an address on its machine"
            )
        if report.is_removed:
            self.outlook = f"the node may have begun to join, and then continues. {how_to_watch()}"
            self._restart_as_new(report.node, timeout_s)
        elif is_arriving(report):
            self.say(f"node {report.node.identifier} is joining already, so this command only watches it")
        else:
            raise CommandRefused(
                f"{report.node} was not removed, or has joined again already, so nothing was changed. To replace it, "
                "stop it, and run 'iotdb-cluster rejoin' without an address on its machine"
            )
        self.outlook = f"the node continues to join. {how_to_watch()}"
        return JoinWatch(self.address, self._check_runs, self.say).wait(timeout.left_s)

    def _check_runs(self) -> None:
        """Wait until the node responds again. Raises `NodeEnded` after `GONE_S`, which is enough for a restart."""
        if all(report_of(self.address) is None for _ in Timeout(GONE_S).polls(POLL_S)):
            silence = f"{address_text(self.address)} has not responded for {GONE_S:.0f} s"
            raise NodeEnded(f"{silence}. See its log, and start it again", 1)

    def _restart_as_new(self, removed: Node, timeout_s: float) -> None:
        # The node has agreed only once it runs as another one. It may crash before.
        for _ in Timeout(timeout_s).polls(POLL_S):
            report = report_of(self.address)
            if report is None:
                self._check_runs()
            elif report.node == removed:
                self._ask_to_rejoin()
            else:
                old = removed.identifier
                self.say(f"the files of node {old} are in left-{old}, in its data directory")
                return
        raise CommandRefused(f"{removed} has not started again within {timeout_s:.0f} s: see its log")

    def _ask_to_rejoin(self) -> None:
        try:
            with MetaClient(self.address) as client:
                client.rejoin()
        except RequestError as error:
            # The node stops after the first request that reaches it.
            if error.code not in PASSING:
                raise CommandRefused(error.message) from error
