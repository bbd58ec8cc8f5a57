"""The tables of `information_schema`, which the SQL standard defines."""

from collections.abc import Iterator

import pyarrow as pa

from iotdb_cluster.apps.standard_sql.catalog.context import Context, is_never_null
from iotdb_cluster.apps.standard_sql.catalog.names import INFORMATION_SCHEMA, PG_CATALOG
from iotdb_cluster.apps.standard_sql.catalog.relation import INTEGER, TEXT, Relation, Row, one_row
from iotdb_cluster.apps.standard_sql.engine import Listed
from iotdb_cluster.apps.standard_sql.engine.stored_tables import View
from iotdb_cluster.protocol.postgres import pg_types

_PRECISION_BITS = {pg_types.INT4: 32, pg_types.INT8: 64, pg_types.FLOAT4: 24, pg_types.FLOAT8: 53}
_DECIMALS_OF_SECONDS = {pg_types.TIMESTAMPTZ: 6, pg_types.DATE: 0}


def _schemata(context: Context) -> Iterator[Row]:
    for name in dict.fromkeys((PG_CATALOG, INFORMATION_SCHEMA, *context.engine.schemas())):
        yield {"catalog_name": context.database, "schema_name": name, "schema_owner": context.user}


def _tables(context: Context) -> Iterator[Row]:
    for table in context.tables():
        yield {**_name_of(table, context), "table_type": "VIEW" if isinstance(table, View) else "BASE TABLE"}


def _views(context: Context) -> Iterator[Row]:
    for view in context.views():
        yield {**_name_of(view, context), "view_definition": view.relation.query}


def _name_of(table: Listed, context: Context) -> Row:
    return {"table_catalog": context.database, "table_schema": table.schema_name, "table_name": table.name}


def _columns(context: Context) -> Iterator[Row]:
    for table in context.tables():
        for number, field in enumerate(context.engine.columns_of(table), start=1):
            kind = pg_types.pg_type_of(field.type)
            yield {
                **_name_of(table, context),
                "column_name": field.name,
                "ordinal_position": number,
                "is_nullable": "NO" if is_never_null(table, number) else "YES",
                "data_type": kind.sql_name,
                **_digits_of(field.type),
                "datetime_precision": _DECIMALS_OF_SECONDS.get(kind),
                "udt_catalog": context.database,
                "udt_name": kind.name,
            }


def _digits_of(arrow: pa.DataType) -> Row:
    if pa.types.is_decimal(arrow):
        return {"numeric_precision": arrow.precision, "numeric_precision_radix": 10, "numeric_scale": arrow.scale}
    kind = pg_types.pg_type_of(arrow)
    return {
        "numeric_precision": _PRECISION_BITS.get(kind),
        "numeric_precision_radix": 2 if kind in _PRECISION_BITS else None,
        "numeric_scale": 0 if kind in (pg_types.INT4, pg_types.INT8) else None,
    }


_TABLE = {"table_catalog": TEXT, "table_schema": TEXT, "table_name": TEXT}
_CONSTRAINT = {"constraint_catalog": TEXT, "constraint_schema": TEXT, "constraint_name": TEXT}

RELATIONS = {
    "schemata": Relation(_schemata, catalog_name=TEXT, schema_name=TEXT, schema_owner=TEXT),
    "tables": Relation(_tables, **_TABLE, table_type=TEXT, is_insertable_into="NO", is_typed="NO"),
    "columns": Relation(
        _columns,
        **_TABLE,
        column_name=TEXT,
        ordinal_position=INTEGER,
        column_default=TEXT,
        is_nullable=TEXT,
        data_type=TEXT,
        character_maximum_length=INTEGER,
        character_octet_length=INTEGER,
        numeric_precision=INTEGER,
        numeric_precision_radix=INTEGER,
        numeric_scale=INTEGER,
        datetime_precision=INTEGER,
        collation_name=TEXT,
        domain_name=TEXT,
        udt_catalog=TEXT,
        udt_schema=PG_CATALOG,
        udt_name=TEXT,
        is_identity="NO",
        is_generated="NEVER",
        is_updatable="NO",
    ),
    "character_sets": Relation(one_row, character_set_name="UTF8"),
    "views": Relation(_views, **_TABLE, view_definition=TEXT, check_option="NONE", is_updatable="NO"),
    "routines": Relation(routine_catalog=TEXT, routine_schema=TEXT, routine_name=TEXT, routine_type=TEXT),
    "table_constraints": Relation(**_CONSTRAINT, **_TABLE, constraint_type=TEXT),
    "key_column_usage": Relation(**_CONSTRAINT, **_TABLE, column_name=TEXT, ordinal_position=INTEGER),
    "constraint_column_usage": Relation(**_TABLE, column_name=TEXT, **_CONSTRAINT),
    "referential_constraints": Relation(**_CONSTRAINT, unique_constraint_schema=TEXT, unique_constraint_name=TEXT),
}
