"""A statement with several paths or parts changes nothing if one of them is refused."""

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.nodes.rig import one_node


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("site")) as running:
        yield running


@pytest.fixture
def root(node):
    with Session([node.client_address], dialect="current") as session:
        session.execute("CREATE USER anna 'secret'")
        session.execute("CREATE ROLE crew")
        yield session
        session.execute("DROP USER anna")
        session.execute("DROP ROLE crew")


@pytest.fixture
def anna(node, root):
    with Session([node.client_address], "anna", "secret", dialect="current") as session:
        yield session


def grants(root, grantee):
    return list(root.query(f"LIST PRIVILEGES OF {grantee}"))


@pytest.mark.parametrize("grantee", ["USER anna", "ROLE crew"])
@pytest.mark.parametrize("granted", ["root.p.**, root.**", "root.p.**"])
def test_a_refused_revoke_ends_no_grant_and_is_audited_once(root, grantee, granted):
    root.execute(f"GRANT READ ON {granted} TO {grantee}")
    before = grants(root, grantee)
    with capture_logs() as logs, pytest.raises(RequestError, match=r"nothing was revoked: .*root\.q"):
        root.execute(f"REVOKE READ ON root.p.**, root.q.** FROM {grantee}")
    assert before == grants(root, grantee)
    assert ["refused"] == [line["outcome"] for line in logs if line["event"] == "audit"]


def test_a_user_revokes_her_own_grants_on_several_paths(root, anna):
    root.execute("GRANT READ ON root.p.**, root.q.** TO USER anna WITH GRANT OPTION")
    anna.execute("REVOKE READ ON root.p.**, root.q.** FROM USER anna")
    assert [] == grants(root, "USER anna")


@pytest.mark.parametrize("statement", ["GRANT WRITE ON {} TO ROLE crew", "REVOKE READ ON {} FROM ROLE crew"])
def test_the_caller_needs_the_right_on_all_paths(root, anna, statement):
    root.execute("GRANT READ, WRITE ON root.p.** TO USER anna WITH GRANT OPTION")
    root.execute("GRANT READ ON root.p.**, root.q.** TO ROLE crew")
    before = grants(root, "ROLE crew")
    with pytest.raises(RequestError, match="No permissions"):
        anna.execute(statement.format("root.p.**, root.q.**"))
    assert before == grants(root, "ROLE crew")


def test_a_grant_with_an_unfit_path_grants_nothing(root):
    with pytest.raises(RequestError, match="BACKUP"):
        root.execute("GRANT BACKUP ON root.**, root.p.** TO USER anna")
    assert [] == grants(root, "USER anna")


def test_no_aligned_series_is_created_if_one_exists(root):
    root.execute("CREATE ALIGNED TIMESERIES root.p.d(old INT32)")
    with pytest.raises(RequestError, match="already exist"):
        root.execute("CREATE ALIGNED TIMESERIES root.p.d(new INT32, old INT32)")
    assert ["root.p.d.old"] == [row[0] for row in root.query("SHOW TIMESERIES root.p.d.*")]
