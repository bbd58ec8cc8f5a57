"""What corrections need: EXPLAIN CHANGES, the question before an INTO, UPSERT LIKE, and audit lines with statements."""

from unittest.mock import Mock

import pytest
from structlog.testing import capture_logs
from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import NoLeader, RequestError
from iotdb_cluster.server.requests.into import changes
from iotdb_cluster.server.requests.statements.series import SeriesStatements
from iotdb_cluster.types.identity import address_text
from tests.nodes.current_client import current_session
from tests.nodes.rig import one_node


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("corrections")) as started:
        yield started


@pytest.fixture
def root(node):
    with Session([node.client_address], dialect="current") as session:
        yield session


@pytest.fixture
def db(root, database):
    root.execute(f"CREATE TIMESERIES {database}.a.v(speed) DOUBLE TAGS(hall=north) ATTRIBUTES(unit=rpm)")
    root.execute(f"INSERT INTO {database}.a(time, v, s) VALUES (1, 1, 'x'), (3, 3, 'y'), (5, NaN, null), (7, 7, 'z')")
    root.execute(f"INSERT INTO {database}.b(time, v, s) VALUES (1, 1, 'x'), (2, 2, 'x'), (3, 4, null), (5, NaN, 'x')")
    return database


@pytest.fixture
def limited(node, root, db):
    """A user who may read the device `a`, and create and insert, but not read, in `b`."""
    name = db.replace(".", "_")
    root.execute(f"CREATE USER {name} 'long secret'")
    root.execute(f"GRANT READ_DATA ON {db}.a.** TO USER {name}")
    root.execute(f"GRANT USER {name} PRIVILEGES INSERT_TIMESERIES, CREATE_TIMESERIES ON {db}.b")
    with Session([node.client_address], user=name, password="long secret", dialect="current") as session:
        yield session


def audit_lines(logs):
    return [line for line in logs if line["event"].startswith("audit")]


@pytest.mark.parametrize("clause", ["", "ORDER BY time DESC", "ORDER BY v DESC", "ALIGN BY DEVICE"])
def test_changes_are_counted_and_not_written(root, db, clause, monkeypatch):
    monkeypatch.setattr(changes, "PAGE_ROWS", 2)
    statement = f"EXPLAIN CHANGES SELECT v, s INTO {db}.TARGET(::) FROM {db}.a {clause}"
    assert [(f"{db}.b.v", 4, 1, 1), (f"{db}.b.s", 3, 2, 0)] == list(root.query(statement.replace("TARGET", "b")))
    assert [(f"{db}.c.v", 4, 4, 0), (f"{db}.c.s", 3, 3, 0)] == list(root.query(statement.replace("TARGET", "c")))
    assert [(4,)] == list(root.query(f"COUNT TIMESERIES {db}.**"))
    assert [(3, 4.0)] == list(root.query(f"SELECT v FROM {db}.b WHERE time = 3"))


@pytest.mark.slow
def test_changes_of_many_pages_are_counted_at_a_node_without_the_data(trio, new_name):
    database = new_name()
    with Session([trio[0].client_address], dialect="current") as session:
        session.insert_rows([(f"{database}.a", time, ["v"], [1.0]) for time in range(70_000)])
        list(session.query(f"SELECT v * 2 INTO {database}.b(v) FROM {database}.a WHERE time >= 5"))
    for member in trio:
        with Session([member.client_address], dialect="current") as session:
            rows = session.query(f"EXPLAIN CHANGES SELECT v INTO {database}.b(v) FROM {database}.a")
            assert [(f"{database}.b.v", 70_000, 5, 69_995)] == list(rows)


def test_changes_need_an_into(root, db):
    with pytest.raises(RequestError, match="needs a SELECT with INTO"):
        root.query(f"EXPLAIN CHANGES SELECT v FROM {db}.a")


@pytest.mark.parametrize("dialect", ["current", "2020"])
def test_only_an_into_that_replaces_values_asks(root, db, dialect):
    root.dialect = dialect
    for target in ("v", "speed"):
        question = confirmation_for(root, f"SELECT v * 10 INTO {db}.a({target}) FROM {db}.a")
        assert "This replaces 3 points of 1 series by other values." == question.message
    assert None is confirmation_for(root, f"SELECT v INTO {db}.c(v) FROM {db}.a")
    assert None is confirmation_for(root, f"SELECT s INTO {db}.b(s) FROM {db}.a")
    with pytest.raises(RequestError, match="not compatible"):
        confirmation_for(root, f"SELECT s INTO {db}.b(v) FROM {db}.a")


def test_an_unreadable_target_is_not_compared_but_asks(limited, db):
    statement = f"SELECT v INTO {db}.b(v) FROM {db}.a"
    assert [(f"{db}.b.v", 4, None, None)] == list(limited.query(f"EXPLAIN CHANGES {statement}"))
    assert "This may replace points of 1 series that you may not read." == confirmation_for(limited, statement).message


