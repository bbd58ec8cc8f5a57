"""A model of a hand-over: a leader, two followers whose meta logs may lag for ever, and one write.

Follower 0 is the header. The leader hands over to it of its own accord, or to any follower because it stops. Calls are
slow but never lost, so every election that fails is the fault of a rule. A hand-over cannot harm the safety of the log:
to Raft, it is an early election timeout. The search is about lost elections, blocked proposals and unknown outcomes.
"""

from typing import NamedTuple

FOLLOWERS = (0, 1)
HEADER = 0

RULES = {
    "votes_ignore_meta": "the votes of a hand-over compare only the group's own log",
    "target_declines": "a target that has not applied the leader's meta index declines",
    "declines_in_its_term": "a target that declines does not raise its term",
    "asks_first": "the leader blocks no proposals while it asks a target that has declined before",
    "question_starts_nothing": "a target that is only asked does not campaign",
    "prefers_level": "a stopping leader tries another follower before it insists",
    "insists": "a stopping leader hands over even if all followers lag",
    "commits_first": "the leader commits all its entries before it tells the target to campaign",
    "refuses_waiting": "a stopping node refuses the writes that it has neither appended nor forwarded",
    "awaits_forwarded": "a stopping node waits for the responses to the writes that it has forwarded",
}


class Call(NamedTuple):
    """A TimeoutNow. `meta` is the index that the target must have applied; `pre` only asks whether it has."""

    target: int
    meta: int
    pre: bool = False
    answer: str | None = None


class State(NamedTuple):
    role: str = "leads"
    """Of the first leader: "leads", "deposed" or "exited"."""
    is_stopping: bool = False
    leader_meta: int = 0
    metas: tuple = (0, 0)
    write: str | None = None
    """At the first leader's node: "waits", "appended", "forwarded", "acknowledged" or "refused"."""
    last_index: int = 0
    matches: tuple = (0, 0)
    is_blocked: bool = False
    call: Call | None = None
    declined: frozenset = frozenset()
    """The followers that the leader knows to be behind."""
    candidate: int | None = None
    next_leader: int | None = None


def _with(values, position, value):
    return tuple(value if at == position else each for at, each in enumerate(values))


