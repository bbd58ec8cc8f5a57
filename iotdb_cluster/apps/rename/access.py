"""Checks that a rename changes nobody's access to the renamed points and tables, whether by a grant or by a pipe."""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from iotdb_cluster.apps.rename.stages import SeriesPair, Stage, paths_down_to
from iotdb_cluster.cluster.metagroup.accounts import Account, Accounts
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.privileges import (
    CHECKED_AT_ROOT,
    CURRENT_PRIVILEGES,
    Grant,
    own_rights,
    place_of,
    rights_of,
)
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import ROOT, is_prefix


class MovedPath(NamedTuple):
    old_path: str
    new_path: str
    content: str = "the renamed points"


class Access:
    """The grants and pipes that concern some renamed series: `notes` to show, and `refusals` with their remedies."""

    def __init__(
        self, accounts: Accounts, pipes: Pipes, stages: Sequence[Stage], relations: Sequence[MovedPath]
    ) -> None:
        self._accounts = accounts
        self._pairs = [pair for stage in stages for pair in stage.pairs]
        self._moved = [*(MovedPath(pair.old_path, pair.new_path) for pair in self._pairs), *relations]
        self._roots = {root for stage in stages for root in stage.roots}
        self.notes: list[str] = []
        self.refusals: list[str] = []
        self._check_grants()
        self._check_pipes(pipes)

    def _check_grants(self) -> None:
        accounts = self._accounts
        places = {place_of(path) for each in (*accounts.users, *accounts.roles) for path, _ in each.grants}

        def places_above(path: str) -> frozenset[str]:
            return frozenset(places.intersection([ROOT, *paths_down_to(path)]))

        # One pair stands for all pairs to which the same grants apply.
        examples = {(places_above(pair.old_path), places_above(pair.new_path)): pair for pair in reversed(self._moved)}
        of_old_paths = {place for old_places, _ in examples for place in old_places} - {ROOT}
        for holder in (*accounts.users, *accounts.roles):
            for path, privilege in holder.grants:
                if place_of(path) in of_old_paths:
                    self.notes.append(f"{self._name_of(holder)} has {privilege} on {current_path_text(path)}")
        used = {role for user in accounts.users for role in user.roles}
        for account in (*accounts.users, *(role for role in accounts.roles if role.name not in used)):
            for (old_places, new_places), pair in examples.items():
                self.refusals += self._changes_for(account, pair, old_places, new_places)
        self.refusals = list(dict.fromkeys(self.refusals))

    def _changes_for(
        self, account: Account, pair: MovedPath, old_places: frozenset[str], new_places: frozenset[str]
    ) -> Iterator[str]:
        grants = [(holder, grant) for holder in self._accounts.holders(account) for grant in holder.grants]

        def unmatched(places: frozenset[str], other_places: frozenset[str]) -> Iterator[tuple[Account, Grant]]:
            """Yield the grants at `places` that give a right which none at `other_places` gives."""
            others = [rights_of(privilege) for _, (path, privilege) in grants if place_of(path) in other_places]
            given = CHECKED_AT_ROOT.union(*others)
            return (each for each in grants if place_of(each[1][0]) in places and not own_rights(each[1][1]) <= given)

        name = self._name_of(account)
        levels = next(
            (count for count, path in enumerate(reversed(paths_down_to(pair.old_path))) if path in self._roots), 0
        )
        for holder, (path, privilege) in unmatched(old_places, new_places):
            remedy = self._grant(privilege, _counterpart(path, pair.old_path, pair.new_path, levels), holder)
            yield f"{name} would lose {privilege}. First run {remedy}, or revoke the grant on the old path"
        for holder, (path, privilege) in unmatched(new_places, old_places):
            remedy = self._grant(privilege, _counterpart(path, pair.new_path, pair.old_path, levels), holder)
            yield (
                f"{name} would gain {privilege} on {pair.content}, by the grant on {current_path_text(path)}. "
                f"If that is intended, first run {remedy}. Otherwise revoke that grant"
            )

    def _grant(self, privilege: str, path: str, holder: Account) -> str:
        kind, name = self._name_of(holder).split(" ", 1)
        if privilege in CURRENT_PRIVILEGES:
            return f"GRANT {privilege} ON {current_path_text(path)} TO {kind.upper()} {name}"
        return f"GRANT {kind.upper()} {name} PRIVILEGES '{privilege}' ON {current_path_text(place_of(path))}"

    def _name_of(self, account: Account) -> str:
        return f"{'role' if account in self._accounts.roles else 'user'} {account.name}"

    def _check_pipes(self, pipes: Pipes) -> None:
        for pipe in pipes.outgoing:
            database = pipe.options.database
            stays, leaves, enters = self._crossings(database)
            if leaves:
                self.refusals.append(
                    f"the pipe {pipe.name} sends {current_path_text(database)}, but would not send "
                    f"{current_path_text(leaves.new_path)}. First run DROP PIPE {pipe.name}, and start a pipe for each "
                    "database after the rename"
                )
            elif stays:
                self.notes.append(
                    f"the pipe {pipe.name} will send the points again under their new path. When it has caught up, "
                    "run the same rename at its centre"
                )
            elif enters:
                self.notes.append(f"the pipe {pipe.name} will send the renamed points to its centre")
        for incoming in pipes.incoming:
            stays, leaves, _ = self._crossings(incoming.target.path)
            if leaves:
                self.refusals.append(
                    f"the pipe {incoming.name} writes {current_path_text(leaves.old_path)}, and cannot write outside "
                    f"its database. First stop its sender, and run DROP PIPE {incoming.name} here"
                )
            elif stays:
                self.notes.append(
                    f"the pipe {incoming.name} writes the old path, and creates it again unless its edge was "
                    "renamed first"
                )

    def _crossings(self, database: str) -> list[SeriesPair | None]:
        """Return a pair that stays in a database, one that leaves it and one that enters it, each if there is any."""
        found = {(is_prefix(database, pair.old_path), is_prefix(database, pair.new_path)): pair for pair in self._pairs}
        return [found.get(sides) for sides in ((True, True), (True, False), (False, True))]


def _counterpart(granted: str, series: str, other: str, most_levels: int) -> str:
    """Return the pattern that is to the series `other` what the path of a grant, `granted`, is to `series`.

    The pattern begins at most `most_levels` above `other`, where everything is renamed. So a grant on it covers neither
    series that the first grant leaves out, nor neighbours that are not renamed.
    """
    own, others = paths_down_to(series), paths_down_to(other)
    for _ in range(min(most_levels, len(own) - 1, len(others) - 1)):
        if own[-1] == place_of(granted) or own[-1].removeprefix(own[-2]) != others[-1].removeprefix(others[-2]):
            break
        del own[-1], others[-1]
    return other if others[-1] == other else f"{others[-1]}.**"
