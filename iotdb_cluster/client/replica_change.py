"""Changes the number of replicas of a running cluster, and waits until all data groups have them."""

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.client.admin import MetaClient, ask_report
from iotdb_cluster.client.failover import Address
from iotdb_cluster.client.node_changes import CALL_TIMEOUT_MS, POLL_S, REPORT_TIMEOUT_MS, silent_members
from iotdb_cluster.errors import CommandRefused, NoLeader, OutcomeUnknown, RequestError, StatusCode, Unreachable
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.report import Report, counted

PASSING = frozenset({StatusCode.STILL_EXECUTING_STATUS, NoLeader.code, OutcomeUnknown.code, Unreachable.code})
"""Errors that end by themselves. Asking again is safe, because the same number again changes nothing."""


@dataclass(slots=True)
class ReplicaChange:
    """The change to `count` replicas. The nodes at `asked` are called one after the other.

    `say` gets each new message about the progress.
    """

    count: int
    asked: Sequence[Address]
    say: Callable[[str], None]
    now_s: Callable[[], float] = time.monotonic
    pause: Callable[[float], None] = time.sleep
    _said: str = field(default="", init=False)

    def run(self, timeout_s: float) -> None:
        """Return when every data group has its members. Raises `CommandRefused`."""
        ends_at_s = self.now_s() + timeout_s
        while not self._is_entered():
            self._pause(ends_at_s, "nothing was changed, as far as is known")
        while (left := self._left()) is not None:
            self._tell(left)
            self._pause(ends_at_s, "the change continues in the background")
        self._tell(f"every data group has {counted(self.count, 'replica')}")

    def _is_entered(self) -> bool:
        """Ask each node in turn. False if the cluster is busy; raises `CommandRefused` if it refuses."""
        for address in self.asked:
            try:
                with MetaClient(address, timeout_ms=CALL_TIMEOUT_MS) as client:
                    client.set_replicas(self.count)
            except RequestError as error:
                if error.code not in PASSING:
                    raise CommandRefused(error.message) from error
                self._tell(f"{address_text(address)}: {error.message}")
            else:
                return True
        return False

    def _left(self) -> str | None:
        """Describe what is left to do. None if every data group has its members."""
        report = self._report()
        if report is None:
            return "no node responds"
        if report.replica_num != self.count:
            return "the nodes learn the new number"
        sizes = [len(members) for members in report.group_members.values()]
        done = sizes.count(self.count)
        if done == len(sizes):
            return None
        silent = ", ".join(map(str, silent_members(report)))
        waits = f"; no response from {silent}, for which groups may wait" if silent else ""
        return f"{done} of {counted(len(sizes), 'data group')} have {counted(self.count, 'replica')}{waits}"

    def _report(self) -> Report | None:
        reports = (ask_report(address, timeout_ms=REPORT_TIMEOUT_MS) for address in self.asked)
        return next((report for report in reports if report is not None and not report.blind), None)

    def _pause(self, ends_at_s: float, state: str) -> None:
        if self.now_s() >= ends_at_s:
            raise CommandRefused(f"timed out; {state}")
        self.pause(POLL_S)

    def _tell(self, what: str) -> None:
        if what != self._said:
            self._said = what
            self.say(what)
