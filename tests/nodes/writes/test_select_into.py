"""SELECT INTO writes what a query finds to other series, and tells how many values each got."""

from collections.abc import Iterator

import pytest

from iotdb_cluster.clock import Deadline
from iotdb_cluster.errors import NoLeader, RequestError
from iotdb_cluster.server.requests.ingest.layout import RowBlocks
from iotdb_cluster.server.requests.into import select_into
from iotdb_cluster.server.requests.writes import Writes
from tests.nodes.current_client import CurrentSession, current_session
from tests.nodes.recorded_sql import answer_of
from tests.nodes.rig import one_node

DATA = (
    "CREATE TIMESERIES root.oven.a.heat INT32",
    "CREATE TIMESERIES root.oven.a.note TEXT",
    "CREATE TIMESERIES root.oven.b.heat INT32",
    "INSERT INTO root.oven.a(time, heat, note) VALUES (1, 4, 'x'), (2, 5, null), (3, null, 'y')",
    "INSERT INTO root.oven.b(time, heat) VALUES (2, 7)",
)


@pytest.fixture(scope="module")
def oven(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[CurrentSession, CurrentSession]]:
    """The sessions of the main account, and of a user who may only read."""
    with one_node(tmp_path_factory.mktemp("oven")) as node, current_session(node, zoneId="UTC") as session:
        for statement in (*DATA, "CREATE USER reader 'reader12345'", "GRANT READ_DATA ON root.** TO USER reader"):
            assert ["ok"] == answer_of(session, statement)
        with current_session(node, username="reader", password="reader12345") as reader:
            yield session, reader


def texts(rows: list[list[object]]) -> list[list[object]]:
    return [[cell.decode() if isinstance(cell, bytes) else cell for cell in row] for row in rows]


@pytest.mark.parametrize(
    ("statement", "written", "query", "copied"),
    [
        ("SELECT heat, note INTO root.t1.d(h, n) FROM root.oven.a",
         [["root.oven.a.heat", "root.t1.d.h", 2], ["root.oven.a.note", "root.t1.d.n", 2]],
         "SELECT h, n FROM root.t1.d", [[1, 4, "x"], [2, 5, None], [3, None, "y"]]),
        ("SELECT heat INTO root.t2.copy_${2}(::) FROM root.oven.*",
         [["root.oven.a.heat", "root.t2.copy_a.heat", 2], ["root.oven.b.heat", "root.t2.copy_b.heat", 1]],
         "SELECT heat FROM root.t2.copy_a, root.t2.copy_b", [[1, 4, None], [2, 5, 7]]),
        ("SELECT heat + 1, heat INTO root.t3.d(more), root.t3.e(same) FROM root.oven.b",
         [["root.oven.b.heat + 1", "root.t3.d.more", 1], ["root.oven.b.heat", "root.t3.e.same", 1]],
         "SELECT more FROM root.t3.d", [[2, 8.0]]),
        ("SELECT count(heat) INTO root.t4.d(n) FROM root.oven.a",
         [["count(root.oven.a.heat)", "root.t4.d.n", 1]], "SELECT n FROM root.t4.d", [[0, 2]]),
        ("SELECT count(heat) INTO root.t5.::(n) FROM root.oven.* GROUP BY ([1, 4), 2ms) ALIGN BY DEVICE",
         [["root.oven.a", "count(heat)", "root.t5.a.n", 2], ["root.oven.b", "count(heat)", "root.t5.b.n", 2]],
         "SELECT n FROM root.t5.a, root.t5.b", [[1, 2, 1], [3, 0, 0]]),
        ("SELECT heat INTO ALIGNED root.t6.a(x), root.t6.b(y) FROM root.oven.* ALIGN BY DEVICE",
         [["root.oven.a", "heat", "root.t6.a.x", 2], ["root.oven.b", "heat", "root.t6.b.y", 1]],
         "SHOW DEVICES root.t6.*", [["root.t6.a", "true", None, "INF"], ["root.t6.b", "false", None, "INF"]]),
        ("SELECT max_value(heat) INTO root.t9.::(::) FROM root.oven.*",
         [["max_value(root.oven.a.heat)", "root.t9.a.heat", 1], ["max_value(root.oven.b.heat)", "root.t9.b.heat", 1]],
         "SELECT heat FROM root.t9.a, root.t9.b", [[0, 5, 7]]),
        ("SELECT none INTO root.t7.d(n) FROM root.oven.a", [], "SHOW DEVICES root.t7.*", []),
        ("SELECT heat INTO root.t7.d(n) FROM root.oven.a WHERE time > 9", [], "SHOW DEVICES root.t7.*", []),
        ("SELECT heat AS warm INTO root.t10.d(::) FROM root.oven.b", [["warm", "root.t10.d.warm", 1]],
         "SELECT warm FROM root.t10.d", [[2, 7]]),
        ("SELECT heat AS warm INTO root.t11.d(::) FROM root.oven.b ALIGN BY DEVICE",
         [["root.oven.b", "heat", "root.t11.d.warm", 1]], "SELECT warm FROM root.t11.d", [[2, 7]]),
    ],
)  # fmt: skip
def test_a_query_is_written(
    oven: tuple[CurrentSession, CurrentSession],
    statement: str,
    written: list[list[object]],
    query: str,
    copied: list[list[object]],
) -> None:
    session, _ = oven
    assert written == texts(session.rows(statement))
    assert copied == texts(session.rows(query))


