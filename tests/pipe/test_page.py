"""The examples of docs/pipes.md work. Each needs two clusters, and a sender does not exit by itself."""

import pytest

from tests.certificates import issued
from tests.nodes.rig import IP
from tests.pipe.rig import EIGHT, SOURCE, TARGET, Command, sending, site
from tests.process.conftest import wait_for
from tests.project.pages import PROJECT, blocks_in, missing_line
from tests.project.plant import recipe
from tests.project.tagged_examples import tagged_examples

pytestmark = pytest.mark.process

PAGE = PROJECT / "docs" / "pipes.md"


def example(tag):
    (found,) = tagged_examples(PAGE, tag)
    return found


def test_each_example_has_a_test():
    """tests/package/test_plant.py follows the recipe for the service."""
    service = recipe(PAGE.name, "A pipe as a service")
    blocks = [block for block in blocks_in(PAGE.read_text()) if block not in service]
    tags = {block.options[-1] for block in blocks if block.language != "text"}
    assert {"first", "proof", "mend", "centre", "station", "stations", "standby", "over", "rescue", "back"} == tags


def test_a_pipe_sends_the_history_and_verify_names_what_is_missing(tmp_path):
    with site(tmp_path / "edge", SOURCE) as edge, site(tmp_path / "centre", TARGET) as centre:

        def typed(tag):
            return example(tag).code.replace("EDGE:6667", edge.nodes).replace("CENTRE:6667", centre.nodes)

        edge.put("press.bar", range(EIGHT - 5_000, EIGHT + 5_000, 1_000))
        with sending(tmp_path, typed("first")):
            wait_for(lambda: edge.content() == centre.content(), "the history has arrived")
        assert [["STOPPED"]] * 2 == [[row["State"] for row in each.rows("SHOW PIPES")] for each in (edge, centre)]
        centre.delete("press.bar", EIGHT, EIGHT + 2_000)
        assert missing_line(example("proof").expected, Command(tmp_path, typed("proof")).ends_with(1)) is None


def test_the_recipe_for_differing_sides_adds_missing_points_and_overwrites_nothing(tmp_path):
    with site(tmp_path / "edge", SOURCE) as edge, site(tmp_path / "centre", TARGET) as centre:
        commands = example("mend").code.replace("EDGE:6667", edge.nodes).replace("CENTRE:6667", centre.nodes)
        drop, send = commands.splitlines()
        edge.put("press.bar", [1_000, 2_000, 3_000])
        edge.put("pump.rpm", [1_000])
        Command(tmp_path, send).ends_with(0)
        centre.delete("press.bar", 1_000, 1_000)
        centre.execute(f"DELETE TIMESERIES {TARGET}.pump.rpm")
        centre.put("press.bar", [3_000, 4_000], 2.5)

        Command(tmp_path, drop).ends_with(0)
        assert "SHOW PIPE LOSSES" in Command(tmp_path, send).ends_with(1)
        assert edge.content() | {("press.bar", 3_000): 2.5, ("press.bar", 4_000): 2.5} == centre.content()


@pytest.mark.long
def test_a_station_sends_over_tls_with_few_rights(tmp_path):
    files = issued(tmp_path, "certificate", IP)
    (tmp_path / "centre-ca.pem").symlink_to(files["ca_file"])
    with site(tmp_path / "edge", SOURCE) as edge, site(tmp_path / "centre", TARGET, files) as centre:
        for session, tag in ((centre, "centre"), (edge, "station")):
            for statement in example(tag).code.splitlines():
                session.execute(statement)
        edge.put("press.bar", [EIGHT])
        passwords = {"IOTDB_PASSWORD": "another-password", "IOTDB_TO_PASSWORD": "a-long-password"}
        line = example("stations").code.replace("centre.example:6667", centre.nodes)
        with sending(tmp_path, line, IOTDB_NODE=edge.nodes, **passwords) as sender:
            wait_for(lambda: edge.content() == centre.content(), "the history has arrived")
        assert not any(password in sender.output for password in passwords.values())


@pytest.mark.long
def test_a_standby_takes_over_and_hands_back_and_no_point_is_lost(tmp_path):
    with site(tmp_path / "main", SOURCE) as main, site(tmp_path / "standby", SOURCE) as standby:

        def lines(tag):
            return (
                example(tag).code.replace("MAIN:6667", main.nodes).replace("STANDBY:6667", standby.nodes).splitlines()
            )

        def run(lines):
            for line in lines:
                Command(tmp_path, line).ends_with(0)

        main.put("press.bar", range(0, 10_000, 1_000))
        with sending(tmp_path, *lines("standby")):
            main.wait_until_delivered()
        main.put("press.bar", [10_000, 11_000])
        run(lines("over"))
        standby.put("press.bar", [12_000, 13_000], 2.5)
        standby.put("pump.rpm", [12_000], 2.5)
        assert "was dropped at the centre" in Command(tmp_path, *lines("standby")).ends_with(2)

        run(lines("rescue"))
        run(lines("back")[:1])
        standby.put("press.bar", [0, 14_000], 3.5)
        standby.delete("press.bar", 1_000, 1_000)
        run(lines("back")[1:])
        expected = {("press.bar", at): 1.5 for at in range(2_000, 12_000, 1_000)} | {("pump.rpm", 12_000): 2.5}
        expected |= {("press.bar", at): value for at, value in {12_000: 2.5, 13_000: 2.5, 0: 3.5, 14_000: 3.5}.items()}
        assert expected == main.content()

        with sending(tmp_path, *lines("standby")):
            main.wait_until_delivered()
            main.delete("pump.rpm", 0, 12_000)
            main.wait_until_delivered()
        assert main.content() == standby.content()
        for each in (main, standby):
            (job,) = each.rows("SHOW JOBS")
            assert ("standby", True) == (job["Name"], "points=0" in job["Counts"].split(", "))
