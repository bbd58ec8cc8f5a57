"""A model of how a follower gets the files of an install entry, which it may not accept without them.

`install_gate.py` knows one set of files. Here two replicas of the source hold the same points in different files, and
members restart. The target group has two members in the model, and a third that acknowledges everything until it dies.
After that the group needs both, so a follower that cannot get its files stops it.

The search looks for a state from which the move cannot end without a further fault.

From format 9 on, an install names no files, and each member installs those that it has *sealed*: `OwnFilesModel`.
"""

from typing import NamedTuple

SOURCES = ("a", "b")
"""An install entry and a set of files are named after the replica of the source that gave them."""

END = "end"
"""OPEN or DISCARD."""

RULES = {
    "offers_logged": "a member offers the files of an install in its log, whatever it has pulled since",
    "offers_each": "a member offers the files of each install in its log, not only of the first",
    "ignores_meta_log": "files of an install are offered and pulled also when the meta log has forgotten the move",
    "shortens_at_start": "a start drops the installs from the log that the data files cover",
}


class Member(NamedTuple):
    log: tuple = ()
    """Pairs of a term and a source, `END` or None. Entries before `first` stand for a snapshot."""
    first: int = 0
    covered: int = 0
    commit: int = 0
    files: frozenset = frozenset()
    pulled_last: str | None = None

    def installs(self, begin, end=None):
        return [what for _, what in self.log[begin:end] if what in SOURCES]

    def has_end(self, end=None):
        return any(what == END for _, what in self.log[:end])

    @property
    def last_id(self):
        return self.log[-1][0] if self.log else 0, len(self.log)


class State(NamedTuple):
    members: tuple = (Member(), Member())
    leader: int | None = 0
    term: int = 0
    move: str = "undecided"
    """The state in the meta log: "undecided", "decided" or "forgotten"."""
    is_third_alive: bool = True

    def with_member(self, number, member):
        return self._replace(members=tuple(member if at == number else each for at, each in enumerate(self.members)))


class Model:
    def __init__(self, without=None, *, restarts=1):
        self.rules = RULES.keys() - {without}
        self.restarts = restarts

    def steps(self, state):
        for label, after in (*self._faults(state), *self._own_steps(state), *self._group_steps(state)):
            if after != state:
                yield label, after, None

    @staticmethod
    def is_fair(label):
        return not label.startswith("fault")

    @staticmethod
    def is_good(state):
        logs = {member.log for member in state.members}
        is_committed = all(member.commit == len(member.log) for member in state.members)
        return state.move == "forgotten" and state.leader is not None and len(logs) == 1 and is_committed

    @staticmethod
    def check(state):
        for member in state.members:
            if not member.files.issuperset(member.installs(member.covered)):
                return "a replay of the log would lack files"
        return None

    def _faults(self, state):
        yield "fault: the third member dies", state._replace(is_third_alive=False)
        if state.move == "undecided":
            yield "fault: the move is aborted", state._replace(move="decided")
        if state.leader is not None and state.term < self.restarts:
            member = state.members[state.leader]
            first = member.covered if "shortens_at_start" in self.rules else member.first
            started = state.with_member(state.leader, member._replace(first=first, commit=first))
            yield "fault: the leader restarts", started._replace(leader=None)

    def _own_steps(self, state):
        for number, member in enumerate(state.members):
            for source in SOURCES if state.move == "undecided" else ():
                pulled = member._replace(files=member.files | {source}, pulled_last=source)
                yield f"{number} pulls from {source}", state.with_member(number, pulled)
            if member.commit > member.covered and member.has_end(member.commit):
                flushed = member._replace(covered=member.commit, files=frozenset(), pulled_last=None)
                yield f"{number} flushes, and deletes the files", state.with_member(number, flushed)
            # Only a flush shortens the log, so a member that restarts in between does not make up for it.
            if member.first < member.covered <= member.commit:
                yield f"{number} shortens its log", state.with_member(number, member._replace(first=member.covered))
            if state.leader is None and member.last_id >= state.members[1 - number].last_id:
                elected = state.with_member(number, member._replace(log=(*member.log, (state.term + 1, None))))
                yield f"{number} is elected", elected._replace(leader=number, term=state.term + 1)

    def _group_steps(self, state):
        if state.leader is None:
            return
        leader, follower = state.members[state.leader], state.members[1 - state.leader]

        def with_entry(what):
            return state.with_member(state.leader, leader._replace(log=(*leader.log, (state.term, what))))

        if state.move == "undecided" and leader.pulled_last and not leader.has_end() and len(leader.installs(0)) < 2:
            yield "the leader enters an install", with_entry(leader.pulled_last)
        if state.move == "undecided" and leader.installs(0, leader.commit):
            yield "the move is flipped", state._replace(move="decided")
        if state.move == "decided" and not leader.has_end():
            yield "the leader enters the end", with_entry(END)
        if leader.has_end(leader.commit):
            yield "the meta log forgets the move", state._replace(move="forgotten")
        if state.is_third_alive or follower.log == leader.log:
            yield "the leader commits", state.with_member(state.leader, leader._replace(commit=len(leader.log)))
        label, after = self._replicate(state, leader, follower)
        yield label, state.with_member(1 - state.leader, after)

    def _replicate(self, state, leader, follower):
        common = sum(own == other for own, other in zip(follower.log, leader.log, strict=False))
        if common < leader.first:
            end = leader.covered
            return "a snapshot is installed", Member(leader.log[:end], end, end, end)
        lacking = [source for source in leader.installs(common) if source not in follower.files]
        if not lacking:
            return "the follower appends", follower._replace(log=leader.log, commit=max(follower.commit, leader.commit))
        offered = self._offered(state, leader) & {lacking[0]}
        return "the follower asks the leader for files", follower._replace(files=follower.files | offered)

    def _offered(self, state, leader):
        if state.move == "forgotten" and "ignores_meta_log" not in self.rules:
            return frozenset()
        if "offers_logged" not in self.rules:
            return leader.files & {leader.pulled_last}
        logged = leader.installs(leader.first)
        return leader.files & set(logged if "offers_each" in self.rules else logged[:1])


