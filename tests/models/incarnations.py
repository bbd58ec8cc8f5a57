"""A model of a database that is dropped and created again: two buckets, two groups, moves, late calls and a backup.

Any plan may arrive at any time. So a write, a purge or a DROP may name each incarnation that has ever existed, and a
write may reach either group. Each bucket has one point that may exist. Incarnation 0 is a leftover: a DROP of format 4
has missed it, and the meta log does not know it.
"""

from typing import NamedTuple

BUCKETS = (0, 1)

RULES = {
    "writes_name_incarnation": "a write has an effect only on the incarnation that it names",
    "purges_name_incarnation": "a purge deletes only the incarnation that it names",
    "drops_name_incarnation": "a DROP ends only the incarnation that it names",
    "no_creation_after_purge": "a group does not open an incarnation again after its purge",
    "creation_waits": "a path is not created again while its purge is recorded",
    "purge_waits_for_fence": "a purge begins when no move of its slots is copied",
    "fence_waits_for_purge": "a move does not become copied while a purge of its slots is recorded",
    "sweeps_leftovers": "a group deletes an incarnation 0 that the meta log does not know",
    "install_prefers_newer": "if an install meets another incarnation, the older one is deleted",
    "backup_looks_again": "a backup keeps a database only if it still lives after its parts were offered",
}


class Group(NamedTuple):
    slots: tuple
    """For each bucket: None, "serving", "fenced" or "installed"."""
    incarnation: int | None = None
    points: frozenset = frozenset()

    def with_slot(self, bucket, state):
        return self._replace(slots=tuple(state if at == bucket else each for at, each in enumerate(self.slots)))


class Backup(NamedTuple):
    incarnation: int
    needed: frozenset
    """The points that were acknowledged before it began."""
    bucket: int = 0
    found: frozenset = frozenset()


class State(NamedTuple):
    groups: tuple = (Group(("serving", None)), Group((None, "serving")))
    owners: tuple = (0, 1)
    newest: int = 0
    living: int | None = None
    purges: tuple = ()
    """Pairs of an incarnation and the groups that have purged it."""
    expected: frozenset = frozenset()
    move: tuple | None = None
    moves: int = 0
    backup: Backup | None = None

    def with_group(self, number, group):
        return self._replace(groups=tuple(group if at == number else each for at, each in enumerate(self.groups)))


WITH_LEFTOVER = State().with_group(1, Group((None, "serving"), incarnation=0))


