"""Runs queries in PostgreSQL's dialect: sqlglot translates them, the nodes read the data, and DuckDB does the rest."""

from iotdb_cluster.apps.standard_sql.engine.duck import Limits
from iotdb_cluster.apps.standard_sql.engine.engine import Description, Engine, Extension, Rows
from iotdb_cluster.apps.standard_sql.engine.parameters import Parameter
from iotdb_cluster.apps.standard_sql.engine.parsing import Query, parse
from iotdb_cluster.apps.standard_sql.engine.schemas import Listed, UserTable

__all__ = ["Description", "Engine", "Extension", "Limits", "Listed", "Parameter", "Query", "Rows", "UserTable", "parse"]
