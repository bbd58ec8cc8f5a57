"""A statement names the continuous queries and pipes that follow it, and so does the question before it."""

import pytest

from iotdb_cluster.client.interactive.confirmations import confirmation_for
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from tests.client.internal import internal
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
    statement = f"DELETE FROM {pattern} WHERE time >= 0 AND time < 5"
    with Session([node.client_address], dialect=dialect) as session:
        question = confirmation_for(internal(session), statement).message
        session.execute(statement)
        for text in (question, session.warning):
            assert "change or remove their results in its time range: daily, hourly. A TTL frees space" in text
            assert "delete at their centres, too: means, raw" in text


@pytest.mark.parametrize(("dialect", "pattern"), [("current", "root.plant.**"), ("2020", "root.plant")])
def test_a_delete_of_all_old_points_is_refused_if_their_results_would_go_too(node, dialect, pattern):
    with Session([node.client_address], dialect=dialect, elapsed_times=True) as session:
        session.insert_row("root.plant.pump", 1, ["bar"], [1.5])
        with pytest.raises(RequestError, match="results of daily, hourly.*SET TTL.*time >= 0"):
            session.execute(f"DELETE FROM {pattern} WHERE time < now() - 90d")
        with pytest.raises(RequestError, match="results of daily, hourly"):
            session.delete_data(pattern, 5)
        assert [(1, 1.5)] == list(session.query("SELECT bar FROM root.plant.pump"))
        session.execute("DELETE FROM root.lab.press.unread WHERE time < 5")
        session.execute("DELETE FROM root.plant.pump.bar")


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
    "rest", ["root.lab.press.unread", "root.plant.none.**", "root.plant.** WHERE time >= 5 AND time < 5"]
)
def test_a_delete_that_nothing_follows_names_nothing(root, rest):
    root.execute(f"DELETE FROM {rest}")
    assert "follow" not in (root.warning or "")


def test_delete_timeseries_says_that_results_and_the_centre_stay(root):
    root.execute("CREATE TIMESERIES root.plant.old.bar FLOAT")
    question = confirmation_for(internal(root), "DELETE TIMESERIES root.plant.old.*").message
    root.execute("DELETE TIMESERIES root.plant.old.*")
    for text in (question, root.warning):
        assert "have stored for the series stay: daily, hourly" in text
        assert "the centres of these pipes keep the series: raw" in text


def test_whoever_deletes_results_or_a_copy_learns_that_only_a_part_comes_back(root):
    assert effects(root, "DELETE TIMESERIES root.peaks.oven.*")[0].endswith("raw points still exist: by_alias")
    assert effects(root, "DELETE FROM root.ulm.**")[0].endswith("that their edges still have: raw")
    assert not any("stay" in effect for effect in effects(root, "DELETE TIMESERIES root.**"))


def test_a_widening_asks_and_warns_only_if_something_follows_it(root):
    root.execute("CREATE TIMESERIES root.lab.press.strokes INT32")
    assert confirmation_for(internal(root), "ALTER TIMESERIES root.lab.press.strokes SET DATA TYPE DOUBLE") is None
    root.execute("CREATE TIMESERIES root.plant.counter.n INT32")
    statement = "ALTER TIMESERIES root.plant.counter.n SET DATA TYPE INT64"
    question = confirmation_for(internal(root), statement).message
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


def test_a_float_that_becomes_a_double_asks_and_warns_with_an_example(root):
    root.execute("CREATE TIMESERIES root.floats.alone.f FLOAT")
    statement = "ALTER TIMESERIES root.floats.alone.f SET DATA TYPE DOUBLE"
    question = confirmation_for(internal(root), statement).message
    root.execute(statement)
    assert "-999.9 becomes -999.9000244" in question and "-999.9 becomes -999.9000244" in root.warning
    root.execute(statement)
    assert not root.warning