def test_an_into_asks_if_the_node_cannot_count(root, db, monkeypatch):
    monkeypatch.setattr(root, "query", Mock(side_effect=NoLeader("no majority")))
    question = confirmation_for(root, f"SELECT v INTO {db}.b(v) FROM {db}.a")
    assert question.series
    assert "could not be counted" in question.message


def test_plot_does_not_repeat_an_into(node, root, db):
    script = f"SELECT v * 10 INTO {db}.a(v) FROM {db}.a;\n\\plot\n"
    CliRunner().invoke(app, ["sql", "--node", address_text(node.client_address), "-e", script])
    assert [(1, 10.0)] == list(root.query(f"SELECT v FROM {db}.a LIMIT 1"))


def test_an_into_is_audited_with_its_targets(limited, db):
    allowed, forbidden = (f"SELECT v INTO {db}.{device}(::) FROM {db}.a" for device in "ba")
    with capture_logs() as logs:
        list(limited.query(f"EXPLAIN CHANGES {allowed}"))
        list(limited.query(allowed))
        with pytest.raises(RequestError, match="No permissions"):
            limited.query(forbidden)
    assert [("SelectInto", allowed, [f"{db}.b.v"], "done"), ("SelectInto", forbidden, [], "refused")] == [
        (line["action"], line["statement"], line["objects"], line["outcome"]) for line in audit_lines(logs)
    ]


def test_an_audit_line_has_the_whole_statement_from_every_client(node, root, db):
    statement = f"DELETE FROM {db}.a.v /* {'why ' * 600} */ WHERE time < 2"
    with current_session(node) as current:
        for send in (root.execute, lambda text: root.execute_batch([text]), current.run):
            with capture_logs() as logs:
                send(statement)
            assert [statement[:2000], statement[2000:]] == [line["statement"] for line in audit_lines(logs)]


def test_an_audit_line_has_no_password(root):
    with capture_logs() as logs:
        root.execute("CREATE USER discreet 'first secret'")
        root.execute("ALTER USER discreet SET PASSWORD 'second secret'")
        root.execute("DROP USER discreet")
    assert ["", "", "DROP USER discreet"] == [line["statement"] for line in audit_lines(logs)]


def test_like_creates_missing_series_and_labels_existing_ones(root, db):
    root.execute(f"CREATE ALIGNED TIMESERIES {db}.a.`in.let`(day DATE)")
    root.execute(f"CREATE TIMESERIES {db}.c.v TEXT TAGS(hall=south, line=one)")
    for _ in range(2):
        root.execute(f"ALTER TIMESERIES {db}.c.** UPSERT LIKE {db}.a.**")
    assert {
        f"{db}.c.v": ("speed", "TEXT", '{"hall":"north","line":"one"}', '{"unit":"rpm"}'),
        f"{db}.c.s": (None, "TEXT", None, None),
        f"{db}.c.`in.let`.day": (None, "DATE", None, None),
    } == {row[0]: (row[1], row[3], row[6], row[7]) for row in root.query(f"SHOW TIMESERIES {db}.c.**")}


@pytest.mark.parametrize(
    ("target", "source", "error"),
    [
        ("c.*", "a.v", "same wildcard"),
        ("c.*", "a.**", "same wildcard"),
        ("*.v", "*.v", "same wildcard"),
        ("c.*", "none.*", "does not exist"),
        ("a.w", "a.v", "Alias"),
    ],
)
def test_like_refuses_paths_that_do_not_fit(root, db, target, source, error):
    with pytest.raises(RequestError, match=error):
        root.execute(f"ALTER TIMESERIES {db}.{target} UPSERT LIKE {db}.{source}")


def test_like_labels_a_target_that_a_collector_or_a_query_creates_at_the_same_moment(node, root, db, monkeypatch):
    create = SeriesStatements.create

    async def after_a_write(statements, statement):
        with Session([node.client_address], dialect="current") as collector:
            collector.execute(f"INSERT INTO {db}.new(time, v) VALUES (1, 1)")
        await create(statements, statement)

    monkeypatch.setattr(SeriesStatements, "create", after_a_write)
    root.execute(f"ALTER TIMESERIES {db}.new.v UPSERT LIKE {db}.a.v")
    assert [(1, 1.0)] == list(root.query(f"SELECT speed FROM {db}.new"))


def test_like_needs_rights_on_both_sides(root, limited, db):
    root.execute(f"CREATE TIMESERIES {db}.hidden.v DOUBLE TAGS(recipe=secret)")
    with pytest.raises(RequestError, match="READ_SCHEMA"):
        limited.execute(f"ALTER TIMESERIES {db}.b.* UPSERT LIKE {db}.hidden.*")
    with pytest.raises(RequestError, match="WRITE_SCHEMA"):
        limited.execute(f"ALTER TIMESERIES {db}.a.* UPSERT LIKE {db}.b.*")
    limited.execute(f"ALTER TIMESERIES {db}.b.w UPSERT LIKE {db}.b.v")
