"""Notes the results of a run that the limit on series has refused."""

from collections.abc import Container, Sequence

from iotdb_cluster.cluster.metagroup.derived.waiting_results import WaitingResults
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.requests.continuous.targets import names_of
from iotdb_cluster.server.requests.into.select_into import TargetValues
from iotdb_cluster.server.requests.into.targets import Copy
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME


class RefusedResults:
    """For one run. `known` has the series that existed at its start, and `waiting` is the record of its query."""

    def __init__(self, known: Container[str], waiting: WaitingResults | None) -> None:
        self._known = known
        self._waiting = waiting
        self._new: dict[str, Copy] = {}
        """The targets that the run has tried to create."""
        self._refused: dict[str, Copy] = {}
        self._first = GREATEST_TIME
        self._message = ""

    def note_attempt(self, pieces: Sequence[TargetValues]) -> None:
        for piece in pieces:
            if piece.copy.path not in self._known and piece.points:
                self._new[piece.copy.path] = piece.copy

    def note_refusal(self, pieces: Sequence[TargetValues], error: RequestError) -> list[TargetValues]:
        """The rows of a device were refused. Returns the pieces that are not to blame, because their targets exist."""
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
        """True if a device that was waiting has got a target. The sources in `left_out` have got none."""
        if self._waiting is None:
            return False
        created = [copy for path, copy in self._new.items() if path not in self._refused]
        devices = {device for copy in created if copy.selected[0] not in left_out for device in _source_devices(copy)}
        return any(map(self._waiting.includes, devices))


def _source_devices(copy: Copy) -> set[str]:
    return {split_series(path)[0] for path in copy.reads}
