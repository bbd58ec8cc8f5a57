"""A model of one group of three members, of which one may be put back to an old copy of its disk.

Raft promises nothing then: the old copy and a member that missed some entries can elect a leader without them, even in
a term that had a leader before. The search is about what still holds. No member drops an entry that it stored as
committed, no two members take different entries for the same one, and only the right member stops.

Each leader appends one entry: its term, and the number of its election. That number stands for the random number in
the first entry of a term.
"""

from itertools import permutations
from typing import NamedTuple

RULES = {
    "stores_commit": "the commit index survives a restart",
    "compares_before_snapshot": "a member compares the terms of its leader with its own before it takes a snapshot",
    "compares_before_drop": "a member compares its terms with those of the group before it drops its replica",
    "tells_leaders_apart": "two leaders of one term differ by a random number",
    "compares_before_commit": "a member takes the commit index of a damaged one only if their histories agree",
    "needs_majority": "a leader makes a member stop only if the third one accepts its history, too",
    "verifies_notice": "a member that is told that it has forgotten entries looks into its own log",
}

COPIED = 1
"""The member whose disk was copied before the first election."""


class Member(NamedTuple):
    term: int = 0
    log: tuple = ()
    commit: int = 0
    leads: bool = False
    is_gone: bool = False


class State(NamedTuple):
    members: tuple = (Member(), Member(), Member())
    elections: int = 0
    acknowledged: int = 0
    """How many entries the copied member has acknowledged to the last leader."""
    notice: int = 0
    """A notice that so many entries were forgotten. It may arrive at any time, and more than once."""
    replaced: Member | None = None
    """The disk that the old copy replaced. Somebody may put it back."""
    was_restored: bool = False

    def with_member(self, number, **changes):
        changed = self.members[number]._replace(**changes)
        return self._replace(members=tuple(changed if at == number else each for at, each in enumerate(self.members)))


def position(log):
    return (log[-1][0] if log else 0, len(log))


