"""`pg_catalog` and `information_schema` with their functions, as far as tools need them to find tables and columns."""

from iotdb_cluster.apps.standard_sql.catalog.catalog import Catalog

__all__ = ["Catalog"]
