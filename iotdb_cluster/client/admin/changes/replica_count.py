"""Changes the number of replicas, and waits until every data group has it."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from iotdb_cluster.client.admin.calls import MetaClient
from iotdb_cluster.client.admin.changes.reports import describe_silent_members, first_report
from iotdb_cluster.client.admin.changes.watch import CALL_TIMEOUT_MS, PASSING, POLL_S, ChangeWatch, how_to_watch
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import (
    CommandRefused,
    RequestError,
)
from iotdb_cluster.health.zone_verdict import ZonePlan
from iotdb_cluster.system.interruptions import NOTHING_CHANGED
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.status.report import Report


@dataclass
class ReplicaChange(ChangeWatch):
    """A change of the replica count to `count`. The request goes to the nodes at `asked`, one after the other."""

    count: int
    asked: Sequence[Address]
    say: Callable[[str], None]
    outlook: str = field(default=NOTHING_CHANGED, init=False)
    """The message that tells the user what happens to the change if `run` is interrupted now."""

    def run(self, timeout_s: float) -> None:
        """Request the change, and wait until every data group has `count` members.

        Running it again resumes watching. Raises `CommandRefused`.
        """
        timeout = Timeout(timeout_s)
        self.outlook = f"the change may have begun, and then continues. {how_to_watch()}"
        if not any(self._is_entered() for _ in timeout.polls(POLL_S)):
            raise CommandRefused("timed out; nothing was changed, as far as is known")
        self.outlook = f"the change to {counted(self.count, 'replica')} continues. {how_to_watch()}"
        for _ in timeout.polls(POLL_S):
            report = first_report(self.asked)
            left = "no node responds" if report is None else self._left(report)
            if report is not None and not left:
                self._tell(f"every data group has {counted(self.count, 'replica')}")
                self._tell_forecast(ZonePlan.of_report(report))
                return
            self._tell(left)
            self._tell_reasons(report)
        raise CommandRefused("timed out; the change continues in the background")

    def _is_entered(self) -> bool:
        """Send the new replica count to each node in turn, and tell whether one has accepted it.

        Return False if all nodes are busy or unreachable, and raise `CommandRefused` if the cluster refuses.
        """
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

    def _left(self, report: Report) -> str:
        """Describe what is left to do. The text is empty if every data group has the wanted number of members."""
        if report.replica_num != self.count:
            return "the nodes learn the new number"
        sizes = [len(members) for members in report.group_members.values()]
        done = sizes.count(self.count)
        if done == len(sizes):
            return ""
        waits = describe_silent_members(report)
        return f"{done} of {counted(len(sizes), 'data group')} have {counted(self.count, 'replica')}{waits}"
