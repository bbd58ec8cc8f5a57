"""A model of one group on three nodes, which all go back to copies of their disks from different moments.

First the group runs by the rules of Raft: it elects leaders, appends entries and changes its voters. Meanwhile each
disk is copied once, at any moment. Then all nodes start from their copies, and the search follows the first election.
Its winner must have every entry that some copy knows to be committed. Otherwise the node of that copy would exit.

A node that stays off may have such entries, too. The others must elect a leader all the same, if they are a majority.
"""

from itertools import combinations
from typing import NamedTuple

RULES = {
    "waits_for_all": "after a start, a majority is not enough until every node has responded",
    "yields_to_longer_log": "a response that names a longer log does not end the wait",
    "asks_all_nodes": "a candidate also asks the nodes that are no voters in its own log",
    "compares_with_strangers": "a node names its longer log even to a candidate that has left in that log",
    "speaks_for_newcomers": "a node names the longer log of a newcomer, which the candidate may not know",
    "ends_the_wait": "the wait for a node that is off ends",
}

NODES = frozenset(range(3))

NEWCOMER, WITNESS = 2, 1
"""With `has_newcomer`, older copies do not know that node. It starts first, and only the witness has heard it."""


class Entry(NamedTuple):
    term: int
    voters: frozenset


class Disk(NamedTuple):
    log: tuple
    term: int = 0
    commit: int = 1

    @property
    def voters(self):
        return self.log[-1].voters

    @property
    def position(self):
        return self.log[-1].term, len(self.log)


class Run(NamedTuple):
    """The time before the nodes go back."""

    disks: tuple
    copies: tuple = (None, None, None)
    leader: int | None = None


class Start(NamedTuple):
    """The time after. Logs do not change before the first election, so candidates do not affect each other."""

    disks: tuple
    running: frozenset
    candidate: int | None = None
    responded: frozenset = frozenset()
    has_leader: bool = False


def first_state(voters):
    return Run((Disk((Entry(0, frozenset(voters)),)),) * len(NODES))


def is_majority(nodes, voters):
    return 2 * len(voters.intersection(nodes)) > len(voters)


def with_item(items, at, item):
    return (*items[:at], item, *items[at + 1 :])


class Model:
    def __init__(self, without=None, entries=3, *, has_newcomer=False):
        self.has_newcomer = has_newcomer
        self.holds = {rule: rule != without for rule in RULES}
        self.most_entries = entries

    def steps(self, state):
        return self.running(state) if isinstance(state, Run) else self.starting(state)

    def check(self, state):
        return None

    # -- before --

    def running(self, run):
        if None not in run.copies:
            for count in (2, 3):
                for running in combinations(NODES, count):
                    yield f"{running} start from their copies", Start(run.copies, frozenset(running)), None
            return
        for node in NODES:
            if run.copies[node] is None:
                yield f"{node} is copied", run._replace(copies=with_item(run.copies, node, run.disks[node])), None
            yield from self.electing(run, node)
        if run.leader is not None:
            yield from self.leading(run, run.disks[run.leader])

    def electing(self, run, node):
        own = run.disks[node]
        willing = {at for at, disk in enumerate(run.disks) if disk.term <= own.term and disk.position <= own.position}
        if node in own.voters and is_majority(willing, own.voters) and own.term < 2 and self.has_room(own):
            disks = tuple(
                disk._replace(term=own.term + 1) if at in willing else disk for at, disk in enumerate(run.disks)
            )
            leader = disks[node]._replace(log=(*own.log, Entry(own.term + 1, own.voters)))
            yield f"{node} is elected", run._replace(disks=with_item(disks, node, leader), leader=node), None

    def has_room(self, disk):
        return len(disk.log) <= self.most_entries

    def leading(self, run, leader):
        def changed(node, disk):
            return run._replace(disks=with_item(run.disks, node, disk))

        for node in leader.voters - {run.leader}:
            if run.disks[node].term <= leader.term:
                yield f"{node} follows", changed(node, leader), None
        if is_majority({at for at, disk in enumerate(run.disks) if disk.log == leader.log}, leader.voters):
            yield "the leader commits", changed(run.leader, leader._replace(commit=len(leader.log))), None
        if leader.commit == len(leader.log) and self.has_room(leader):
            for voters in (leader.voters, *(leader.voters ^ {node} for node in NODES - {run.leader})):
                longer = leader._replace(log=(*leader.log, Entry(leader.term, voters)))
                yield f"the leader appends an entry with the voters {set(voters)}", changed(run.leader, longer), None

    # -- after --

    def starting(self, start):
        if start.has_leader:
            return
        if start.candidate is None:
            for node in start.running:
                if node in start.disks[node].voters:
                    yield f"{node} asks for votes", start._replace(candidate=node, responded=frozenset({node})), None
            return
        own = start.disks[start.candidate]
        asked = NODES if self.holds["asks_all_nodes"] else own.voters
        if self.has_newcomer and not any(NEWCOMER in entry.voters for entry in own.log):
            asked -= {NEWCOMER}
        for node in (asked & start.running) - start.responded:
            yield f"{node} responds", start._replace(responded=start.responded | {node}), None
        yield "it tries again later", Start(start.disks, start.running), None
        granted = {node for node in start.responded if start.disks[node].position <= own.position}
        if is_majority(granted, own.voters) and self.may_campaign(start, asked):
            yield f"{start.candidate} is elected", start._replace(has_leader=True), self.judged(start)

    def may_campaign(self, start, asked):
        """Nodes that run respond long before the wait ends."""
        if not self.holds["waits_for_all"]:
            return True
        if self.holds["ends_the_wait"] and not asked <= start.running:
            return True
        is_behind = any(self.names_longer_log(start, node) for node in start.responded)
        return asked <= start.responded and not (is_behind and self.holds["yields_to_longer_log"])

    def names_longer_log(self, start, node):
        has_heard = self.has_newcomer and node == WITNESS and NEWCOMER in start.running
        tells = has_heard and (node == start.candidate or self.holds["speaks_for_newcomers"])
        if tells and self.names_longer_log(start, NEWCOMER):
            return True
        disk = start.disks[node]
        compares = start.candidate in disk.voters or self.holds["compares_with_strangers"]
        return compares and disk.position > start.disks[start.candidate].position

    def judged(self, start):
        log = start.disks[start.candidate].log
        if start.running == NODES and any(log[: disk.commit] != disk.log[: disk.commit] for disk in start.disks):
            return "the leader lacks an entry that a copy has committed"
        return None


def is_settled(state):
    """False while a group has no leader, although a majority of the voters in the longest running log runs."""
    if isinstance(state, Run) or state.has_leader:
        return True
    longest = max((state.disks[node] for node in state.running), key=lambda disk: disk.position)
    return not is_majority(state.running, longest.voters)
