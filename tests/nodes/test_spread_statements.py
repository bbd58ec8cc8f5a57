"""CREATE and ALTER DATABASE with a number of data groups, and what users see of a spread database."""

import itertools

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes.rig import logged_in, wait_for

pytestmark = pytest.mark.slow

NUMBERS = itertools.count()


@pytest.fixture
def path():
    return f"root.groups{next(NUMBERS)}"


@pytest.fixture(params=["2020", "current"])
def session(request, trio):
    with Session([trio[0].client_address], dialect=request.param) as opened:
        yield opened


def groups_of(trio, path):
    return len(trio[0]._process._node.cluster.state.table.regions_of(path))


@pytest.mark.parametrize(
    ("options", "groups"),
    [("", 3), ("WITH DATA_REGION_GROUP_NUM=1", 1), ("WITH max_data_region_group_num=2, TTL=1000", 2),
     ("WITH SCHEMA_REGION_GROUP_NUM=1 DATA_REGION_GROUP_NUM=5000", 3)],
)  # fmt: skip
def test_create_takes_the_number_of_groups(trio, session, path, options, groups):
    session.execute(f"CREATE DATABASE {path} {options}")
    assert (groups_of(trio, path), session.warning) == (groups, None)


def test_alter_spreads_a_database_of_a_plain_client_and_warns_once(trio, session, path):
    with logged_in(trio[1]) as plain:
        plain.set_storage_group(path)
        for device in range(20):
            plain.insert(f"{path}.d{device}", 1, s="1")
    assert groups_of(trio, path) == 1
    session.execute(f"ALTER DATABASE {path} WITH MAX_DATA_REGION_GROUP_NUM=2")
    assert f"warning: clients of 2020 that compute the slot of {path}" in session.warning
    session.execute(f"ALTER DATABASE {path} WITH DATA_REGION_GROUP_NUM=6")
    assert session.warning is None
    wait_for(lambda: groups_of(trio, path) == 3 and not trio[0].report().change, "it is spread")
    assert len(session.paths(path)) == 20


@pytest.mark.parametrize(
    ("statement", "words"),
    [("CREATE DATABASE {} WITH DATA_REGION_GROUP_NUM=0", "DATA_REGION_GROUP_NUM '0' is not between 1 and"),
     ("ALTER DATABASE {} WITH DATA_REGION_GROUP_NUM=2", "is not a database"),
     ("ALTER DATABASE {} WITH DATA_REGION_NUM=2", "needs DATA_REGION_GROUP_NUM"),
     ("ALTER DATABASE {}", "expected.* WITH")],
)  # fmt: skip
def test_a_wrong_statement_is_explained(session, path, statement, words):
    with pytest.raises(RequestError, match=words):
        session.execute(statement.format(path))


def test_create_says_that_it_does_not_change_an_existing_database(trio, path):
    with Session([trio[0].client_address], dialect="2020") as session:
        session.execute(f"CREATE DATABASE {path} WITH DATA_REGION_GROUP_NUM=1")
        session.execute(f"CREATE DATABASE {path} WITH DATA_REGION_GROUP_NUM=3")
        assert "ALTER DATABASE" in session.warning
    assert groups_of(trio, path) == 1


def test_alter_needs_the_privilege_for_databases(trio, path):
    user = path.removeprefix("root.")
    with Session([trio[0].client_address], dialect="current") as main:
        main.execute(f"CREATE DATABASE {path}")
        main.execute(f"CREATE USER {user} 'long-password'")
        with Session([trio[0].client_address], user, "long-password", dialect="current") as other:
            with pytest.raises(RequestError, match="MANAGE_DATABASE"):
                other.execute(f"ALTER DATABASE {path} WITH DATA_REGION_GROUP_NUM=3")
            main.execute(f"GRANT MANAGE_DATABASE ON root.** TO USER {user}")
            other.execute(f"ALTER DATABASE {path} WITH DATA_REGION_GROUP_NUM=3")
        main.execute(f"DROP USER {user}")
