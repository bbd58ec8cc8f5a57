"""Records which results of a continuous query could not be stored because the limit on series was reached."""

from collections.abc import Container, Sequence

from iotdb_cluster.cluster.metagroup.continuous.waiting_results import WaitingResults
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.requests.continuous.targets import names_of
from iotdb_cluster.server.requests.into.select_into import TargetValues
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME


class RefusedResults:
    """Tracks the target series that one run could not create because of the limit on the number of series.

    `known` has the series that existed at the start of the run, and `waiting` is the query's record of earlier
    refusals.
    """

    def __init__(self, known: Container[str], waiting: WaitingResults | None) -> None:
        self._known = known
        self._waiting = waiting
        self._new: dict[str, Copy] = {}
        """The output series that the run has tried to create, by path."""
        self._refused: dict[str, Copy] = {}
        self._first = GREATEST_TIME
        self._message = ""

    def note_attempt(self, pieces: Sequence[TargetValues]) -> None:
        for piece in pieces:
            if piece.copy.path not in self._known and piece.points:
                self._new[piece.copy.path] = piece.copy

    def note_refusal(self, pieces: Sequence[TargetValues], error: RequestError) -> list[TargetValues]:
        """Record that the limit on series has refused the results for a device, and return those for existing series.

        `pieces` has the values for each output series of the device. The values for existing series did not cause the
        refusal, so they can be written again.
        """
        self._message = error.message
        for piece in pieces:
            if piece.copy.path not in self._known:
                self._refused[piece.copy.path] = piece.copy
                self._first = min(self._first, int(piece.column.present(piece.times).times[0]))
        return [piece for piece in pieces if piece.copy.path in self._known]

    def record(self) -> WaitingResults | None:
        if not self._refused:
            return None
        devices = {device for copy in self._refused.values() for device in _source_devices(copy)}
        sources = list({copy.selected[0] for copy in self._refused.values()})
        reason = f"the results of {names_of(sources)} wait for room, while all others are computed: {self._message}"
        return WaitingResults.of(devices, self._first, reason)

    def has_found_room(self, left_out: Container[str]) -> bool:
        """Tell whether the run has created an output series for a source device that the series limit had blocked.

        The source series in `left_out` do not count, because the run has skipped them.
        """
        if self._waiting is None:
            return False
        created = [copy for path, copy in self._new.items() if path not in self._refused]
        devices = {device for copy in created if copy.selected[0] not in left_out for device in _source_devices(copy)}
        return any(map(self._waiting.includes, devices))


def _source_devices(copy: Copy) -> set[str]:
    return {split_series(path)[0] for path in copy.reads}
