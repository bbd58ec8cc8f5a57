"""A model of a database that is spread: two buckets of devices, two groups, and nodes that lag behind the meta log.

`slot_move.py` searches the steps of one move with late and repeated entries. Here each step happens once, and the
search is about what is new: a group learns of the buckets later than the meta log, keeps them in one store, and is
asked by nodes that may know less.

A group's store is a sequence of points and deletions, oldest first. Each bucket has one point that may exist.
"""

from typing import NamedTuple

BUCKETS = (0, 1)
HOME = "home"
"""The slot of the database's name."""

RULES = {
    "unnamed_means_all": "a plan that names no bucket needs all of them",
    "adopts_first": "a group enters no step of a move while it has a database to adopt",
    "waits_for_home": "a database is not spread while the slot of its name moves",
    "deletes_named": "a delete affects only the buckets that it names",
    "moves_own_deletions": "deletions that come with a move affect only the buckets of that move",
    "hides_released": "a release deletes the points of its buckets, which share files with others",
    "refuses_unaware_reader": "a group refuses a reader that does not know that the database is spread",
}


class Group(NamedTuple):
    has_adopted: bool = False
    slots: frozenset = frozenset()
    """Pairs of a slot and "serving", "fenced" or "installed"."""
    store: tuple = ()

    def state_of(self, slot):
        return dict(self.slots).get(slot)

    def with_state(self, slot, state):
        others = {pair for pair in self.slots if pair[0] != slot}
        return self._replace(slots=frozenset(others | ({(slot, state)} if state else set())))

    def points(self, buckets):
        found = set()
        for kind, named in self.store:
            found = found | named if kind == "write" else found - named
        return frozenset(found) & frozenset(buckets)

    def buckets_of(self, slot):
        return frozenset({slot} if slot != HOME else () if self.has_adopted else BUCKETS)


class State(NamedTuple):
    tables: tuple = ((0, None),)
    """All versions of the partition table: the owner of the name's slot, and those of the buckets if it is spread."""
    groups: tuple = (Group(slots=frozenset({(HOME, "serving")})), Group())
    move: tuple | None = None
    moves: int = 0
    changes: int = 0
    expected: frozenset = frozenset()

    def with_group(self, number, group):
        return self._replace(groups=tuple(group if at == number else each for at, each in enumerate(self.groups)))


class Model:
    def __init__(self, without=None, moves=2, changes=3):
        self.holds = {rule: rule != without for rule in RULES}
        self.most_moves, self.most_changes = moves, changes

    def steps(self, state):
        for kind in (self.spreading, self.changing, self.moving):
            for label, after in kind(state):
                yield label, after, None

    def spreading(self, state):
        home, owners = state.tables[-1]
        if owners is None and not (state.move and self.holds["waits_for_home"]):
            yield "spread", state._replace(tables=(*state.tables, (home, (home, home))))
        for number, group in enumerate(state.groups):
            if owners is not None and not group.has_adopted:
                for bucket in BUCKETS:
                    if owners[bucket] == number and group.state_of(bucket) is None:
                        group = group.with_state(bucket, "serving")
                yield f"adopt in {number}", state.with_group(number, group._replace(has_adopted=True))

    def changing(self, state):
        """A node with any version of the table writes to a bucket, or deletes the part that it sees in a group."""
        for home, owners in state.tables if state.changes < self.most_changes else ():
            for bucket in BUCKETS:
                number = home if owners is None else owners[bucket]
                group = state.groups[number]
                part = frozenset(each for each in BUCKETS if owners is None or owners[each] == number)
                for kind, meant in (("write", frozenset({bucket})), ("delete", part)):
                    if self.accepts(group, None if owners is None else meant):
                        hit = meant if kind == "write" or self.holds["deletes_named"] else frozenset(BUCKETS)
                        expected = state.expected | meant if kind == "write" else state.expected - meant
                        after = state.with_group(number, group._replace(store=(*group.store, (kind, hit))))
                        yield f"{kind} {set(meant)}", after._replace(changes=state.changes + 1, expected=expected)

    def accepts(self, group, named):
        if named is None:
            named = BUCKETS if group.has_adopted and self.holds["unnamed_means_all"] else [HOME]
        return all(group.state_of(slot) == "serving" for slot in named)

    def moving(self, state):
        home, owners = state.tables[-1]
        if state.move is None:
            slots = {HOME: home, **dict(enumerate(owners or ()))} if state.moves < self.most_moves else {}
            for slot, source in slots.items():
                yield f"intend {slot}", state._replace(move=(slot, source, "fence"), moves=state.moves + 1)
            return
        slot, source, step = state.move
        old, new = state.groups[source], state.groups[1 - source]
        acting = new if step in ("install", "open") else old
        if step != "flip" and owners is not None and not acting.has_adopted and self.holds["adopts_first"]:
            return
        following = {"fence": "install", "install": "flip", "flip": "open", "open": "release"}.get(step)
        state = state._replace(move=following and (slot, source, following))
        moved = old.buckets_of(slot)
        if step == "fence":
            yield step, state.with_group(source, old.with_state(slot, "fenced"))
        elif step == "install":
            is_whole = {"write": False, "delete": not self.holds["moves_own_deletions"]}
            content = tuple((kind, named if is_whole[kind] else named & moved) for kind, named in old.store)
            for sent in (content, (("write", old.points(moved)),)):  # as it was written, or compacted
                filled = new._replace(store=new.store + tuple(each for each in sent if each[1]))
                yield step, state.with_group(1 - source, filled.with_state(slot, "installed"))
        elif step == "flip":
            flipped = owners and tuple(1 - source if at == slot else each for at, each in enumerate(owners))
            yield step, state._replace(tables=(*state.tables, (1 - source if slot == HOME else home, flipped)))
        elif step == "open":
            yield step, state.with_group(1 - source, new.with_state(slot, "serving"))
        else:
            if moved and (slot == HOME or self.holds["hides_released"]):
                old = old._replace(store=(*old.store, ("delete", moved)))
            yield step, state.with_group(source, old.with_state(slot, None))

    def check(self, state):
        """Whatever a group answers to a node with any version of the table is what was acknowledged."""
        for home, owners in state.tables:
            for slot, number in [(HOME, home)] if owners is None else enumerate(owners):
                group, buckets = state.groups[number], frozenset(BUCKETS if slot == HOME else {slot})
                is_refused = slot == HOME and group.has_adopted and self.holds["refuses_unaware_reader"]
                answers = group.state_of(slot) == "serving" and not is_refused
                if answers and group.points(buckets) != state.expected & buckets:
                    return f"group {number} answers wrongly for {slot}"
        return None

    def is_good(self, state):
        """All buckets are served by their owners."""
        _, owners = state.tables[-1]
        return owners is not None and all(state.groups[owners[each]].state_of(each) == "serving" for each in BUCKETS)
