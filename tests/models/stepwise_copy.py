"""A model of a snapshot that replaces a store range by range (docs/internals/storage.md, "Copies in steps").

Three members run Raft. A log is the terms of its entries. The receiver has three time ranges, and room to stage one.
Each range is the index of the entry whose points it has. `partial_copy.py` searches how files and deletions are joined.

At any step, the first leader may die for good, and any member may restart and forget its commit index.
The search looks for a wrong read, for a range that the receiver lacks, and for a group that can never commit again.
"""

from itertools import permutations
from typing import NamedTuple

SOURCE, SURVIVOR, RECEIVER = MEMBERS = range(3)

RULES = {
    "verified_first": "a range is given up only by the write that adds its verified replacement",
    "durable_mark": "that write also saves the mark",
    "serves_nothing": "a marked replica answers no read, and is no source",
    "log_lacks_offer": "a replica is marked only if its log lacks the entry of the offer",
    "acknowledges_nothing": "a marked replica takes no entry",
    "votes": "a marked replica votes",
    "reports_commit": "a leader commits up to the entry of the mark, even without a majority",
}


class State(NamedTuple):
    logs: tuple = ((1, 1, 1), (1,), (1,))
    commits: tuple = (1, 1, 1)
    committed: tuple = (1,)
    """The entries that a majority has committed. No member sees this."""
    leader: int | None = SOURCE
    term: int = 1
    alive: tuple = tuple(MEMBERS)
    faults: int = 0
    ranges: tuple = (1, 1, 1)
    covered: int = 1
    mark: tuple = ()
    offer: tuple = ()
    """Both are the log up to their entry."""
    staged: int | None = None


def changed(values, position, value):
    return (*values[:position], value, *values[position + 1 :])


def contains(log, prefix):
    return log[: len(prefix)] == prefix


def last_id(log):
    return log[-1], len(log)


def is_fair(label):
    return not label.startswith("fault")


def has_recovered(state):
    if state.leader is None or state.mark:
        return False
    return state.covered == len(state.logs[state.leader])


class Model:
    def __init__(self, without=None, *, faults=1):
        self.rules = RULES.keys() - {without}
        self.faults = faults

    def steps(self, state):
        for steps in (self._faults, self._elections, self._replication, self._copy):
            for label, after in steps(state):
                yield label, after, None

    def check(self, state):
        if any(index < state.covered for index in state.ranges):
            return "the receiver lacks points that its log has dropped"
        is_serving = not state.mark or "serves_nothing" not in self.rules
        if is_serving and set(state.ranges) != {state.covered}:
            return "the receiver serves points of several moments"
        if any(not contains(state.committed, log[:end]) for log, end in zip(state.logs, state.commits, strict=True)):
            return "a member has committed an entry that no majority has"
        if state.leader is not None and not contains(state.logs[state.leader], state.committed):
            return "a leader lacks a committed entry"
        return None

    def _faults(self, state):
        if state.faults == self.faults:
            return
        for member in state.alive:
            after = state._replace(faults=state.faults + 1, offer=(), staged=None)
            after = after._replace(commits=changed(state.commits, member, state.covered if member == RECEIVER else 1))
            if member == state.leader:
                after = after._replace(leader=None)
            if member == RECEIVER and "durable_mark" not in self.rules:
                after = after._replace(mark=())
            yield f"fault: {member} restarts", after
            if member == SOURCE:
                yield "fault: the source dies", after._replace(alive=(SURVIVOR, RECEIVER))

    def _elections(self, state):
        if state.leader is not None:
            return
        for candidate, voter in permutations(state.alive, 2):
            if state.mark and (candidate == RECEIVER or (voter == RECEIVER and "votes" not in self.rules)):
                continue
            if last_id(state.logs[candidate]) >= last_id(state.logs[voter]):
                term = state.term + 1
                logs = changed(state.logs, candidate, (*state.logs[candidate], term))
                yield f"{voter} elects {candidate}", state._replace(leader=candidate, term=term, logs=logs)

    def _replication(self, state):
        index = state.commits[RECEIVER]
        if not state.mark and index > state.covered:
            yield "the receiver flushes", state._replace(ranges=(index,) * len(state.ranges), covered=index)
        if state.leader is not None:
            for follower in set(state.alive) - {state.leader}:
                yield from self._follow(state, follower)

    def _follow(self, state, follower):
        log = state.logs[state.leader]
        matched = max(end for end in range(len(log) + 1) if contains(state.logs[follower], log[:end]))
        heard = min(matched, state.commits[state.leader])
        if heard > state.commits[follower]:
            yield f"{follower} commits {heard}", state._replace(commits=changed(state.commits, follower, heard))
        if log[matched - 1] == state.term and matched > state.commits[state.leader]:
            commits = changed(state.commits, state.leader, matched)
            yield f"the leader commits {matched}", state._replace(commits=commits, committed=log[:matched])
        refuses = follower == RECEIVER and state.mark and "acknowledges_nothing" in self.rules
        if matched < len(log) and not refuses:
            yield f"{follower} appends", state._replace(logs=changed(state.logs, follower, log[: matched + 1]))

    def _copy(self, state):
        if state.leader in (None, RECEIVER):
            return
        log, index = state.logs[state.leader], state.commits[state.leader]
        if "reports_commit" in self.rules and index < len(state.mark) and contains(log, state.mark):
            commits = changed(state.commits, state.leader, len(state.mark))
            yield "the receiver names its mark", state._replace(commits=commits)
        if index >= len(state.mark) and index > len(state.offer):
            yield f"the leader offers {index}", state._replace(offer=log[:index], staged=None)
        if len(state.offer) <= (state.covered if state.mark else state.commits[RECEIVER]):
            return
        if state.staged is not None:
            yield from self._install(state)
            return
        position = next(at for at, index in enumerate(state.ranges) if index != len(state.offer))
        ranges = state.ranges if "verified_first" in self.rules else changed(state.ranges, position, 0)
        yield f"range {position} is staged", state._replace(staged=position, ranges=ranges)

    def _install(self, state):
        index = len(state.offer)
        has_entry = contains(state.logs[RECEIVER], state.offer)
        after = state._replace(ranges=changed(state.ranges, state.staged, index), staged=None)
        if set(after.ranges) == {index}:
            logs = state.logs if has_entry else changed(state.logs, RECEIVER, state.offer)
            commits = changed(state.commits, RECEIVER, index)
            yield "the last switch", after._replace(mark=(), covered=index, logs=logs, commits=commits)
        elif state.mark or not has_entry or "log_lacks_offer" not in self.rules:
            yield "a step is installed", after._replace(mark=state.offer)
