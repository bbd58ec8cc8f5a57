"""A statement names the continuous queries and pipes that follow it, and so does the question before it."""

from unittest.mock import patch

import pytest

from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError, SqlError
from iotdb_cluster.server.requests.statements.executor import Statements
from tests.nodes.rig import one_node
from tests.project.followers import send_once

QUERIES = {
    "hourly": "SELECT avg(**) INTO root.hourly.::(::) FROM root.plant GROUP BY(1h)",
    "daily": "SELECT avg(**) INTO root.daily.::(::) FROM root.hourly GROUP BY(1d)",
    "by_name": "SELECT max_value(bar) INTO root.peaks.press(bar) FROM root.lab.press GROUP BY(1h)",
    "by_alias": "SELECT max_value(heat) INTO root.peaks.oven(heat) FROM root.lab.oven GROUP BY(1h)",
}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("dependants")) as started:
        with Session([started.client_address], dialect="current") as session:
            session.execute_batch(
                [
                    "CREATE TIMESERIES root.plant.pump.bar FLOAT",
                    "CREATE TIMESERIES root.lab.press.bar(pressure) FLOAT",
                    "CREATE TIMESERIES root.lab.press.unread FLOAT",
                    "CREATE TIMESERIES root.lab.oven.celsius(heat) FLOAT",
                    "CREATE TIMESERIES root.daily.pump.bar DOUBLE",
                    *(f"CREATE CQ {name} BEGIN {select} END" for name, select in QUERIES.items()),
                ]
            )
        send_once(started.client_address, "raw", "root.plant", "root.ulm")
        send_once(started.client_address, "means", "root.daily", "root.ulm_daily")
        yield started


@pytest.fixture
def root(node):
    with Session([node.client_address], dialect="current") as session:
        yield session


def effects(session, statement):
    return [effect for (effect,) in session.query(f"EXPLAIN CHANGES {statement}")]


@pytest.mark.parametrize(
    ("dialect", "pattern"), [("current", "root.plant.**"), ("current", "root.plant.p*.bar"), ("2020", "root.plant")]
)
def test_a_delete_names_all_tiers_and_the_pipes_of_points_and_results(node, dialect, pattern):
    statement = f"DELETE FROM {pattern} WHERE time < 5"
    with Session([node.client_address], dialect=dialect) as session:
        question = confirmation_for(session, statement).message
        session.execute(statement)
        for text in (question, session.warning):
            assert "change or remove their results in its time range: daily, hourly. A TTL frees space" in text
            assert "delete at their centres, too: means, raw" in text


@pytest.mark.parametrize(
    ("series", "names"),
    [
        ("press.bar", ["by_name"]),
        ("press.pressure", ["by_name"]),
        ("oven.celsius", ["by_alias"]),
        ("*.heat", ["by_alias"]),
        ("press.unread", []),
    ],
)
def test_a_series_is_found_by_its_measurement_and_by_its_alias(root, series, names):
    found = " ".join(effects(root, f"DELETE FROM root.lab.{series}"))
    assert names == [name for name in QUERIES if name in found]


@pytest.mark.parametrize(
    "rest", ["root.lab.press.unread", "root.plant.none.*", "root.plant.** WHERE time > 5 AND time < 3"]
)
def test_a_delete_that_nothing_follows_names_nothing(root, rest):
    root.execute(f"DELETE FROM {rest}")
    assert "follow" not in (root.warning or "")


def test_delete_timeseries_says_that_results_and_the_centre_stay(root):
    root.execute("CREATE TIMESERIES root.plant.old.bar FLOAT")
    question = confirmation_for(root, "DELETE TIMESERIES root.plant.old.*").message
    root.execute("DELETE TIMESERIES root.plant.old.*")
    for text in (question, root.warning):
        assert "have stored for the series stay: daily, hourly" in text
        assert "the centres of these pipes keep the series: raw" in text


def test_whoever_deletes_results_or_a_copy_learns_that_only_a_part_comes_back(root):
    assert effects(root, "DELETE TIMESERIES root.peaks.oven.*")[0].endswith("raw points still exist: by_alias")
    assert effects(root, "DELETE FROM root.ulm.**")[0].endswith("that their edges still have: raw")
    assert not any("stay" in effect for effect in effects(root, "DELETE TIMESERIES root.**"))


def test_a_widening_asks_and_warns_only_if_something_follows_it(root):
    assert confirmation_for(root, "ALTER TIMESERIES root.lab.press.unread SET DATA TYPE DOUBLE") is None
    root.execute("CREATE TIMESERIES root.plant.counter.n INT32")
    statement = "ALTER TIMESERIES root.plant.counter.n SET DATA TYPE INT64"
    question = confirmation_for(root, statement).message
    root.execute(statement)
    for text in (question, root.warning):
        assert "widen their results, too, if those need it: daily, hourly" in text
        assert "at their centres, too: means, raw" in text
    root.execute(statement)
    assert not root.warning


def test_a_new_alias_names_the_queries_that_need_the_old_one(root):
    root.execute("ALTER TIMESERIES root.lab.oven.celsius UPSERT ALIAS=warmth")
    warning = root.warning
    root.execute("ALTER TIMESERIES root.lab.oven.celsius UPSERT ALIAS=heat")
    assert "by its former alias heat, and no longer read it: by_alias" in warning
    assert not root.warning


def test_explaining_needs_the_privilege_of_the_statement_and_changes_nothing(node, root):
    root.execute("CREATE USER reader 'long secret'")
    root.execute("GRANT READ ON root.** TO USER reader")
    with (
        Session([node.client_address], user="reader", password="long secret", dialect="current") as reader,
        pytest.raises(RequestError, match="No permissions"),
    ):
        effects(reader, "DELETE TIMESERIES root.plant.**")
    assert effects(root, "DELETE TIMESERIES root.plant.**")
    assert [(1,)] == list(root.query("COUNT TIMESERIES root.plant.pump.*"))
    with pytest.raises(RequestError, match="needs a SELECT with INTO, a DELETE"):
        effects(root, "DROP DATABASE root.plant")


def test_the_question_admits_that_an_earlier_release_cannot_name_the_dependants(root):
    parsed = Statements.parsed

    def as_before(statements, text, *arguments, **options):
        if text.startswith("EXPLAIN CHANGES"):
            raise SqlError("unexpected DELETE", line=1, column=17)
        return parsed(statements, text, *arguments, **options)

    with patch.object(Statements, "parsed", as_before):
        question = confirmation_for(root, "DELETE FROM root.plant.**").message
    assert question.endswith("follow this: the node has an earlier release.")