@pytest.mark.parametrize(
    ("statement", "code"),
    [
        ("SELECT heat, note INTO root.t8.d(h) FROM root.oven.a", 701),
        ("SELECT heat, note INTO root.t8.d(h, h) FROM root.oven.a", 701),
        ("SELECT a.heat + b.heat INTO root.t8.d(::) FROM root.oven", 701),
        ("SELECT heat INTO root.t8.${9}(h) FROM root.oven.a", 701),
        ("SELECT heat INTO root.t8.a(h), root.t8.b(h), root.t8.c(h) FROM root.oven.* ALIGN BY DEVICE", 701),
        ("SELECT LAST heat INTO root.t8.d(h) FROM root.oven.a", 701),
        ("SELECT heat INTO root.t8.d FROM root.oven.a", 700),
        ("SELECT heat, note INTO root.t8.d(heat), root.oven.b(heat) FROM root.oven.a", 701),
    ],
)
def test_what_cannot_be_written_is_refused(
    oven: tuple[CurrentSession, CurrentSession], statement: str, code: int
) -> None:
    session, _ = oven
    assert code == session.run(statement).status.code
    assert [] == session.rows("SHOW DEVICES root.t8.*")


def test_it_takes_the_right_to_write_there(oven: tuple[CurrentSession, CurrentSession]) -> None:
    _, reader = oven
    assert 803 == reader.run("SELECT heat INTO root.t9.d(h) FROM root.oven.a").status.code


def test_clients_are_not_told_to_repeat_what_was_written_in_part(
    oven: tuple[CurrentSession, CurrentSession], monkeypatch: pytest.MonkeyPatch
) -> None:
    insert_rows, pages = Writes.insert_rows, []

    async def lose_the_leader(self: Writes, rows: RowBlocks, deadline: Deadline) -> dict[int, RequestError]:
        pages.append(rows)
        return await insert_rows(self, rows, deadline) if len(pages) == 1 else {0: NoLeader("the leader is gone")}

    monkeypatch.setattr(select_into, "PAGE_ROWS", 1)
    monkeypatch.setattr(Writes, "insert_rows", lose_the_leader)
    session, _ = oven
    status = session.run("SELECT heat INTO root.t12.d(h) FROM root.oven.a").status
    assert (2, 712, None) == (len(pages), status.code, status.needRetry)
    assert [[1, 4]] == session.rows("SELECT h FROM root.t12.d")
    assert "at least 1 point:" in status.message


@pytest.mark.parametrize("page_rows", [1, 10])
def test_a_refusal_halfway_says_how_much_was_written(
    oven: tuple[CurrentSession, CurrentSession], monkeypatch: pytest.MonkeyPatch, page_rows: int
) -> None:
    session, _ = oven
    source, target = f"root.large{page_rows}.d", f"root.rounded{page_rows}.d"
    for statement in (
        f"CREATE TIMESERIES {source}.n INT64",
        f"CREATE TIMESERIES {target}.n DOUBLE",
        f"INSERT INTO {source}(time, n) VALUES (1, 1), (2, 2), (3, {2**53 + 1})",
    ):
        assert ["ok"] == answer_of(session, statement)
    monkeypatch.setattr(select_into, "PAGE_ROWS", page_rows)
    status = session.run(f"SELECT n INTO {target}(n) FROM {source}").status
    assert "has stopped after it wrote 2 points, which stay" in status.message
    assert [[1, 1.0], [2, 2.0]] == session.rows(f"SELECT n FROM {target}")
