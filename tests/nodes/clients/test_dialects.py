"""What depends on the kind of client rather than on the statement. `tests/sql/transcripts` has the statements."""

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import StatusError
from tests.nodes.asking import do, request
from tests.nodes.rig import code


@pytest.mark.parametrize("dialect", ["current", "2020"])
def test_one_insert_writes_10_000_rows(node, new_name, dialect):
    device = f"{new_name()}.d"
    rows = ", ".join(f"({time}, {time}.5, 'n{time}')" for time in range(10_000))
    with Session([node.client_address], dialect=dialect) as session:
        session.execute(f"INSERT INTO {device}(time, v, note) VALUES {rows}")
        (found,) = session.query(f"SELECT count(v), sum(v), last_value(note) FROM {device}")
    assert (10_000, 50_000_000, "n9999") == found


@pytest.mark.parametrize(
    "statement",
    ["DELETE FROM {}.**", "DELETE TIMESERIES {}.**", "DROP DATABASE {}", "SELECT s FROM {}.**", "SHOW DEVICES {}.**"],
)
def test_a_plain_client_of_2020_gains_nothing(node, session, new_name, statement):
    database = new_name()
    do(session, f"INSERT INTO {database}.d(timestamp, s) VALUES(1, 1)")
    assert 200 != code(session.client.executeStatement(request(session, statement.format(database))).status)
    with Session([node.client_address]) as ours:
        assert [(1, 1)] == list(ours.query(f"SELECT s FROM {database}.**"))
        ours.execute(statement.format(database))


def test_only_the_main_account_may_clear_the_cache(node, new_name):
    user = new_name().replace(".", "_")
    with Session([node.client_address]) as session:
        session.execute(f"CREATE USER {user} 'a secret'")
        with Session([node.client_address], user, "a secret") as other, pytest.raises(StatusError, match="602"):
            other.execute("CLEAR CACHE")
        session.execute(f"DROP USER {user}")
