"""Carries out CREATE VIEW, DROP VIEW and DROP TABLE.

A statement first becomes `Changes`, which only its own connection sees. They are stored when its transaction commits.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from iotdb_cluster.apps.standard_sql.engine.names import Written
from iotdb_cluster.apps.standard_sql.engine.reader import NodeReader
from iotdb_cluster.apps.standard_sql.engine.schemas import Change, Changes, Listed, Schemas
from iotdb_cluster.apps.standard_sql.engine.stored_tables import StoredTable, View
from iotdb_cluster.apps.standard_sql.errors import PgError, SqlState
from iotdb_cluster.types.relations import Relation, RelationKind


class RelationName(NamedTuple):
    """The name of a table or view as a statement has written it."""

    schema: Written | None
    name: Written

    def __str__(self) -> str:
        return f"{self.schema.text}.{self.name.text}" if self.schema else self.name.text


def schema_for_new(name: RelationName, schemas: Schemas, search_path: Sequence[str], *, has_order: bool) -> str:
    """Return the schema of a new view: the one that its name has, or else the first of the search path."""
    if name.schema is not None:
        if (listed := schemas.schema_named(name.schema)) is None:
            text = f'schema "{name.schema.text}" does not exist: name a database, such as works for root.works'
            raise PgError(SqlState.INVALID_SCHEMA_NAME, text)
        return listed
    found = [schemas.schema_named(Written(each, is_quoted=True)) for each in search_path]
    searched = [each for each in found if each is not None]
    if not searched or (len(searched) > 1 and not has_order):
        example = f"{searched[0] if searched else 'works'}.{name.name.text}"
        raise PgError(SqlState.INVALID_SCHEMA_NAME, f"name the database of the view, as in CREATE VIEW {example}")
    return searched[0]


def with_view(schemas: Schemas, schema: str, name: Written, query: str, *, replaces: bool) -> tuple[Changes, Relation]:
    """Return the changes of `schemas` with a new view, and that view. Raises `PgError` if its name is taken."""
    namesakes = schemas.candidates(Written(schema, is_quoted=True), name, (), has_order=True)
    # A table with another spelling would make the name ambiguous, unless that is in quotes.
    taken = [each for each in namesakes if not name.is_quoted or _spelling_of(each) == name.text]
    views = [each for each in taken if isinstance(each, View)]
    if taken and not (replaces and len(views) == 1):
        advice = "write CREATE OR REPLACE VIEW" if len(views) == 1 else "choose another name"
        text = f'{_kind_of(taken[0])} "{schema}.{taken[0].name}" already exists: {advice}'
        raise PgError(SqlState.DUPLICATE_TABLE, text)
    before = views[0].relation if views else None
    view = Relation(schemas.databases()[schema], before.name if before else name.text, RelationKind.VIEW, query=query)
    view.check()
    return _changed(schemas.changes, view, before, view), view


def check_column_names(selected: Sequence[str], given: Sequence[str]) -> None:
    """Raise `PgError` if two columns of a view have the same name. The `given` names replace the first `selected`."""
    for name, count in Counter([*given, *selected[len(given) :]]).items():
        if count > 1:
            text = f'column "{name}" specified more than once: give each column of the view its own name with AS'
            raise PgError(SqlState.DUPLICATE_COLUMN, text)


def without(changes: Changes, candidates: Sequence[Listed], name: RelationName, kind: RelationKind) -> Changes:
    """Return the changes with the removal of the table or view among `candidates`, which are what `name` may mean."""
    stored = [each for each in candidates if isinstance(each, StoredTable | View)]
    wanted = [each for each in stored if each.relation.kind is kind]
    if name.name.is_quoted:
        wanted = [each for each in wanted if each.relation.name == name.name.text] or wanted
    if len(wanted) > 1 or len({each.schema_name for each in candidates}) > 1:
        choices = " or ".join(f'{each.schema_name}."{each.name}"' for each in candidates)
        raise PgError(SqlState.AMBIGUOUS_ALIAS, f'{kind.noun} "{name}" is ambiguous: write {choices}')
    if wanted:
        return _changed(changes, wanted[0].relation, wanted[0].relation, None)
    if stored:
        other = stored[0].relation.kind
        raise PgError(SqlState.WRONG_OBJECT_TYPE, f'"{name}" is not a {kind.noun}: use DROP {other.name}')
    raise PgError(
        SqlState.READ_ONLY_SQL_TRANSACTION,
        f'cannot drop "{name}": it shows series, which standard SQL only reads. Remove them with DELETE TIMESERIES in '
        "IoTDB's SQL",
    )


def store(changes: Changes, reader: NodeReader) -> None:
    """Store the changes of a transaction, one at a time. Removals come last, so an error leaves as much as possible."""
    for before, after in sorted(changes.values(), key=lambda change: change.after is None):
        if before is not None and (after is None or before.kind is not after.kind):
            reader.drop(before)
        if after is not None:
            reader.store_view(after, replaces=before is not None and before.kind is after.kind)


def _changed(
    changes: Changes, relation: Relation, before: Relation | None, after: Relation | None
) -> Mapping[tuple[str, str], Change]:
    key = relation.database, relation.name
    return {**changes, key: Change(changes[key].before if key in changes else before, after)}


def _spelling_of(table: Listed) -> str:
    return table.relation.name if isinstance(table, StoredTable | View) else table.name


def _kind_of(table: Listed) -> str:
    return "view" if isinstance(table, View) else "table"
