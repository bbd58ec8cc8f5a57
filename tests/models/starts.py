"""Which process the members take for a node (docs/internals/consensus.md, "Starts").

One node has a machine at its registered name. Its directory is copied at any moment. The copy may run as a clone on
another machine, or be put back on the first one. That machine may also move, so that it calls from another address.
Two members judge the callers. They forget all but the meta log when they restart.
"""

from typing import NamedTuple

RULES = {
    "believes_only_the_address": "a member remembers a start only if the process at the registered name shows it",
    "calls_back": "a member serves a caller with an unknown start only if that process shows the same start",
    "refuses_without_response": "a member also refuses such a caller if nothing responds at the registered name",
    "remembers_before_serving": "a member remembers what the call back has shown",
    "ignores_source": "a member does not judge by the address that a call comes from",
}

MEMBERS = range(2)
STARTS = 4

Starts = tuple[int, ...]
"""The starts that a directory remembers. Each start has a number of its own."""


class State(NamedTuple):
    original: Starts = (0,)
    is_reachable: bool = True
    has_moved: bool = False
    is_put_back: bool = False
    copy: Starts = ()
    is_clone_running: bool = False
    start_count: int = 1
    in_log: int = 0
    believed: tuple[int | None, ...] = (None, None)
    served: tuple[int | None, ...] = (None, None)
    """For the check only: the last start that each member has served since its own start."""


def _with(values, member, value):
    return (*values[:member], value, *values[member + 1 :])


class Model:
    def __init__(self, without=None):
        self.holds = {rule: rule != without for rule in RULES}

    def steps(self, state):
        yield from ((label, after, None) for label, after in self.events(state))
        for member in MEMBERS:
            yield from self.calls(state, member, is_clone=False)
            if state.is_clone_running:
                yield from self.calls(state, member, is_clone=True)

    def events(self, state):
        yield "the original goes off the network, or returns", state._replace(is_reachable=not state.is_reachable)
        yield "the original moves", state._replace(has_moved=True)
        if not state.copy:
            yield "the directory is copied", state._replace(copy=state.original)
        for member in MEMBERS:
            forgotten = {name: _with(getattr(state, name), member, None) for name in ("believed", "served")}
            yield f"member {member} restarts", state._replace(**forgotten)
            if state.is_reachable and not self.is_old_copy(state, member, state.original):
                yield f"member {member} calls the original", self.believing(state, member, state.original)
        if state.start_count < STARTS:
            new = state.start_count
            started = state._replace(start_count=new + 1)
            yield "the original restarts", started._replace(original=(*state.original, new))
            if state.copy:
                yield "the clone starts", started._replace(copy=(*state.copy, new), is_clone_running=True)
                yield "the copy is put back", started._replace(original=(*state.copy, new), is_put_back=True)

    def calls(self, state, member, *, is_clone):
        starts = state.copy if is_clone else state.original
        label = f"the {'clone' if is_clone else 'original'} calls member {member}"
        is_served, after = self.judge(state, member, starts, is_from_elsewhere=is_clone or state.has_moved)
        if not is_served:
            is_healthy = not is_clone and state.is_reachable and not state.is_put_back
            yield label, after, "the healthy original is refused" if is_healthy else None
        elif is_clone:
            yield label, after, "a clone is served"
        elif state.served[member] not in (None, *starts) or state.in_log not in starts:
            yield label, after, "an old copy is served"
        else:
            after = after._replace(served=_with(after.served, member, starts[-1]))
            yield label, after, None
            yield f"{label}, and logs its start", after._replace(in_log=starts[-1]), None

    def judge(self, state, member, starts, *, is_from_elsewhere):
        """Whether a member serves a caller, and the state after that decision."""
        if self.is_old_copy(state, member, starts) or (is_from_elsewhere and not self.holds["ignores_source"]):
            return False, state
        is_known = starts[-1] in (state.believed[member], state.in_log)
        if not self.holds["believes_only_the_address"]:
            state = self.believing(state, member, starts)
        if is_known or not self.holds["calls_back"]:
            return True, state
        if not state.is_reachable:
            return not self.holds["refuses_without_response"], state
        if self.is_old_copy(state, member, state.original):
            return False, state
        if self.holds["remembers_before_serving"]:
            state = self.believing(state, member, state.original)
        return starts[-1] == state.original[-1], state

    @staticmethod
    def is_old_copy(state, member, starts):
        return state.believed[member] not in (None, *starts) or state.in_log not in starts

    @staticmethod
    def believing(state, member, starts):
        return state._replace(believed=_with(state.believed, member, starts[-1]))
