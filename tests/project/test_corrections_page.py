"""The recipes of docs/corrections.md, word for word, beside a collector that stops only where the page says so."""

import json
import re
from functools import partial

import pytest
from structlog.testing import capture_logs

from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.identity import address_text
from tests.nodes.rig import CALM, new_nodes, one_node, running, wait_for, wait_until_settled
from tests.project.collector import Collector
from tests.project.followers import CENTRE, HOUR_MS, points_below, quick_queries, send_once
from tests.project.pages import FENCED, PROJECT, Reader, examples_of
from tests.project.tagged_examples import tagged_examples

PAGE = PROJECT / "docs" / "corrections.md"
OLD, NEW = "root.plant.pmup", "root.plant.pump"
MARCH_1, MARCH_5, MARCH_6 = (1_709_251_200_000 + days * 86_400_000 for days in (0, 4, 5))
INSTRUCTIONS = {
    "Stop the collectors of this series": {"bar": "4.5"},
    "Start the collectors with the new type": {"bar": "4.5", "running": "true"},
}
"""What the collector writes to the new device after each sentence."""
LATE_RESULT = f"INSERT INTO root.hourly.pump(time, running) VALUES ({MARCH_1}, 1)"
"""What a run of the continuous query stores if it has read its window just before the series were deleted."""


def steps():
    """The statements of each block after the sample data, with the text before that block."""
    text = PAGE.read_text()
    end = text.index("\n## ")
    for block in FENCED.finditer(text, end):
        if block[1] == "sql" and "skip" not in block[2]:
            yield text[end : block.start()], block[3].splitlines()
        end = block.end()


def has_run(session, statements):
    """Run statements until one fails because its series exists, and tell whether none did."""
    try:
        for statement in statements:
            session.execute(statement)
    except RequestError as error:
        if "already exist" not in error.message:
            raise
        return False
    return True


def follow_the_page(session, collector, send):
    for prose, statements in steps():
        for sentence, values in INSTRUCTIONS.items():
            if sentence in prose:
                collector.switch(NEW, values)
        if "If a series already exists" in prose:
            session.execute(statements[0])
            session.execute(LATE_RESULT)
            assert not has_run(session, statements[1:])
            wait_for(partial(has_run, session, statements), "no query stores a result meanwhile")
            # The pipe would leave out the series with the new type, as the page says.
            session.execute(f"DELETE TIMESERIES {CENTRE}.pump.running")
            continue
        for statement in statements * (2 if "You can repeat this block" in prose else 1):
            rows = list(session.execute(statement) or ())
            if statement.startswith("EXPLAIN CHANGES") and "FROM root.hourly" in statement:
                wait_for(partial(is_saved_again, session, statement), "the query stores no result meanwhile")
            elif statement.startswith("EXPLAIN CHANGES DELETE"):
                assert ("this deletes 1 point of 1 series",) == rows[0]
            elif statement.startswith("EXPLAIN CHANGES"):
                assert {(0, 0)} == {row[2:] for row in rows}, statement
            collector.wait_for_a_row()
        if "DELETE FROM" in statements[0] or "* 10" in statements[0]:
            send()
        if statements[0].startswith("CREATE DATABASE"):
            # Somebody who begins again must not overwrite the saved copy.
            with pytest.raises(RequestError, match="already"):
                session.execute(statements[0])


def is_saved_again(session, comparison):
    """The page says to repeat a copy of results until its comparison agrees."""
    if {(0, 0)} == {row[2:] for row in session.execute(comparison)}:
        return True
    list(session.execute(comparison.removeprefix("EXPLAIN CHANGES ")))
    return False


def last_values(points):
    """What the query of the page must store for these points."""
    return {(series, time - time % HOUR_MS): points[series, time] for series, time in sorted(points)}


def labels_of(session, device):
    with session.query(f"SHOW TIMESERIES {device}.*") as result:
        places = [result.columns.index(name) for name in ("Alias", "Tags", "Attributes")]
        return {row[0].removeprefix(device): [row[place] for place in places] for row in result}