class Model:
    def __init__(self, without=None, incarnations=2, moves=2):
        self.holds = {rule: rule != without for rule in RULES}
        self.most_incarnations, self.most_moves = incarnations, moves

    def steps(self, state):
        for kind in (self.creating, self.writing, self.purging, self.moving):
            for label, after in kind(state):
                yield label, after, None
        yield from self.dropping(state)
        yield from self.backing_up(state)

    def creating(self, state):
        is_free = state.living is None and not (state.purges and self.holds["creation_waits"])
        if is_free and state.newest < self.most_incarnations:
            yield "create", state._replace(newest=state.newest + 1, living=state.newest + 1)

    def dropping(self, state):
        for named in range(1, state.newest + 1) if state.living else ():
            if named == state.living or not self.holds["drops_name_incarnation"]:
                purges = (*state.purges, (state.living, frozenset()))
                fault = None if named == state.living else "a late DROP has ended a later incarnation"
                yield f"drop {named}", state._replace(living=None, purges=purges, expected=frozenset()), fault

    def writing(self, state):
        for named in range(1, state.newest + 1):
            for number, group in enumerate(state.groups):
                if group.incarnation is None and self.may_open(state, number, named):
                    yield f"open {named} in {number}", state.with_group(number, group._replace(incarnation=named))
                is_meant = group.incarnation == named or not self.holds["writes_name_incarnation"]
                for bucket in BUCKETS:
                    if group.incarnation is not None and is_meant and group.slots[bucket] == "serving":
                        after = state.with_group(number, group._replace(points=group.points | {bucket}))
                        expected = state.expected | {bucket} if named == state.living else state.expected
                        yield f"write {named} to {bucket}", after._replace(expected=expected)

    def may_open(self, state, number, incarnation):
        """The leader has asked the meta group, but a DROP may have come since. Its own purge it cannot have missed."""
        if "serving" not in state.groups[number].slots:
            return False
        is_unpurged = any(each == incarnation and number not in done for each, done in state.purges)
        return incarnation == state.living or is_unpurged or not self.holds["no_creation_after_purge"]

    def purging(self, state):
        recorded = dict(state.purges)
        is_copied = state.move is not None and state.move[2] != "copied"
        for number, group in enumerate(state.groups):
            if {"fenced", "installed"} & set(group.slots):
                continue
            emptied = state.with_group(number, group._replace(incarnation=None, points=frozenset()))
            if group.incarnation == 0 and self.holds["sweeps_leftovers"]:
                yield f"sweep in {number}", emptied
            for named in (each for each in range(1, state.newest + 1) if each != state.living):
                after = emptied if group.incarnation == named or not self.holds["purges_name_incarnation"] else state
                if named not in recorded:
                    yield f"late purge of {named} in {number}", after
                elif number in state.owners and not (is_copied and self.holds["purge_waits_for_fence"]):
                    reported = {**recorded, named: recorded[named] | {number}}
                    left = tuple(pair for pair in reported.items() if not pair[1].issuperset(state.owners))
                    yield f"purge {named} in {number}", after._replace(purges=left)

    def moving(self, state):
        """`move` has the bucket, its source, and the step that comes next."""
        if state.move is None:
            for bucket in BUCKETS if state.moves < self.most_moves else ():
                move = (bucket, state.owners[bucket], "copied")
                yield f"intend {bucket}", state._replace(move=move, moves=state.moves + 1)
            return
        bucket, source, step = state.move
        target = 1 - source
        old, new = state.groups[source], state.groups[target]

        def then(following):
            return state._replace(move=following and (bucket, source, following))

        if step == "copied" and not (state.purges and self.holds["fence_waits_for_purge"]):
            yield step, then("fence")
        elif step == "fence":
            yield step, then("install").with_group(source, old.with_slot(bucket, "fenced"))
        elif step == "install":
            yield step, then("flip").with_group(target, self.installed(old, new, bucket))
        elif step == "flip":
            owners = tuple(target if at == bucket else each for at, each in enumerate(state.owners))
            yield step, then("open")._replace(owners=owners)
            yield "abort", then("unfence")
        elif step == "open":
            yield step, then("release").with_group(target, new.with_slot(bucket, "serving"))
        elif step == "unfence":
            yield step, then("discard").with_group(source, old.with_slot(bucket, "serving"))
        elif step == "release":
            yield step, then(None).with_group(source, _released(old, bucket))
        elif step == "discard":
            yield step, then(None).with_group(target, _released(new, bucket))

    def installed(self, old, new, bucket):
        new, moved = new.with_slot(bucket, "installed"), old.points & {bucket}
        if old.incarnation is None:
            return new
        if new.incarnation is None:
            return new._replace(incarnation=old.incarnation, points=moved)
        if old.incarnation == new.incarnation or not self.holds["install_prefers_newer"]:
            return new._replace(points=new.points | moved)
        return new._replace(incarnation=old.incarnation, points=moved) if old.incarnation > new.incarnation else new

    def backing_up(self, state):
        backup = state.backup
        if backup is None:
            if state.living and state.expected:
                yield "begin a backup", state._replace(backup=Backup(state.living, state.expected)), None
        elif backup.bucket < len(BUCKETS):
            for group in (each for each in state.groups if each.slots[backup.bucket] == "serving"):
                found = backup.found | (group.points & {backup.bucket})
                yield "offer", state._replace(backup=backup._replace(bucket=backup.bucket + 1, found=found)), None
        else:
            is_kept = backup.incarnation == state.living or not self.holds["backup_looks_again"]
            fault = "a backup has a part of a database" if is_kept and not backup.needed <= backup.found else None
            yield "end the backup", state._replace(backup=None), fault

    def check(self, state):
        """Once a DROP or a creation has been answered, each group has just what was acknowledged since."""
        if state.purges and state.living is None:
            return None
        for number, group in enumerate(state.groups):
            for bucket in (each for each in BUCKETS if group.slots[each] == "serving"):
                if group.points & {bucket} != state.expected & {bucket}:
                    return f"group {number} answers wrongly for bucket {bucket}"
        return None

    def is_fair(self, label):
        """Nodes take these steps by themselves."""
        return not label.startswith(("create", "drop", "write", "late", "intend", "abort"))

    def is_good(self, state):
        """Nothing is under way, and no group keeps an incarnation that does not live."""
        is_clean = all(group.incarnation in (None, state.living) for group in state.groups)
        return is_clean and not state.purges and state.move is None


def _released(group, bucket):
    group = group.with_slot(bucket, None)._replace(points=group.points - {bucket})
    return group if any(group.slots) else group._replace(incarnation=None)
