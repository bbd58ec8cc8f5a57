"""What depends on the kind of client rather than on the statement. `tests/sql/transcripts` has the statements."""

import pytest

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import StatusError
from tests.nodes.asking import do, request
from tests.nodes.rig import RPC, code, stock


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


def open_session(client, dialect, **more):
    configuration = {"sql": dialect, **more}
    login = RPC.TSOpenSessionReq(client_protocol=0, username="root", password="root", configuration=configuration)
    return client.openSession(login)


def run(client, opened, statement):
    return client.executeStatement(RPC.TSExecuteStatementReq(opened.sessionId, statement, statementId=0))


def test_a_generated_client_chooses_the_current_dialect_at_its_login(node, session, new_name):
    device = f"{new_name()}.d"
    do(session, f"INSERT INTO {device}(timestamp, s) VALUES(1, 1)")
    statement = f"SELECT count(s) AS n FROM {device} ALIGN BY DEVICE"
    refusal = session.client.executeStatement(request(session, statement)).status.statusType.message
    assert "Only the current dialect accepts this statement: a Thrift client chooses it with sql=current" in refusal
    assert "dialect" not in session.client.executeStatement(request(session, "SELEC s")).status.statusType.message
    with stock("TSIService", node.client_address) as client:
        assert ["Device", "n"] == run(client, open_session(client, "current"), statement).columns
        assert "choose 'current' or '2020'" in open_session(client, "Current").status.statusType.message


@pytest.mark.parametrize(("sent", "column_count"), [("2020", 1), ("today", 0)])
def test_the_clients_of_the_last_release_keep_their_dialect(node, session, new_name, sent, column_count):
    database = new_name()
    do(session, f"INSERT INTO {database}.d(timestamp, s) VALUES(1, 1)")
    with stock("TSIService", node.client_address) as client:
        opened = open_session(client, sent, newest_format="")
        assert column_count == len(run(client, opened, f"SELECT * FROM {database}").columns)


@pytest.mark.parametrize(
    ("dialect", "other", "clause"), [("current", "2020", "DISABLE ALIGN"), ("2020", "current", "WHERE s = 'it''s'")]
)
def test_our_client_hears_how_to_choose_the_other_dialect(node, new_name, dialect, other, clause):
    statement = f"SELECT s FROM {(device := f'{new_name()}.d')} {clause}"
    with Session([node.client_address], dialect=dialect) as ours:
        ours.insert_row(device, 1, ["s"], ["it's"])
        with pytest.raises(StatusError, match=f"Only the {other} dialect accepts .* dialect='{other}'"):
            ours.query(statement)
        ours.dialect = other
        assert [(1, "it's")] == list(ours.query(statement))


def test_only_the_main_account_may_clear_the_cache(node, new_name):
    user = new_name().replace(".", "_")
    with Session([node.client_address]) as session:
        session.execute(f"CREATE USER {user} 'a secret'")
        with Session([node.client_address], user, "a secret") as other, pytest.raises(StatusError, match="602"):
            other.execute("CLEAR CACHE")
        session.execute(f"DROP USER {user}")
