"""The tables without time and the views that the cluster stores, as standard SQL sees them."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.engine.names import Named, Names
from iotdb_cluster.apps.standard_sql.engine.resolution.named_columns import NamedColumns, columns_of_schema
from iotdb_cluster.protocol.payloads.table_rows import arrow_schema
from iotdb_cluster.types.relations import Relation


class StoredTable:
    """A table without time, for one statement.

    The catalog needs only `listed_schema`. A query reads the rows first and takes its columns from them, because the
    table may have been replaced since it was listed.
    """

    def __init__(self, schema_name: str, name: str, relation: Relation, read: Callable[[Relation], pa.Table]) -> None:
        self.schema_name = schema_name
        self.name = name
        self.relation = relation
        self._read = read

    @property
    def listed_schema(self) -> pa.Schema:
        schema = arrow_schema(self.relation.columns)
        return pa.schema(map(pa.Field.with_name, schema, _names_of(schema).listed, strict=True))

    @property
    def schema(self) -> pa.Schema:
        return self.rows.schema

    @cached_property
    def named_columns(self) -> NamedColumns:
        return columns_of_schema(self.schema, self._names)

    @cached_property
    def rows(self) -> pa.Table:
        return self._stored_rows.rename_columns(self._names.listed)

    @cached_property
    def _names(self) -> Names:
        return _names_of(self._stored_rows.schema)

    @cached_property
    def _stored_rows(self) -> pa.Table:
        return self._read(self.relation)


@dataclass(frozen=True, slots=True)
class View:
    schema_name: str
    name: str
    """The name that the catalog shows. It differs from that of `relation` if a table of points has that one."""
    relation: Relation

    @property
    def full_name(self) -> str:
        return f"{self.schema_name}.{self.name}"


def _names_of(schema: pa.Schema) -> Names:
    """Return the names of a table's columns. A file may have headings that differ only in case."""
    return Names([Named(name, "column") for name in schema.names], fold=str.lower)
