"""Without the clients of other databases (`make interop` installs them), their tests do not exist."""

from importlib.util import find_spec

from tests.gateway.fixtures import http, node, session

__all__ = ["http", "node", "session"]

collect_ignore = [] if find_spec("influxdb") else ["test_influxdb_clients.py"]
collect_ignore += [] if find_spec("asyncpg") else ["test_postgres_clients.py"]