@pytest.mark.parametrize(
    ("item", "clauses", "is_refused"),
    [
        ("avg(f)", "WHERE f != -999.9 GROUP BY(1d)", True),
        ("avg(g)", "WHERE NOT (21.1 < level) GROUP BY(1d)", True),
        ("avg(f)", "WHERE * IN (1, 0.1) GROUP BY(1d)", True),
        ("avg(f)", "WHERE f != 16777217 GROUP BY(1d)", True),
        ("avg(f)", "GROUP BY(1d) HAVING max_value(f) > 21.1", True),
        ("sum(CASE WHEN abs(f) BETWEEN 0 AND 0.1 THEN 1 END)", "GROUP BY(1d)", True),
        ("avg(f)", "WHERE f != -999.5 AND f > 3 AND g != -999.9 GROUP BY(1d) HAVING avg(f) > 21.1", False),
        ("avg(f * 0.1)", "WHERE CAST(f AS FLOAT) != -999.9 GROUP BY(1d)", False),
        ("avg(f)", "WHERE f != NaN GROUP BY(1d)", False),
        ("avg(f)", "WHERE f + 999.9 != 0 AND f * 0.1 > 2.1 GROUP BY(1d)", False),
    ],
)
def test_a_float_stays_while_a_query_compares_it_with_a_rounded_constant(root, request, item, clauses, is_refused):
    name = f"d{abs(hash(request.node.name))}"
    root.execute_batch([f"CREATE TIMESERIES root.floats.{name}.{each} FLOAT" for each in ("f(level)", "g")])
    root.execute(f"CREATE CQ {name} BEGIN SELECT {item} INTO root.out.{name}(v) FROM root.floats.{name} {clauses} END")
    statement = f"ALTER TIMESERIES root.floats.{name}.f SET DATA TYPE DOUBLE"
    if is_refused:
        with pytest.raises(RequestError, match=rf"query {name} compares .* AS FLOAT\) .* Nothing was changed"):
            root.execute(statement)
    else:
        root.execute(statement)
    root.execute(f"DROP CQ {name}")


def test_a_comparison_in_a_further_tier_counts_and_the_advised_cast_keeps_its_meaning(root):
    root.insert_tablet("root.tiers.raw", ["f"], ["FLOAT"], [1, 2], [[-999.9, 21.0]])
    root.execute("CREATE TIMESERIES root.tiers.low.f FLOAT")
    root.execute("CREATE CQ low BEGIN SELECT min_value(f) INTO root.tiers.low(f) FROM root.tiers.raw GROUP BY(1h) END")
    create = "CREATE CQ mean BEGIN SELECT avg(f) INTO root.tiers.mean(f) FROM root.tiers.low WHERE {} GROUP BY(1d) END"
    statement = "ALTER TIMESERIES root.tiers.raw.f SET DATA TYPE DOUBLE"
    root.execute(create.format("f != -999.9"))
    with pytest.raises(RequestError, match=r"query mean compares root\.tiers\.low\.f with -999\.9"):
        root.execute(statement)
    root.execute_batch(["DROP CQ mean", create.format("CAST(f AS FLOAT) != -999.9"), statement])
    root.insert_tablet("root.tiers.raw", ["f"], ["DOUBLE"], [3], [[-999.9]])
    assert [(2, 21)] == list(root.query("SELECT f FROM root.tiers.raw WHERE CAST(f AS FLOAT) != -999.9"))
    root.execute_batch(["DROP CQ mean", "DROP CQ low"])


