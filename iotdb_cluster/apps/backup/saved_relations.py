"""Brings the tables without time and the views of a backup into a cluster.

They are a part of the saved state of the meta group, so each generation has them whole.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from iotdb_cluster.apps.copying.calls import Calls, state_of
from iotdb_cluster.client.calls.relation_calls import RelationCalls
from iotdb_cluster.client.connections.statuses import is_transient
from iotdb_cluster.cluster.metagroup.relations import StoredRelation
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.relations import full_name


def chosen_relations(saved: MetaState, path: str, patterns: Sequence[Pattern] = ()) -> list[StoredRelation]:
    """Return the relations of a saved database whose paths match a pattern, or all of them if there is none."""
    every = saved.relations.of(path).stored
    return [one for one in every if not patterns or any(pattern.matches(one.relation.path) for pattern in patterns)]


class RelationCopier:
    """Stores saved relations. One that the cluster refuses, as for its limit, must not hold up the points."""

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self.refusals: list[str] = []
        """A sentence for each relation that was left out."""

    def store(self, saved: StoredRelation, target: str, *, replaces: bool) -> bool:
        """Store a relation in the database `target`. Return False if it was refused."""
        relation = replace(saved.relation, database=target)
        try:
            RelationCalls(self._calls.call).store_copy(relation, saved.rows, replace=replaces)
        except RequestError as error:
            if is_transient(error):
                raise
            self.refusals.append(
                f"{error.message}. Then get it from the backup with 'restore --merge --path {saved.relation.path}'"
            )
            return False
        return True

    def merge(
        self, saved: Sequence[StoredRelation], target: str, *, overwrites: bool, is_dry_run: bool
    ) -> Iterator[str]:
        """Store the relations that a live database lacks, and yield a line for the user about each.

        With `overwrites`, those that differ are replaced, too.
        """
        if not saved:
            return
        live = state_of(self._calls, with_rows=True).relations.of(target)
        would = "would be " if is_dry_run else ""
        for one in saved:
            present = live.find(one.relation.name)
            subject = f"the {one.relation.kind.noun} {full_name(target, one.relation.name)}"
            if present is not None and _content_of(present) == _content_of(one):
                yield f"{subject} there already"
            elif present is not None and not overwrites:
                yield f"{subject} there with another content; --overwrite takes that of the backup"
            elif is_dry_run or self.store(one, target, replaces=overwrites):
                yield f"{subject} {would}{'written' if present is None else 'overwritten'}"


def _content_of(stored: StoredRelation) -> StoredRelation:
    return replace(stored, relation=replace(stored.relation, database="", version=0))
