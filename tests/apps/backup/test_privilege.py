"""The privilege BACKUP allows `backup` and `publish`, and nothing else."""

from contextlib import closing

import pytest

from iotdb_cluster.apps.copying.calls import ClusterCalls, state_of
from iotdb_cluster.client.connections.logins import Account
from iotdb_cluster.errors import RequestError
from tests.apps.backup.conftest import Server
from tests.nodes.rig import one_node

pytestmark = pytest.mark.slow

PASSWORD = "a secret"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("privilege")) as node:
        started = Server(node.client_address, node)
        started.sql("INSERT INTO root.plant.d(time, v) VALUES (1, 1.5)")
        yield started


def new_user(server, name, *grants):
    """The options of a command for a new user."""
    server.sql(f"CREATE USER {name} '{PASSWORD}'", *grants)
    return "--user", name, "--password", PASSWORD


def test_it_allows_backup_and_publish_but_no_restore(server, tmp_path):
    login = new_user(server, "nightly", "GRANT BACKUP ON root.** TO USER nightly")
    assert [("", "root.**", "BACKUP", False)] == server.sql("LIST PRIVILEGES OF USER nightly")
    server.run("backup", tmp_path / "backup", *login)
    server.run("publish", tmp_path / "copy", *login)
    assert list((tmp_path / "copy").rglob("*.parquet"))
    restore = ("restore", tmp_path / "backup", "--database", "root.plant", "--as", "root.again")
    assert "only root may" in server.refusal(*restore, *login)
    server.run(*restore)
    assert [(1, 1.5)] == server.sql("SELECT v FROM root.again.d")
    server.sql("REVOKE ALL ON root.** FROM USER nightly")
    assert "GRANT BACKUP ON root.** TO USER nightly" in server.refusal("backup", tmp_path / "backup", *login)


def test_its_holder_does_not_get_the_hash_of_root(server):
    new_user(
        server,
        "by_role",
        "CREATE ROLE savers",
        "GRANT BACKUP ON root.** TO ROLE savers",
        "GRANT ROLE savers TO by_role",
    )
    with closing(ClusterCalls([server.node.client_address], Account("by_role", PASSWORD, "UTC"))) as calls:
        accounts = state_of(calls).accounts
    assert "" == accounts.main_secret
    assert accounts.user("by_role").secret


def test_all_does_not_include_it_and_only_root_grants_it(server, tmp_path):
    grants = ("GRANT ALL ON root.** TO USER mighty WITH GRANT OPTION", "GRANT USER mighty PRIVILEGES 'ALL' ON root")
    login = new_user(server, "mighty", *grants)
    for command in ("backup", "publish"):
        assert "privilege BACKUP" in server.refusal(command, tmp_path / command, *login)
    with server.session("mighty", PASSWORD) as session:
        for grant in ("GRANT BACKUP ON root.** TO USER mighty", "GRANT USER mighty PRIVILEGES BACKUP ON root"):
            with pytest.raises(RequestError, match="Only the admin"):
                session.execute(grant)


@pytest.mark.parametrize(
    ("grant", "advice"),
    [("ON root.plant.** TO ROLE any", r"on root\.\*\*"), ("ON root.** TO ROLE any WITH GRANT OPTION", "leave out")],
)
def test_it_is_for_all_databases_and_cannot_be_passed_on(server, grant, advice):
    with pytest.raises(RequestError, match=advice):
        server.sql(f"GRANT BACKUP {grant}")
