"""Two models of what replicas do about a difference (storage.md, "Replicas that differ").

`VoteModel` decides who is a source. `Model` protects the files of a replica once a peer has found a difference.

The finder compares itself with the peer, whose points differ. The peer may merge its files, restart, compare and get a
copy at any time. A copy first decides which files it keeps aside, and installs the others later.

The search looks for a difference in `status` whose points the peer has lost.
"""

from itertools import permutations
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


VOTE_RULES = {
    "needs_majority": "a replica is outvoted only if a majority of all voters differs from it",
    "needs_agreement": "the members of that majority are equal to each other",
    "withholds": "an outvoted replica is no source of a copy",
    "saves_verdict": "the differences and the mark outlast a restart",
    "ends_in_majority": "the mark ends only when the replica is found equal to a majority",
    "waits_for_person": "an outvoted replica does not repair itself",
    "keeps_own_side": "a snapshot leaves a range as it is if its receiver knows of a dispute there",
    "tells_receiver": "it does the same if only its source knows of that dispute",
    "chosen_side_serves": "the replica that a person has chosen is a source, even if it is outvoted",
}


class Replica(NamedTuple):
    checksum: int
    excesses: frozenset = frozenset()
    """For each peer that has differed, its number, and the own checksum minus its one."""
    is_marked: bool = False
    has_lost_vote: bool = False
    """Only the search knows this. The replica was marked, and has been in a minority ever since."""


class Group(NamedTuple):
    replicas: tuple
    is_reported: bool = False
    chosen: int | None = None

    @classmethod
    def of(cls, *checksums):
        return cls(tuple(map(Replica, checksums)))

    def changed(self, number, **fields):
        replicas = list(self.replicas)
        replicas[number] = replicas[number]._replace(**fields)
        checksums = [replica.checksum for replica in replicas]
        for at, replica in enumerate(replicas):
            is_in_minority = 2 * checksums.count(replica.checksum) < len(checksums)
            replicas[at] = replica._replace(
                has_lost_vote=is_in_minority and (replica.is_marked or replica.has_lost_vote)
            )
        return self._replace(replicas=tuple(replicas))


class VoteModel:
    """Two or three replicas of one time range, which gets no further writes. Any of them may be the right one.

    They compare in pairs, at different moments, so what one knows of another may be outdated. A person chooses a side
    at any time. The search looks for a copy that spreads outvoted points, or that decides in place of the person.
    """

    def __init__(self, without=None):
        self.rules = VOTE_RULES.keys() - {without}

    def steps(self, group):
        numbers = range(len(group.replicas))
        for number in numbers:
            yield from self._alone(group, number)
        for own, peer in permutations(numbers, 2):
            yield f"compare {own} with {peer}", self._compared(group, own, peer), None
            yield from self._copies(group, own, peer)

    @staticmethod
    def check(group):
        are_all_marked = all(replica.is_marked for replica in group.replicas)
        return "no replica is a source" if are_all_marked and group.chosen is None else None

    @staticmethod
    def is_fair(label):
        return label.startswith(("compare", "choose", "take"))

    @staticmethod
    def is_settled(group):
        return {Replica(group.replicas[0].checksum)} == set(group.replicas)

    def _alone(self, group, number):
        replica = group.replicas[number]
        if group.chosen is None and group.is_reported:
            yield f"choose {number}", group._replace(chosen=number), None
        if "saves_verdict" not in self.rules:
            yield f"restart {number}", group.changed(number, excesses=frozenset(), is_marked=False), None
        if "ends_in_majority" not in self.rules:
            yield f"{number} reaches no peer", group.changed(number, is_marked=False), None
        if replica.has_lost_vote and self._serves(replica):
            yield f"back up {number}", group, "outvoted points are copied"

    def _compared(self, group, own, peer):
        replica = group.replicas[own]
        excess = replica.checksum - group.replicas[peer].checksum
        excesses = {number: value for number, value in (dict(replica.excesses) | {peer: excess}).items() if value}
        votes = list(excesses.values()).count(excess) if "needs_agreement" in self.rules else len(excesses)
        needed = len(group.replicas) // 2 + 1 if "needs_majority" in self.rules else 1
        # With at most three voters, two equal ones are a majority.
        is_marked = bool(excess) and (replica.is_marked or votes >= needed)
        after = group.changed(own, excesses=frozenset(excesses.items()), is_marked=is_marked)
        return after._replace(is_reported=group.is_reported or bool(excess))

    def _copies(self, group, own, peer):
        receiver, source = group.replicas[own], group.replicas[peer]
        if receiver.checksum == source.checksum:
            return
        copied = group.changed(own, checksum=source.checksum)
        if group.chosen == peer and (self._serves(source) or "chosen_side_serves" in self.rules):
            yield f"take {peer} at {own}", copied, None
        if not self._serves(source):
            return
        receiver_knows = bool(receiver.excesses)
        source_knows = bool(source.excesses)
        fault = "a known difference is replaced without a person" if receiver_knows or source_knows else None
        if receiver.is_marked and "waits_for_person" not in self.rules:
            yield f"repair {own} from {peer}", copied, fault
        keeps = (receiver_knows and "keeps_own_side" in self.rules) or (source_knows and "tells_receiver" in self.rules)
        if not keeps:
            yield f"snapshot from {peer} to {own}", copied, fault

    def _serves(self, replica):
        return not (replica.is_marked and "withholds" in self.rules)
