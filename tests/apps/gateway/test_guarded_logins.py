"""A node knows which sessions come from `Session`, DB-API, the commands and the console."""

import pytest

from iotdb_cluster.cli.target import logged_in
from iotdb_cluster.client import dbapi
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.session import Session
from iotdb_cluster.server.requests.statements.executor import Statements
from iotdb_cluster.types.identity import address_text

STATEMENT = "SHOW VERSION"


@pytest.fixture
def guarded(monkeypatch):
    """A list that says, for each execution of `STATEMENT`, whether its session was guarded."""
    seen, parsed = [], Statements.parsed

    def note(self, text, session, **options):
        if text == STATEMENT:
            seen.append(session.is_guarded)
        return parsed(self, text, session, **options)

    monkeypatch.setattr(Statements, "parsed", note)
    return seen


def test_the_entrances_for_users_are_guarded(node, http, guarded):
    with Session([node.client_address]) as session:
        session.execute(STATEMENT)
    with dbapi.connect([node.client_address]) as connection:
        connection.cursor().execute(STATEMENT)
    with logged_in([address_text(node.client_address)], "root", "root") as session:
        session.execute(STATEMENT)
    http.post("/api/sql", STATEMENT)
    assert [True] * 4 == guarded


def test_rest_and_internal_programs_are_not_guarded(node, http, guarded):
    http.post("/api/sql", STATEMENT)
    http.post("/rest/v2/query", {"sql": STATEMENT})
    with InternalSession([node.client_address]) as session:
        session.execute(STATEMENT)
    assert [True, False, False] == guarded
