"""A node for the tests without a broker."""

from contextlib import closing

import pytest

from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.client.session import Session
from tests.nodes.rig import one_node


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node"), enable_auto_create_schema=True) as started:
        with Session([started.client_address], dialect="current") as root:
            root.execute("CREATE DATABASE root.p")
            root.execute("CREATE DATABASE root.spread WITH DATA_REGION_GROUP_NUM=3")
            root.execute("CREATE USER collector 'a long password'")
        with Session([started.client_address], dialect="2020") as root:
            for database in ("root.p", "root.spread"):
                root.execute(f"GRANT USER collector PRIVILEGES 'INSERT_TIMESERIES' ON {database}")
        yield started


@pytest.fixture(scope="module")
def root(node):
    with Session([node.client_address], dialect="current") as session:
        yield session


@pytest.fixture(scope="module")
def collector(node):
    """A user who can only write."""
    with closing(SubscriberSession([node.client_address], "collector", "a long password", dialect="2020")) as session:
        yield session
