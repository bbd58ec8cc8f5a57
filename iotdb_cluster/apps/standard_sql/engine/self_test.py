"""A startup test that the security check of statements (`check_statement`) works with the installed DuckDB.

The check reads DuckDB's parse tree, which is not a stable interface. If a release renamed a kind of node, the check
could silently accept statements that it must refuse.
"""

from contextlib import closing

import duckdb

from iotdb_cluster.apps.standard_sql.engine.duck import Duck, Limits
from iotdb_cluster.apps.standard_sql.engine.relations import check_statement
from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.errors import StartRefused

_SOURCE = "source"
_IS_ACCEPTED = {
    f"WITH w AS (SELECT abs(a) FROM {_SOURCE}) SELECT * FROM w, generate_series(1, 2)": True,
    "SELECT * FROM 'file.csv'": False,
    "SELECT * FROM read_text('file.csv')": False,
    "SELECT getenv('HOME')": False,
    f"SELECT * FROM (DESCRIBE {_SOURCE})": False,
}
"""Sample statements, and whether the check must accept each one. They are only parsed, never run."""


def prove_check_of_statements() -> None:
    """Run the statement check on the samples, and raise `StartRefused` if it gets one wrong."""
    with closing(Duck(Limits())) as duck, closing(duck.cursor()) as cursor:
        for sql, is_accepted in _IS_ACCEPTED.items():
            if _accepts(cursor, sql) != is_accepted:
                raise StartRefused(
                    f"with DuckDB {duckdb.__version__}, the check of statements is wrong about {sql!r}: "
                    "install the tested versions with 'pip install -c constraints.txt .'"
                )


def _accepts(cursor: duckdb.DuckDBPyConnection, sql: str) -> bool:
    try:
        check_statement(cursor, sql, [_SOURCE])
    except PgError:
        return False
    return True
