"""One node with data, and its PostgreSQL port, for all tests of this directory."""

import pytest

from iotdb_cluster.client.session import Session
from tests.apps.standard_sql.port.rig import sql_port, write_works
from tests.nodes.rig import one_node


@pytest.fixture(scope="package")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("port")) as started:
        yield started


@pytest.fixture(scope="package")
def root(node):
    with Session([node.client_address], dialect="current") as session:
        write_works(session)
        session.execute("CREATE USER anna 'a secret'")
        session.execute("GRANT READ ON root.lab.** TO USER anna")
        yield session


@pytest.fixture(scope="package")
def port(node, root):
    with sql_port(node) as started:
        yield started


@pytest.fixture(scope="package")
def shared_connection(port):
    with port.connect() as opened:
        yield opened


@pytest.fixture
def connection(shared_connection):
    """An engine takes long to start, so the tests share one connection."""
    yield shared_connection
    shared_connection.execute("ROLLBACK")
    shared_connection.execute("DISCARD ALL")
