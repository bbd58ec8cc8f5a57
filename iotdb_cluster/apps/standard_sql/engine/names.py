"""Decides what the name of a column, table or schema means, if several have the same name or differ only in case.

The port keeps no state, so it cannot know which of them came first. Instead, each entry *claims* all names that it may
have had while there were fewer entries. A name with several claimants is refused as ambiguous, unless one of them has
always existed, as `time` has. A new entry only adds claims, so it can make a query fail, but cannot change what the
query reads. The one exception is that a quoted name prefers its exact spelling.
"""

import re
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property
from hashlib import blake2b
from itertools import count
from typing import NamedTuple

from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState

_PLAIN = re.compile(r"[a-z_][a-z0-9_]*")
_CHOICES_SHOWN = 10


class Written(NamedTuple):
    """A name as it is written in a query."""

    text: str
    is_quoted: bool


class Named(NamedTuple):
    """A column, table or schema that needs a name in SQL."""

    spelling: str
    """The name that the entry would have if no other entry collided with it."""
    kind: str
    """A label that distinguishes entries with the same spelling, such as `tag` and `number`. It must not change."""
    is_permanent: bool = False
    """Whether the entry has always existed, as `time` has. If so, no other entry can ever have had its name."""


class Names:
    """The SQL names of a set of entries: the columns of a table, the tables of a schema, or the schemas.

    Entries that collide are numbered in the order of `entries`: the second `temp` is `temp_2`. A new entry may take any
    position, but the order of the others must stay the same. Two names collide if `fold` makes them equal.
    """

    def __init__(self, entries: Sequence[Named], fold: Callable[[str], str]) -> None:
        self._entries = entries
        self._claims: dict[str, list[int]] = defaultdict(list)
        """For each name in lower case, the positions of the entries that have the name or may have had it earlier."""
        self._exact: dict[str, list[int]] = defaultdict(list)
        groups: dict[str, list[int]] = defaultdict(list)
        for at, entry in enumerate(entries):
            groups[fold(entry.spelling)].append(at)
            self._exact[entry.spelling].append(at)
            self._claims[entry.spelling.lower()].append(at)

        own_names: dict[int, list[str]] = {}
        numbered: set[str] = set()
        for key in sorted(groups, key=len):
            members = groups[key]
            # A real `temp_2` may have been numbered itself, because the second `temp` had its name.
            first_number = 2 if key in numbered else 1
            is_contested = len(members) > 1 or len(self._claims[key.lower()]) > 1
            for number, at in enumerate(members, first_number):
                spelling = entries[at].spelling
                earlier = [f"{spelling}_{each}" for each in range(2, number + 1)]
                lasting = _lasting_names(entries[at]) if is_contested else []
                numbered.update(map(fold, earlier))
                for name in (*earlier, *lasting):
                    self._claims[name.lower()].append(at)
                own_names[at] = [spelling, *earlier[-1:], *lasting]

        self.listed = self._choose_listed(own_names, fold)
        """The name of each entry in the catalog and in `SELECT *`. No two collide."""

    def meanings(self, written: Written) -> list[int]:
        """Return the positions of the columns, tables or schemas that a name in a query could mean. More than one
        position means that the name is ambiguous."""
        found = self._claims.get(written.text.lower(), [])
        exact = self._exact.get(written.text, []) if written.is_quoted else []
        if len(exact) == 1:
            return exact
        return [at for at in found if self._entries[at].is_permanent] or found

    @cached_property
    def contested(self) -> dict[str, list[int]]:
        """The lower-case names that need special handling, each with the positions of the entries that it could mean.

        These are the names that could mean several entries, and those that differ from the name under which the catalog
        lists their only entry."""
        return {
            name: found
            for name, found in self._claims.items()
            if len(found) > 1 or self.listed[found[0]].lower() != name
        }

    def choice(self, at: int) -> str:
        """Return the name, quoted if necessary, that a query should use for the column, table or schema at position
        `at`.

        Where possible, this is a name without a collision number, because those numbers change when entries are
        added."""
        entry = self._entries[at]
        name = next(filter(self._means_only(at), [entry.spelling, *_lasting_names(entry)]), self.listed[at])
        is_plain = _PLAIN.fullmatch(name) and self.meanings(Written(name, is_quoted=False)) == [at]
        return name if is_plain else '"' + name.replace('"', '""') + '"'

    def _means_only(self, at: int) -> Callable[[str], bool]:
        return lambda name: self.meanings(Written(name, is_quoted=True)) == [at]

    def _choose_listed(self, own_names: dict[int, list[str]], fold: Callable[[str], str]) -> list[str]:
        taken: set[str] = set()
        listed = []
        for at in range(len(self._entries)):
            names = filter(self._means_only(at), self._with_spare_names(own_names[at], at))
            listed.append(next(name for name in names if fold(name) not in taken))
            taken.add(fold(listed[-1]))
        return listed

    def _with_spare_names(self, names: list[str], at: int) -> Iterator[str]:
        """Yield `names`, and then an endless series of fallback names for the entry at position `at`.

        A fallback is only needed if other entries, such as series that a user has named so, have taken all of
        `names`."""
        yield from names
        for length in count(1):
            spare = _lasting_names(self._entries[at])[-1] + "_" * length
            if spare.lower() not in self._claims:
                self._claims[spare.lower()].append(at)
                yield spare


def ambiguous(what: str, written: Written, choices: Sequence[str], state: SqlState) -> PgError:
    shown = list(choices[:_CHOICES_SHOWN])
    last = shown.pop() if len(choices) <= _CHOICES_SHOWN else f"one of {len(choices) - len(shown)} more"
    listed = f"{', '.join(shown)} or {last}" if shown else last
    return PgError(state, f'{what} "{written.text}" is ambiguous: write {listed}')


def _lasting_names(entry: Named) -> list[str]:
    """Return two names for a column, table or schema that stay the same whichever others exist, such as `temp__number`.

    The second name has a hash appended, which also distinguishes spellings that differ only in case."""
    name = f"{entry.spelling}__{entry.kind}"
    return [name, f"{name}_{blake2b(entry.spelling.encode(errors='surrogatepass'), digest_size=3).hexdigest()}"]
