"""A saved query keeps working when the first live line arrives, and on the tables of results."""

import pytest

from iotdb_cluster.server.requests.into.select_into import SelectInto
from tests.apps.standard_sql.engine.rig import opened
from tests.nodes.rig import ALONE, new_nodes, one_node, running, wait_for


def test_the_column_device_stays_when_tags_arrive(database):
    database.execute("INSERT INTO $.pv.a(time, p) VALUES (1, 3)")
    query, expected = "SELECT device, sum(p) FROM pv GROUP BY 1", [(f"root.{database.name}.pv.a", 3)]
    assert ["time", "device", "p"] == list(database.columns("pv"))
    assert expected == database.rows(query)
    database.session.tag_keys(f"root.{database.name}.pv", ["inverter"])
    assert ["time", "inverter", "p", "device"] == list(database.columns("pv"))
    assert expected == database.rows(query)


def test_a_tag_or_field_keeps_the_name_device(database):
    database.session.tag_keys(f"root.{database.name}.disk", ["device"])
    database.execute(
        "INSERT INTO $.disk.sda(time, free) VALUES (1, 3)", "INSERT INTO $.log(time, Device) VALUES (1, 4)"
    )
    assert [("sda", 3)] == [row[1:] for row in database.rows("SELECT * FROM disk")]
    assert [(4,)] == database.rows("SELECT device FROM log")
    assert ["time", "Device"] == list(database.columns("log"))


def write_sources(database):
    database.session.tag_keys(f"root.{database.name}.cpu", ["host"])
    database.session.tag_keys(f"root.{database.name}.disk", ["path"])
    database.execute(
        "INSERT INTO $.cpu.h1(time, v) VALUES (1000, 1)",
        "INSERT INTO $.`cpu,zone`.z1(time, v) VALUES (1000, 2)",
        "INSERT INTO $.disk.p1(time, v) VALUES (1000, 3)",
    )


def test_a_copy_has_the_tag_columns_of_its_source(database):
    write_sources(database)
    database.execute("SELECT ** INTO $_copy.::(::) FROM $", "SELECT v INTO $.older.::(::) FROM $.cpu.*")
    query = f"SELECT host, zone, v FROM {database.name}_copy.cpu ORDER BY v"
    assert [("h1", None, 1), (None, "z1", 2)] == database.rows(query)
    assert [("h1", 1)] == database.rows("SELECT host, v FROM older")


@pytest.mark.parametrize(
    "copy",
    [
        "SELECT v INTO $.copy.total(::) FROM $.cpu.h1",
        "SELECT v INTO $.copy.cpu.h1(::) FROM $.cpu.h1",
        "SELECT v INTO $.copy.::(::) FROM $.cpu.*, $.disk.*",
    ],
)
def test_a_copy_with_other_levels_gets_no_tag_columns(database, copy):
    write_sources(database)
    database.execute(copy)
    assert ["time", "device", "v"] == list(database.columns("copy"))


QUERY = "CREATE CQ daily BEGIN SELECT avg(**) INTO root.daily.::(::) FROM $ GROUP BY(1d) END"


def result_columns(database, name):
    table = database.engine.tables("daily").get(name)
    return [] if table is None else table.schema.names


def test_the_results_of_a_continuous_query_have_the_tag_columns_of_their_source(tmp_path):
    with one_node(tmp_path) as node, opened(node, "raw") as raw:
        write_sources(raw)
        raw.execute(QUERY)
        wait_for(lambda: "host" in result_columns(raw, "cpu"), "the tag column")
        assert [("h1", 1), (None, 2)] == raw.rows("SELECT host, avg(v) FROM daily.cpu GROUP BY 1 ORDER BY 2")


@pytest.mark.slow
def test_earlier_results_get_their_tag_columns_before_the_next_window_ends(tmp_path, monkeypatch):
    async def store_none(*_):
        """Behave as the releases that stored no tag keys for results."""

    def is_at_rest(node):
        (query,) = node._process._node.cluster.state.continuous_queries.queries
        return query.first_pending > 1000 and not query.backlog.waiting

    nodes = new_nodes(tmp_path, 1, **ALONE)
    with monkeypatch.context() as patch, running(nodes) as (node,), opened(node, "raw") as raw:
        patch.setattr(SelectInto, "pass_on_tag_keys", store_none)
        write_sources(raw)
        raw.execute(QUERY)
        wait_for(lambda: result_columns(raw, "disk") and is_at_rest(node), "the results")
        assert "path" not in result_columns(raw, "disk")
    with running(nodes) as (node,), opened(node, "raw") as raw:
        wait_for(lambda: "path" in result_columns(raw, "disk"), "the tag column")
        assert [("p1", 3)] == raw.rows("SELECT path, v FROM daily.disk")
