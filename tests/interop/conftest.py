"""The clients of other databases are optional, except in a run that asks for their tests, as `make interop` does."""

from importlib.util import find_spec

from tests.apps.gateway.fixtures import http, node, session
from tests.selection import required_markers

__all__ = ["http", "node", "session"]

LIBRARIES = {"test_influxdb_clients.py": "influxdb", "test_odbc.py": "pyodbc", "test_postgres_clients.py": "sqlalchemy"}


def pytest_ignore_collect(collection_path, config):
    library = LIBRARIES.get(collection_path.name)
    is_missing = library is not None and find_spec(library) is None
    return True if is_missing and "process" not in required_markers(config) else None