class Model:
    def __init__(self, without=None, meta_entries=2):
        self.holds = {rule: rule != without for rule in RULES}
        self.meta_entries = meta_entries

    def steps(self, state):
        for kind in (self.meta_steps, self.write_steps, self.leader_steps, self.target_steps, self.stop_steps):
            yield from kind(state)

    def meta_steps(self, state):
        if state.leader_meta < self.meta_entries:
            yield "meta: the leader applies", state._replace(leader_meta=state.leader_meta + 1), None
        for follower, applied in enumerate(state.metas):
            if applied < self.meta_entries:
                yield f"meta: {follower} applies", state._replace(metas=_with(state.metas, follower, applied + 1)), None

    def write_steps(self, state):
        if state.role == "exited":
            return
        if state.write is None:
            yield "a write arrives", state._replace(write="waits"), None
        if state.write == "waits" and state.role == "leads" and not state.is_blocked:
            yield "append", state._replace(write="appended", last_index=1), None
        if state.write == "waits" and state.next_leader is not None:
            yield "forward", state._replace(write="forwarded"), None
        if state.write == "forwarded":
            yield "the next leader responds", state._replace(write="acknowledged"), None
        if state.role == "leads":
            for follower, match in enumerate(state.matches):
                if match < state.last_index:
                    yield f"replicate to {follower}", state._replace(matches=_with(state.matches, follower, 1)), None
            # This is a step of its own, because the leader's sync may be slower than that of a follower.
            if state.write == "appended" and any(state.matches):
                yield "commit", state._replace(write="acknowledged"), None

    def leader_steps(self, state):
        if state.role != "leads":
            return
        if state.call is not None:
            if state.call.answer is not None:
                yield "the leader gets the answer", self.answered(state, state.call), None
        elif not state.is_blocked:
            if HEADER in state.declined and self.holds["asks_first"]:
                yield "ask the header", state._replace(call=Call(HEADER, state.leader_meta, pre=True)), None
            else:
                fault = "proposals wait for a header that is known to be behind" if HEADER in state.declined else None
                yield "block proposals", state._replace(is_blocked=True), fault
        elif state.write != "appended" or not self.holds["commits_first"]:
            for target, meta in self.offers(state):
                if state.matches[target] == state.last_index:
                    after = state._replace(call=Call(target, meta))
                    yield f"TimeoutNow to {target}", after, self.fault_of_offer(state, target, meta)

    def offers(self, state):
        """The possible targets, each with the meta index that it must have applied."""
        if not state.is_stopping:
            return [(HEADER, state.leader_meta)]
        untried = [follower for follower in FOLLOWERS if follower not in state.declined]
        if not self.holds["insists"] or (len(untried) > 1 and self.holds["prefers_level"]):
            return [(follower, state.leader_meta) for follower in untried]
        return [(follower, 0) for follower in untried or FOLLOWERS]

    def fault_of_offer(self, state, target, meta):
        other = 1 - target
        is_passed_over = state.metas[other] >= state.leader_meta and other not in state.declined
        if meta < state.leader_meta and state.metas[target] < state.leader_meta and is_passed_over:
            return "the leader insists on a follower that lags, although the other one is level"
        return None

    def answered(self, state, call):
        if call.answer == "no":
            return state._replace(call=None, declined=state.declined | {call.target}, is_blocked=state.is_stopping)
        if call.pre:
            return state._replace(call=None, declined=state.declined - {call.target})
        return state  # The leader waits until the election deposes it.

    def target_steps(self, state):
        call = state.call
        if call is not None and call.answer is None:
            # The target's brief wait is any number of meta steps before this one.
            is_behind = state.metas[call.target] < call.meta
            if is_behind and self.holds["target_declines"]:
                fault = None if self.holds["declines_in_its_term"] else "a term rose, and nobody leads"
                yield f"{call.target} declines", state._replace(call=call._replace(answer="no")), fault
            else:
                campaigns = not (call.pre and self.holds["question_starts_nothing"])
                after = state._replace(call=call._replace(answer="yes"), candidate=call.target if campaigns else None)
                yield f"{call.target} accepts", after, "a follower that lags takes over" if is_behind else None
        if state.candidate is not None and state.role == "leads":
            after = state._replace(role="deposed", call=None)
            yield (
                "the new term deposes the leader",
                after,
                None if self.wins(state) else "a term rose, and nobody leads",
            )
        if state.candidate is not None and state.role != "leads" and state.next_leader is None:
            yield "the next leader announces itself", state._replace(next_leader=state.candidate), None

    def wins(self, state):
        """One more vote is enough, that of the leader or of the other follower."""
        candidate, other = state.candidate, 1 - state.candidate
        voters = [(state.last_index, state.leader_meta), (state.matches[other], state.metas[other])]
        return any(
            state.matches[candidate] >= last and (self.holds["votes_ignore_meta"] or state.metas[candidate] >= meta)
            for last, meta in voters
        )

    def stop_steps(self, state):
        if not state.is_stopping:
            yield "stop", state._replace(is_stopping=True, is_blocked=True), None
        elif state.role == "deposed":
            # A deposed leader may never hear what became of its entries, because it closes its ports.
            if state.write == "waits" and self.holds["refuses_waiting"]:
                yield "refuse the write", state._replace(write="refused"), None
            elif state.write != "forwarded" or not self.holds["awaits_forwarded"]:
                yield "exit", state._replace(role="exited"), None

    def check(self, state):
        if state.role == "exited" and state.write in ("waits", "appended", "forwarded"):
            return "a write has an unknown outcome"
        return None

    def is_fair(self, label):
        """A meta log may lag for ever."""
        return not label.startswith("meta")

    def is_good(self, state):
        return state.role == "exited" and state.next_leader is not None
