"""REVOKE and a new password, as an administrator and the affected user see them."""

from itertools import count

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.client.internal import internal
from tests.nodes.rig import one_node

NUMBERS = count()


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("site")) as running:
        yield running


@pytest.fixture
def root(node):
    with Session([node.client_address], dialect="current") as session:
        session.execute("INSERT INTO root.site.chiller(time, s) VALUES (1, 1)")
        yield session


@pytest.fixture
def name(root):
    name = f"user{next(NUMBERS)}"
    root.execute(f"CREATE USER {name} 'first'")
    return name


@pytest.fixture
def user(node, name):
    with Session([node.client_address], name, "first", dialect="current") as session:
        session.open()
        yield session


def test_revoke_all_ends_the_grants_of_the_2020_dialect(root, name, user):
    root.execute(f"GRANT USER {name} PRIVILEGES ALL ON root.site")
    root.execute(f"GRANT READ ON root.site.** TO USER {name}")
    root.execute(f"REVOKE ALL ON root.** FROM USER {name}")
    assert root.warning is None
    with pytest.raises(RequestError, match="No permissions"):
        user.execute("DELETE FROM root.site.chiller.s")


def test_the_answer_names_the_wider_grant(root, name):
    root.execute(f"GRANT READ_DATA ON root.site.**, root.site.chiller.** TO USER {name}")
    root.execute(f"REVOKE READ_DATA ON root.site.chiller.** FROM USER {name}")
    assert f"{name} keeps access to root.site.chiller.** through READ_DATA on root.site.**" in root.warning
    with pytest.raises(RequestError, match=r"nothing was revoked.* keeps access through READ_DATA on root\.site\.\*\*"):
        root.execute(f"REVOKE READ_DATA ON root.site.chiller.** FROM USER {name}")


def test_a_grant_without_effect_is_refused(root, name):
    with pytest.raises(RequestError, match=r"a grant on root\.site\.\* covers no series"):
        root.execute(f"GRANT USER {name} PRIVILEGES INSERT_TIMESERIES ON root.site.*")
    with pytest.raises(RequestError, match=r"CREATE_USER has no effect on root\.site: grant it on root"):
        root.execute(f"GRANT USER {name} PRIVILEGES CREATE_USER, READ_TIMESERIES ON root.site")


def test_the_list_for_a_path_has_the_grants_of_both_dialects(node, root, name):
    root.execute(f"GRANT READ_DATA ON root.site.** TO USER {name}")
    with Session([node.client_address], dialect="2020") as old:
        rows = list(old.query(f"LIST PRIVILEGES USER {name} ON root.site.chiller"))
    assert ["root.site.** : READ_DATA"] == [row[-1] for row in rows]


@pytest.mark.parametrize("device", ["root.site.chiller", "root.site.`press,machine`.b"])
def test_the_grant_in_a_refusal_allows_the_write_and_no_delete(root, name, user, device):
    root.execute(f"GRANT USER {name} PRIVILEGES INSERT_TIMESERIES ON root.site.press")
    insert = f"INSERT INTO {device}(time, s) VALUES (2, 2)"
    with pytest.raises(RequestError) as refused:
        user.execute(insert)
    root.execute(refused.value.message.partition("To allow only writing, run ")[2])
    user.execute(insert)
    with pytest.raises(RequestError, match="No permissions"):
        user.execute(f"DELETE FROM {device}.s")


@pytest.mark.parametrize("statement", ["ALTER USER {} SET PASSWORD 'first'", "CREATE USER {}_again 'first'"])
def test_a_session_with_an_outdated_password_changes_no_account(root, name, user, statement):
    root.execute(f"GRANT MANAGE_USER, READ ON root.** TO USER {name}")
    root.execute(f"ALTER USER {name} SET PASSWORD 'second'")
    with pytest.raises(RequestError, match="has changed since this session began"):
        user.execute(statement.format(name))
    assert list(user.query("SELECT s FROM root.site.chiller"))


def test_a_session_that_knows_the_password_goes_on(node, root, name, user):
    root.execute(f"ALTER USER {name} SET PASSWORD 'first'")
    user.execute(f"ALTER USER {name} SET PASSWORD 'second'")
    user.execute(f"ALTER USER {name} SET PASSWORD 'third'")
    with Session([node.client_address], name, "third") as again:
        assert [] == list(again.query(f"LIST USER PRIVILEGES {name}"))


def test_the_tag_keys_of_hidden_devices_are_hidden(root, name, user):
    internal(root).tag_keys("root.works.oven", ["line"])
    internal(root).tag_keys("root.works.oven", ["line", "recipe"])
    root.execute("INSERT INTO root.works.oven.a(time, s) VALUES (1, 1)")
    root.execute("INSERT INTO root.works.oven.b.secret(time, s) VALUES (1, 1)")
    root.execute(f"GRANT READ ON root.works.oven.a.** TO USER {name}")
    assert {"root.works.oven": [("line",)]} == internal(user).tag_keys("root.works")
    root.execute(f"GRANT READ ON root.works.oven.b.secret.s TO USER {name}")
    assert {"root.works.oven": [("line",), ("line", "recipe")]} == internal(user).tag_keys("root.works")
