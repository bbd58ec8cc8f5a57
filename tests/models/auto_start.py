"""What a node with `--auto` does (docs/internals/life-cycle.md, "One command").

Machines stop and start at any moment. A member's machine may start without its volume. It then has an empty directory,
which is lost at its next stop. A person may remove a node, and let it join again. The groups keep the rules of Raft:
they change only with a live majority, and the meta leader checks that before a removal.
"""

from typing import NamedTuple

RULES = {
    "asks_all_seeds": "a node bootstraps only if all seed nodes run, and none of them has a cluster",
    "needs_majorities": "an empty node at a member's address joins only if that member's groups have a live majority",
    "removes_predecessor": "a voter asks for the removal of any other member at its address",
    "waits_for_predecessor": "a node is not ready while another member at its address votes",
    "stays_out": "a removed node joins again only after a person has asked for that",
    "remembers_cluster": "the directory that such a node begins with never bootstraps",
}

EMPTY, JOINS = "empty", "joins"
"""Any other directory is the identifier of its node."""


class Machine(NamedTuple):
    volume: object = EMPTY
    scratch: object = None
    """The directory in use while the volume is not mounted."""
    is_running: bool = False

    @property
    def directory(self):
        return self.volume if self.scratch is None else self.scratch

    def having(self, directory):
        return self._replace(**{"volume" if self.scratch is None else "scratch": directory})


class State(NamedTuple):
    machines: tuple[Machine, ...]
    addresses: tuple[int, ...] = ()
    """The machine of each identifier that was ever used."""
    voters: frozenset[int] = frozenset()
    leaving: frozenset[int] = frozenset()
    groups: tuple[frozenset[int], ...] = ()
    missed_mounts: int = 0
    removals: int = 0

    @property
    def live(self):
        return {machine.directory for machine in self.machines if machine.is_running}

    def with_machine(self, at, machine):
        return self._replace(machines=(*self.machines[:at], machine, *self.machines[at + 1 :]))

    def twins(self, at):
        """The members at an address whose directory is not in use there."""
        own = self.machines[at].directory
        return [node for node in sorted(self.voters | self.leaving) if self.addresses[node] == at and node != own]


def has_majority(members, live):
    return 2 * len(members & live) > len(members)