def test_a_pipe_widens_no_float_that_a_query_of_its_centre_compares(node, root):
    def send_and_get_type():
        send_once(node.client_address, "floats", "root.edge", "root.centre")
        with root.query("SELECT f FROM root.centre.d") as result:
            return result.type_names[0]

    root.insert_tablet("root.edge.d", ["f"], ["FLOAT"], [1], [[-999.9]])
    assert "FLOAT" == send_and_get_type()
    select = "SELECT avg(f) INTO root.out.centre(f) FROM root.centre.d WHERE f != -999.9 GROUP BY(1d)"
    root.execute(f"CREATE CQ centre BEGIN {select} END")
    root.execute("ALTER TIMESERIES root.edge.d.f SET DATA TYPE DOUBLE")
    assert "FLOAT" == send_and_get_type()
    root.execute("DROP CQ centre")
    assert "DOUBLE" == send_and_get_type()


def test_a_user_learns_only_the_number_of_dependants_that_they_may_not_list(node, root):
    select = "SELECT avg(level) INTO root.out.own(f) FROM root.own.d WHERE level != 0.1 GROUP BY(1d)"
    root.execute_batch(
        [
            "CREATE USER fitter 'long secret'",
            "GRANT WRITE_SCHEMA ON root.** TO USER fitter",
            "CREATE TIMESERIES root.own.d.f(level) FLOAT",
            f"CREATE CQ secret BEGIN {select} END",
        ]
    )
    delete = "DELETE FROM root.plant.** WHERE time >= 0 AND time < 5"
    with Session([node.client_address], user="fitter", password="long secret", dialect="current") as fitter:
        fitter.execute(delete)
        for text in (fitter.warning, " ".join(effects(fitter, delete))):
            assert "in its time range: 2 that you may not list" in text
            assert "at their centres, too: 2 that you may not list" in text
        (of_pipe,) = effects(fitter, "ALTER TIMESERIES root.ulm.pump.bar SET DATA TYPE INT64")
        assert of_pipe.startswith("a pipe that you may not list writes the series, and")
        with pytest.raises(RequestError, match="a continuous query that you may not list compares") as refused:
            fitter.execute("ALTER TIMESERIES root.own.d.f SET DATA TYPE DOUBLE")
        assert "secret" not in str(refused.value)
        fitter.execute("ALTER TIMESERIES root.own.d.f UPSERT ALIAS=height")
        assert "no longer read it: 1 that you may not list" in fitter.warning

        root.execute("GRANT USE_CQ ON root.** TO USER fitter")
        root.execute("GRANT READ_DATA ON root.plant.** TO USER fitter")
        of_queries, of_pipes = effects(fitter, delete)
        assert "in its time range: daily, hourly." in of_queries
        assert of_pipes.endswith("at their centres, too: raw, and 1 that you may not list")
    root.execute("DROP CQ secret")


def test_statements_on_databases_and_users_name_no_dependant_that_the_user_may_not_list(node, root):
    root.execute_batch(
        [
            "CREATE USER keeper 'long secret'",
            "GRANT MANAGE_DATABASE, MANAGE_USER ON root.** TO USER keeper",
            "CREATE USER author 'long secret'",
            "GRANT ALL ON root.** TO USER author",
            "CREATE TIMESERIES root.kept.d.f FLOAT",
        ]
    )
    with Session([node.client_address], user="author", password="long secret") as author:
        author.execute(
            "CREATE CQ secret_cq BEGIN SELECT avg(f) INTO root.out.kept(f) FROM root.kept.d GROUP BY(1y) END"
        )
    send_once(node.client_address, "secret_pipe", "root.kept", "root.kept_copy")
    root.execute("INSERT INTO root.kept.d(time, f) VALUES (now() - 1000d, 1)")
    with Session([node.client_address], user="keeper", password="long secret") as keeper:
        with pytest.raises(RequestError, match="a continuous query that you may not list would lose") as refused:
            keeper.execute("SET TTL TO root.kept 1h")
        assert "secret" not in str(refused.value)
        for statement in ("SET TTL TO root.kept 900d", "DROP USER author", "DROP DATABASE root.kept"):
            keeper.execute(statement)
            assert ": 1 that you may not list" in keeper.warning
            assert "secret" not in keeper.warning
    root.execute("DROP CQ secret_cq")