@pytest.mark.slow
@pytest.mark.parametrize("node_count", [1, pytest.param(3, marks=pytest.mark.long)])
def test_the_recipes_keep_every_point_and_label(tmp_path, node_count):
    with running(new_nodes(tmp_path, node_count, replica_num=min(node_count, 2), **CALM)) as nodes, quick_queries():
        wait_until_settled(nodes)
        with Session([nodes[0].client_address], dialect="current", time_zone="UTC") as session:
            session.execute(f"CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM={node_count}")
            session.execute_batch(
                [f"SET TTL TO {database} INF" for database in ("root.plant", "root.hourly.**", f"{CENTRE}.**")]
            )
            session.execute("SET TTL TO root.** 1d")
            session.execute_batch(examples_of(PAGE)[0].code.splitlines())
            labels = labels_of(session, OLD)
            send = partial(send_once, nodes[0].client_address, "copy", "root.plant", CENTRE)
            send()
            history = points_below(session, "root.plant")
            wait_for(lambda: last_values(history) == points_below(session, "root.hourly"), "the results are there")
            collector = Collector(OLD, {"bar": "4.5", "running": "1"})
            with collector.running(nodes[-1]), capture_logs() as logs:
                collector.switch(NEW, {"bar": "4.5", "running": "1"})
                rename = next(example for example in examples_of(PAGE) if "iotdb-cluster rename" in example.code)
                Reader(tmp_path, {}, {"IOTDB_NODE": address_text(nodes[0].client_address)}).run(rename)
                follow_the_page(session, collector, send)

            pressures = {MARCH_1: 3.5, MARCH_5: 2.5} | dict.fromkeys(collector.times["bar"], 4.5)
            states = {MARCH_1: True, MARCH_5: False, MARCH_6: True} | dict.fromkeys(collector.times["running"], True)
            assert list(pressures.items()) == list(session.query(f"SELECT bar FROM {NEW}"))
            assert list(states.items()) == list(session.query(f"SELECT running FROM {NEW}"))
            assert labels == labels_of(session, NEW)
            assert [NEW] == [row[0] for row in session.query("SHOW DEVICES root.plant.**")]

            points = points_below(session, "root.plant")
            wait_for(lambda: last_values(points) == points_below(session, "root.hourly"), "the results have followed")
            assert () == send()
            # The centre keeps the old path, but the DELETE has reached it there, too.
            assert -9999 == history.pop(("pmup.bar", MARCH_6))
            assert history | points == points_below(session, CENTRE)

    (tmp_path / "journal").write_text("\n".join(json.dumps(line, default=str) for line in logs))
    (search,) = tagged_examples(PAGE.with_name("security-reference.md"), "audit")
    found = Reader(tmp_path, {"journalctl -u iotdb-cluster -o cat": "cat journal"}, {}).run(search)
    deletions = {
        statement for _, statements in steps() for statement in statements if re.match("DELETE .*root.plant", statement)
    }
    assert deletions <= {json.loads(line)["statement"] for line in found.splitlines()}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("corrections")) as started:
        with Session([started.client_address], dialect="current") as session:
            session.execute_batch(examples_of(PAGE)[0].code.splitlines())
        yield started


@pytest.mark.parametrize("dialect", ["current", "2020"])
@pytest.mark.parametrize(
    ("statement", "heading"),
    [
        (f"ALTER TIMESERIES {OLD}.bar RENAME TO {NEW}.bar", "Rename or move a device"),
        (f"ALTER TIMESERIES {OLD}.bar RENAME TO psi", "Rename or move a device"),
        (f"ALTER DEVICE {OLD} RENAME TO {NEW}", "Rename or move a device"),
        ("ALTER DATABASE root.plant RENAME TO root.works", "Rename or move a device"),
        (f"RENAME TIMESERIES {OLD}.bar TO {NEW}.bar", "Rename or move a device"),
        (f"UPDATE {OLD} SET bar = bar * 10", "Correct a factor"),
        (f"SELECT bar * 10 INTO {OLD}(bar) FROM {OLD}", "Correct a factor"),
        (f"ALTER TIMESERIES {OLD}.bar SET DATA TYPE TEXT", "Change a type"),
    ],
)
def test_an_error_names_its_recipe(node, dialect, statement, heading):
    citation = re.escape(f'"{heading}" in docs/{PAGE.name}')
    with Session([node.client_address], dialect=dialect) as session, pytest.raises(RequestError, match=citation):
        session.execute(statement)
    assert f"\n## {heading}\n" in PAGE.read_text()


def test_strings_become_numbers_without_their_marks(node):
    (example,) = tagged_examples(PAGE, "strings")
    with Session([node.client_address], dialect="current") as session:
        session.insert_tablet("root.saved_type.pump", ["flow"], ["TEXT"], [1, 2, 3, 4], [["2", "n/a", "21.50", ""]])
        assert [(1, "2", 2.0), (3, "21.50", 21.5)] == list(session.query(example.code.strip()))
