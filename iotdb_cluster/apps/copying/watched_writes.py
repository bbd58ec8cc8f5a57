"""Writes the points that a database lacks, and never replaces a point that a client writes meanwhile.

A merge and a rename compare points, and then write the missing ones. The write has an effect only if a watch
(`storage/timeseries/watches.py`) has seen no other write to its devices and times since the comparison began.
"""

from collections.abc import Callable
from dataclasses import dataclass

from iotdb_cluster.apps.copying.calls import ClusterCalls
from iotdb_cluster.apps.copying.write_calls import block_calls
from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.sparse_rows import block_in_form_of
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.protocol.payloads.renames import RenameAction, RenameRequest, RenameResponse
from iotdb_cluster.types.plans import BlockPlan

DEVICES_AT_ONCE = 500
"""The most devices of one write. A watch must be able to list them all as written."""
_ATTEMPTS = 20


class WrittenMeanwhile(CommandRefused):
    """A change was refused, because its series were written or changed since they were read."""


class DeletedMeanwhile(CommandRefused):
    """A rename's change was refused, because some of the points or series that it has read may be deleted by now."""


def send_step(calls: ClusterCalls, request: RenameRequest) -> RenameResponse:
    """Send a request. Raises `WrittenMeanwhile` if a data group has refused it because of its watch.

    Raises `DeletedMeanwhile` if its revision is outdated.
    """
    response = decode_message(RenameResponse, calls.call("renameStep", encode_record(request)))
    if response.is_outdated:
        raise DeletedMeanwhile(response.refusal)
    if response.refusal:
        raise WrittenMeanwhile(response.refusal)
    return response


@dataclass(frozen=True, slots=True)
class WatchedWriter:
    """Writes missing points into existing series of one database."""

    calls: ClusterCalls
    database: str
    missing_of: Callable[[DeviceRows], DeviceRows]
    """Reads the database with strong consistency, and returns those of the given points that it lacks."""
    revision: int = 0
    """The revision of the rename that has read the points, or 0 for a merge."""

    def write(self, rows: DeviceRows) -> list[DeviceRows]:
        """Write those of the points that are still missing. Return the blocks of which some rows had expired."""
        with_expired_rows = []
        for low in range(0, len(rows.devices), DEVICES_AT_ONCE):
            last = min(low + DEVICES_AT_ONCE, len(rows.devices)) - 1
            some = rows.slice(rows.bounds(low)[0], rows.bounds(last)[1]).with_values()
            for piece, _ in block_calls(self.database, some):
                with_expired_rows += self._write(piece, _ATTEMPTS)
        return with_expired_rows

    def _write(self, rows: DeviceRows, attempts: int) -> list[DeviceRows]:
        first, last = int(rows.times.min()), int(rows.times.max())
        watch = RenameRequest(RenameAction.WATCH, self.database, rows.devices, first=first, last=last)
        token = send_step(self.calls, watch).token
        missing = self.missing_of(rows)
        if not len(missing):
            send_step(self.calls, RenameRequest(RenameAction.END, self.database, token=token))
            return []
        block = encode_plan(BlockPlan(self.database, block_in_form_of(missing)))
        write = RenameRequest(RenameAction.WRITE, self.database, token=token, plans=(block,), revision=self.revision)
        try:
            response = send_step(self.calls, write)
        except WrittenMeanwhile as refusal:
            if attempts == 1:
                raise CommandRefused(
                    f"the copy has stopped, because {refusal} in each attempt. Repeat the command when nothing else "
                    "writes points of the same timestamps there"
                ) from refusal
            # Each half has fewer devices or a shorter time range, so a collector is less likely to write there.
            middle = (len(missing) + 1) // 2
            halves = [missing.slice(low, high) for low, high in ((0, middle), (middle, len(missing))) if low < high]
            return [each for half in halves for each in self._write(half.with_values(), attempts - 1)]
        return [missing] if response.has_expired_rows else []