class Model:
    def __init__(self, without=None, *, machines=3, seeds=3, replicas=3, missed_mounts=1, removals=0):
        self.holds = {rule: rule != without for rule in RULES}
        self.initial = State((Machine(),) * machines)
        self.seeds, self.replicas = range(seeds), replicas
        self.missed_mounts, self.removals = missed_mounts, removals

    def steps(self, state):
        for at, machine in enumerate(state.machines):
            if machine.is_running:
                yield f"fault: {at} stops", state.with_machine(at, Machine(machine.volume)), None
                yield from self.node_steps(state, at, machine)
                continue
            yield f"{at} starts", state.with_machine(at, machine._replace(is_running=True)), None
            if machine.volume in state.voters and state.missed_mounts < self.missed_mounts:
                after = state.with_machine(at, Machine(machine.volume, EMPTY, True))
                yield f"fault: {at} misses its mount", after._replace(missed_mounts=state.missed_mounts + 1), None
        for at, machine in enumerate(state.machines):
            if machine.scratch is not None:
                yield f"{at} is mounted", state.with_machine(at, Machine(machine.volume, None, True)), None
        if state.removals < self.removals:
            for node in sorted(state.voters):
                if after := self.removing(state, node):
                    yield f"fault: a person removes {node}", after._replace(removals=state.removals + 1), None
        yield from self.cluster_steps(state)

    def node_steps(self, state, at, machine):
        directory = machine.directory
        if directory in (EMPTY, JOINS):
            yield from self.first_steps(state, at, machine)
        elif directory in state.voters:
            for twin in state.twins(at) if self.holds["removes_predecessor"] else ():
                if after := self.removing(state, twin):
                    yield f"{at} removes {twin}", after, None
        else:
            # A leaving node whose successor is lost cannot finish. A person gives it a new directory, too.
            again = state.with_machine(at, machine.having(JOINS if self.holds["remembers_cluster"] else EMPTY))
            if directory not in state.leaving or (state.twins(at) and self.may_join(again, at)):
                yield f"a person lets {at} join again", again, None
            if directory not in state.leaving and not self.holds["stays_out"]:
                yield f"{at} joins again", again, "a restart undoes a removal"

    def first_steps(self, state, at, machine):
        seeds = [state.machines[seed] for seed in self.seeds]
        asked = seeds if self.holds["asks_all_seeds"] else [seed for seed in seeds if seed.is_running]
        if at in self.seeds and all(seed.is_running and seed.directory == EMPTY for seed in asked):
            yield f"{at} bootstraps", self.bootstrapped(state), "a second cluster" if state.addresses else None
        if state.addresses and self.may_join(state, at):
            new = len(state.addresses)
            after = state.with_machine(at, machine.having(new))
            yield f"{at} joins", after._replace(addresses=(*state.addresses, at), voters=state.voters | {new}), None

    def may_join(self, state, at):
        twins = set(state.twins(at)) if self.holds["needs_majorities"] else set()
        groups = [group for group in state.groups if group & twins]
        return all(has_majority(members, state.live) for members in (state.voters, *groups))

    def bootstrapped(self, state):
        for seed in self.seeds:
            state = state.with_machine(seed, state.machines[seed].having(seed))
        count = len(self.seeds)
        groups = {frozenset((first + step) % count for step in range(self.replicas)) for first in self.seeds}
        return state._replace(
            addresses=tuple(self.seeds), voters=frozenset(self.seeds), groups=tuple(sorted(groups, key=sorted))
        )

    def removing(self, state, node):
        """The state after REMOVE_NODE; None if the meta leader refuses it."""
        affected = [state.voters, state.voters - {node}, *(group for group in state.groups if node in group)]
        is_possible = node in state.voters and len(state.voters) > self.replicas
        if not is_possible or not all(has_majority(members, state.live) for members in affected):
            return None
        return state._replace(voters=state.voters - {node}, leaving=state.leaving | {node})

    def cluster_steps(self, state):
        """Data goes from a leaving node to any other one, and from any node to the newest one."""
        if not has_majority(state.voters, state.live):
            return
        for number, group in enumerate(state.groups):
            for old in sorted(group) if has_majority(group, state.live) else ():
                for new in sorted((state.voters & state.live) - group):
                    changed = group - {old} | {new}
                    is_wanted = old in state.leaving or (new == max(state.voters) >= len(self.seeds) and number == 0)
                    if is_wanted and has_majority(changed, state.live):
                        groups = (*state.groups[:number], changed, *state.groups[number + 1 :])
                        yield f"{new} takes a replica of {old}", state._replace(groups=groups), None
        for node in sorted(state.leaving.difference(*state.groups)):
            yield f"{node} is removed", state._replace(leaving=state.leaving - {node}), None

    def check(self, state):
        stored = {directory for machine in state.machines for directory in (machine.volume, machine.scratch)}
        if any(group.isdisjoint(stored) for group in state.groups):
            return "the only copy is lost"
        are_all_ready = all(self.is_ready(state, at) for at in range(len(state.machines)))
        if are_all_ready and self.replicas == 3:
            for node in state.live:
                if not all(has_majority(members, state.live - {node}) for members in (state.voters, *state.groups)):
                    return "all are ready, but one stop ends the writes"
        return None

    def is_ready(self, state, at):
        machine = state.machines[at]
        if not machine.is_running or machine.directory not in state.voters:
            return False
        voting = state.voters.union(*state.groups)
        return not self.holds["waits_for_predecessor"] or voting.isdisjoint(state.twins(at))

    @staticmethod
    def is_fair(label):
        return not label.startswith("fault")

    @staticmethod
    def is_whole(state):
        """Each machine runs a voter on its volume, and there is no other member."""
        is_mounted = all(machine.is_running and machine.scratch is None for machine in state.machines)
        return is_mounted and not state.leaving and state.voters == state.live