class Model:
    def __init__(self, without=None, elections=3, restores=True):
        self.holds = {rule: rule != without for rule in RULES}
        self.most_elections, self.restores = elections, restores

    def steps(self, state):
        living = [number for number, member in enumerate(state.members) if not member.is_gone]
        for number in living:
            yield f"{number} restarts", state.with_member(number, leads=False), None
        for one, other in permutations(living, 2):
            yield from self.electing(state, one, other)
            yield from self.asking_for_repair(state, one, other)
            if state.members[one].leads and state.members[other].term <= state.members[one].term:
                yield from self.following(state, one, other)
        if COPIED in living:
            yield from self.restoring(state)

    def check(self, state):
        return None

    def electing(self, state, number, voter_number):
        candidate, voter = state.members[number], state.members[voter_number]
        term = candidate.term + 1
        if (
            state.elections < self.most_elections
            and voter.term < term
            and position(candidate.log) >= position(voter.log)
        ):
            state = state._replace(elections=state.elections + 1, acknowledged=0)
            state = state.with_member(voter_number, term=term, leads=False)
            log = (*candidate.log, (term, state.elections))
            yield f"{voter_number} elects {number}", state.with_member(number, term=term, log=log, leads=True), None

    def asking_for_repair(self, state, number, source_number):
        """A damaged member names what it has committed. Its source commits as much of that as it has."""
        damaged, source = state.members[number], state.members[source_number]
        index = min(damaged.commit, len(source.log))
        agrees = self.identities(damaged.log)[:index] == self.identities(source.log)[:index]
        if index > source.commit and not source.leads and (agrees or not self.holds["compares_before_commit"]):
            fault = None if damaged.log[:index] == source.log[:index] else "a member commits what nobody has committed"
            yield f"{number} asks {source_number} for a repair", state.with_member(source_number, commit=index), fault

    def restoring(self, state):
        member = state.members[COPIED]
        if self.restores and not state.was_restored:
            restored = state._replace(was_restored=True, replaced=member._replace(leads=False))
            yield "the old copy is put in", restored.with_member(COPIED, **Member()._asdict()), None
        if state.replaced is not None and member == Member():
            mended = state._replace(replaced=None).with_member(COPIED, **state.replaced._asdict())
            yield "the right disk is put back", mended, None
        has_forgotten = len(member.log) < state.notice
        if state.notice and (has_forgotten or not self.holds["verifies_notice"]):
            fault = None if has_forgotten else "a member stops that has all its entries"
            yield "the notice arrives", state.with_member(COPIED, is_gone=True), fault

    def identities(self, log):
        return log if self.holds["tells_leaders_apart"] else tuple(term for term, _ in log)

    def contradicts(self, member, log):
        """The rule of `types/history.py`. Without a stored index, the member may just have restarted."""
        known = member.commit if self.holds["stores_commit"] else 0
        if self.identities(member.log)[:known] != self.identities(log)[:known]:
            return True
        elections = dict(log) if self.holds["tells_leaders_apart"] else {}
        return any(elections.get(term, election) != election for term, election in member.log)

    def following(self, state, leader_number, number):
        leader, member = state.members[leader_number], state.members[number]
        state = state.with_member(number, term=leader.term, leads=False)
        if number == COPIED and len(member.log) < state.acknowledged:
            yield f"{leader_number} finds {number} regressed", state._replace(notice=state.acknowledged), None
            return
        is_contradicted = self.contradicts(member, leader.log)
        has_majority = leader.commit == len(leader.log)
        loses = member.log[: member.commit] != leader.log[: member.commit]
        loss = "a member drops committed entries" if loses else None
        if has_majority and not (is_contradicted and self.holds["compares_before_drop"]):
            yield f"{number} drops its replica", state.with_member(number, is_gone=True), loss
        if has_majority and not (is_contradicted and self.holds["compares_before_snapshot"]):
            after = state.with_member(number, log=leader.log, commit=leader.commit)
            yield f"{number} takes a snapshot of {leader_number}", after, loss
        if not is_contradicted:
            yield self.appending(state, leader_number, number, loss)
        elif has_majority and self.is_confirmed(state, leader_number, number):
            yield f"{leader_number} stops {number}", state.with_member(number, is_gone=True), self.judged(state, number)
        else:
            yield f"{number} refuses {leader_number}", state, None

    def is_confirmed(self, state, leader_number, number):
        """True if the third member accepts the leader's history now. It may have gone another way since it last did."""
        leader, third = state.members[leader_number], state.members[3 - leader_number - number]
        is_regressed = COPIED not in (leader_number, number) and len(third.log) < state.acknowledged
        accepts = not (third.is_gone or is_regressed or third.term > leader.term or self.contradicts(third, leader.log))
        return accepts or not self.holds["needs_majority"]

    def appending(self, state, leader_number, number, fault):
        leader, member = state.members[leader_number], state.members[number]
        # An append replaces only entries whose terms differ.
        kept = 0
        while kept < min(len(member.log), len(leader.log)) and member.log[kept][0] == leader.log[kept][0]:
            kept += 1
        log = member.log[:kept] + leader.log[kept:]
        if log != leader.log:
            fault = "a member acknowledges entries that it does not have"
        state = state.with_member(number, log=log, commit=max(member.commit, leader.commit))
        if number == COPIED:
            state = state._replace(acknowledged=len(log))
        return f"{leader_number} appends at {number}", state.with_member(leader_number, commit=len(log)), fault

    def judged(self, state, number):
        """What is wrong if this member stops because its leader contradicts it."""
        if not state.was_restored:
            return "a member stops although no disk has forgotten anything"
        own = state.members[number]
        others = [each for at, each in enumerate(state.members) if at != number]
        if own.commit == len(own.log) and any(each.log == own.log and each.commit == own.commit for each in others):
            return "a member stops whose log a majority has committed"
        return None
