"""A TTL or a deletion in the wrong unit is refused, and deletes nothing."""

import time
from functools import partial
from itertools import count

import pytest

from iotdb_cluster import Session
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.client_kinds import ClientKind
from tests.nodes.rig import one_node

NOW_MS = time.time_ns() // 10**6
TIMES = [5, 1_710_313_200, NOW_MS - 2 * 86_400_000, NOW_MS]
"""The second point was stored in seconds by mistake, so it lies in January 1970."""

CLIENTS = {
    "ours": (Session, "current"),
    "ours in the 2020 dialect": (Session, "2020"),
    "like those of IoTDB": (partial(InternalSession, kind=ClientKind.LIBRARY), "current"),
}
_numbers = count()


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("node")) as node:
        yield node


@pytest.fixture(params=CLIENTS)
def session(node, request):
    connect, dialect = CLIENTS[request.param]
    with connect([node.client_address], dialect=dialect, time_zone="UTC") as session:
        yield session


@pytest.fixture
def db(node):
    path = f"root.units{next(_numbers)}"
    with InternalSession([node.client_address]) as session:
        session.insert_rows([(f"{path}.d", at, ["v"], [1.5]) for at in TIMES])
    return path


def times_in(session, db):
    return [row[0] for row in session.query(f"SELECT v FROM {db}.d")]


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("SET TTL TO DB 6M", "write 6mo"),
        ("SET TTL TO DB 1y6M", "write 1y6mo"),
        ("SET TTL TO DB 30", "the TTL 30 has no unit, and would keep points for 30 milliseconds"),
        ("SET TTL TO DB 0", "write INF"),
        ("SET TTL TO DB 3599999", "has no unit"),
        ("ALTER DATABASE DB WITH DATA_REGION_GROUP_NUM=1, TTL=86400", "has no unit"),
        ("CREATE DATABASE DB_new WITH TTL=7", "has no unit"),
        ("CREATE DATABASE DB_new WITH TTL=6M", "write 6mo"),
        ("DELETE FROM DB.d.v WHERE time < now() - 6M", "write 6mo"),
        ("DELETE FROM DB.d.v WHERE time > 1710313200", "1710313200 looks like seconds.*1970-01-20T19:05:13.200"),
        ("DELETE FROM DB.d.v WHERE time > 1710313200 AND time < now()", "looks like seconds"),
        ("DELETE FROM DB.d.v WHERE time < 1709708400000000", "1709708400000000 looks like microseconds"),
        ("DELETE FROM DB.d.v WHERE time < 1709708400000000000", "looks like nanoseconds"),
        ("DELETE FROM DB.d.v WHERE time >= 20240312", "20240312 looks like a date"),
        ("DELETE FROM DB.d.v WHERE time > 20240331", "20240331 looks like a date"),
        ("DELETE FROM DB.d.v WHERE time < 20240301000000", "looks like a date"),
    ],
)
def test_a_statement_in_the_wrong_unit_changes_nothing(session, db, statement, message):
    with pytest.raises(RequestError, match=message):
        session.execute(statement.replace("DB", db))
    assert TIMES == times_in(session, db)
    assert f"{db}_new" not in str(list(session.query("SHOW DATABASES")))


@pytest.mark.parametrize("last", [1_710_313_200, 1_710_313_200 * 10**9, 202405011000])
def test_delete_data_in_the_wrong_unit_deletes_nothing(session, db, last):
    with pytest.raises(RequestError, match="nothing was deleted"):
        session.delete_data(f"{db}.d.v", last)
    assert TIMES == times_in(session, db)


@pytest.mark.parametrize(
    ("statement", "left"),
    [
        ("SET TTL TO DB 6mo", TIMES[2:]),
        ("SET TTL TO DB 6MO", TIMES[2:]),
        ("SET TTL TO DB 3600000MS", TIMES[3:]),
        ("SET TTL TO DB 1800s", TIMES[3:]),
        ("SET TTL TO DB 1h30m", TIMES[3:]),
        ("ALTER DATABASE DB WITH TTL=1d, DATA_REGION_GROUP_NUM=1", TIMES[3:]),
        ("CREATE DATABASE DB_new WITH TTL=INF", TIMES),
        ("DELETE FROM DB.d.v WHERE time <= 100000000", TIMES[1:]),
        ("DELETE FROM DB.d.v WHERE time <= 9223372036854775807", []),
        ("DELETE FROM DB.d.v WHERE time < now() - 1h30m", TIMES[3:]),
        ("DELETE FROM DB.d.v WHERE time < 1710313200000", TIMES[2:]),
        ("DELETE FROM DB.d.v WHERE time = 1970-01-20T19:05:13.200", [5, *TIMES[2:]]),
        ("DELETE FROM DB.d.v WHERE time > 1970-01-20 AND time < 1970-01-21", [5, *TIMES[2:]]),
    ],
)
def test_a_statement_that_says_what_it_means_passes(session, db, statement, left):
    session.execute(statement.replace("DB", db))
    assert left == times_in(session, db)
