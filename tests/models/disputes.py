"""A model of how a replica protects its files once a peer has found a difference (storage.md, "Replicas that differ").

The finder compares itself with the peer, whose points differ. The peer may merge its files, restart, compare and get a
copy at any time. A copy first decides which files it keeps aside, and installs the others later.

The search looks for a difference in `status` whose points the peer has lost.
"""

from typing import NamedTuple

RULES = {
    "tells_first": "only a comparison that has named the disputed times to the peer is reported",
    "looks_again": "the peer notes the dispute before it lists its periods, and these must still differ",
    "refuses_while_copying": "a peer refuses that comparison during a copy, which may have passed its files already",
    "saves": "a dispute is durable before the response",
    "names_times": "a dispute names times and not files, so it outlasts merges",
    "ends_only_if_equal": "a dispute does not end while its times cannot be compared",
}


class State(NamedTuple):
    points: str = "in the store"
    """Where the differing points of the peer are: "in the store", "aside" or "lost"."""
    is_disputed: bool = False
    copy: str | None = None
    """What a running copy will make of these points."""
    is_found: bool = False
    is_reported: bool = False


class Model:
    def __init__(self, without=None):
        self.rules = RULES.keys() - {without}

    def steps(self, state):
        for label, after in (*self._finder(state), *self._peer(state)):
            yield label, after, None

    @staticmethod
    def check(state):
        return "the points of a reported difference are lost" if state.is_reported and state.points == "lost" else None

    def _finder(self, state):
        differs = state.points == "in the store"
        if differs:
            is_reported = state.is_reported or "tells_first" not in self.rules
            yield "a comparison finds the difference", state._replace(is_found=True, is_reported=is_reported)
        if state.is_found:
            told = state._replace(is_disputed=True)
            if state.copy and "refuses_while_copying" in self.rules:
                yield "the peer notes the dispute, and refuses", told
            else:
                is_reported = differs or "looks_again" not in self.rules
                yield "a comparison names the dispute", told._replace(is_reported=is_reported)

    def _peer(self, state):
        yield "the peer restarts", state._replace(copy=None, is_disputed=state.is_disputed and "saves" in self.rules)
        if "names_times" not in self.rules:
            yield "the peer merges its files", state._replace(is_disputed=False)
        if state.points != "in the store" or "ends_only_if_equal" not in self.rules:
            yield "the peer finds no difference", state._replace(is_disputed=False)
        if state.copy:
            yield "the copy is installed", state._replace(points=state.copy, copy=None)
        elif state.points == "in the store":
            yield "a copy chooses its files", state._replace(copy="aside" if state.is_disputed else "lost")