OWN_FILES_RULES = {
    "seals_complete": "a member replaces its record of the sealed files only when all the new ones are there",
    "accepts_sealed": "a follower accepts an install only with sealed files",
    "seals_pulled": "a follower seals the files that it has pulled from its leader",
    "keeps_record": "a seal has only the changes since the record of its move, so no later bulk replaces that record",
}


class OwnFilesModel(Model):
    """`pulled_last` stands for the sealed files. Those of either source do for any install."""

    def __init__(self, without=None, *, restarts=1):
        super().__init__(without, restarts=restarts)
        self.rules |= OWN_FILES_RULES.keys() - {without}

    @staticmethod
    def check(state):
        for member in state.members:
            if member.installs(member.covered) and member.pulled_last not in member.files:
                return "a replay of the log would lack files"
        return None

    def _own_steps(self, state):
        yield from super()._own_steps(state)
        if "seals_complete" not in self.rules and state.move == "undecided":
            for number, member in enumerate(state.members):
                yield f"{number} begins a pull", state.with_member(number, member._replace(pulled_last=SOURCES[0]))
        if "keeps_record" not in self.rules and state.move == "undecided":
            for number, member in enumerate(state.members):
                yield f"{number} records a bulk", state.with_member(number, member._replace(pulled_last=None))

    def _replicate(self, state, leader, follower):
        common = sum(own == other for own, other in zip(follower.log, leader.log, strict=False))
        if common < leader.first:
            return super()._replicate(state, leader, follower)
        is_sealed = follower.pulled_last in follower.files or "accepts_sealed" not in self.rules
        if is_sealed or not leader.installs(common):
            return "the follower appends", follower._replace(log=leader.log, commit=max(follower.commit, leader.commit))
        offered = leader.files & {leader.pulled_last}
        sealed = leader.pulled_last if offered and "seals_pulled" in self.rules else follower.pulled_last
        return "the follower asks the leader for files", follower._replace(
            files=follower.files | offered, pulled_last=sealed
        )
