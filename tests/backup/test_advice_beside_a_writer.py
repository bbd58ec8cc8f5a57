"""Advice about a series or database that is in the way costs no point of a collector that keeps writing."""

import re

import pytest

from tests.project.collector import Collector
from tests.project.pages import PROJECT
from tests.project.tagged_examples import tagged_examples

pytestmark = pytest.mark.slow

DESTRUCTIVE = re.compile(r"\b(delete|drop|remove)\b", re.IGNORECASE)
TANK = "root.plant.tank"


def levels(server, device=TANK):
    return dict(server.sql(f"SELECT level FROM {device}"))


def test_an_import_of_decimals_into_whole_numbers(server, tmp_path):
    server.sql(f"CREATE TIMESERIES {TANK}.level INT64 ATTRIBUTES(unit=cm)")
    file = tmp_path / "levels.csv"
    file.write_text(f"Time,{TANK}.level\n1700000000000,7.5\n")
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        advice = server.refusal("import", file)
        assert not DESTRUCTIVE.search(advice)
        server.sql(re.search("'(ALTER .*?)'", advice)[1])
        server.run("import", file)
        collector.wait_for_a_row()
    assert {1700000000000: 7.5} | dict.fromkeys(collector.times["level"], 9) == levels(server)
    assert '{"unit":"cm"}' in server.sql(f"SHOW TIMESERIES {TANK}.level")[0]


@pytest.mark.parametrize("options", [[], ["--merge"]])
def test_a_restore_of_a_series_that_has_another_type_now(server, tmp_path, options):
    server.sql(f"INSERT INTO {TANK}(time, level) VALUES (1, 'full')")
    server.run("backup", tmp_path / "backup")
    server.sql(f"DELETE TIMESERIES {TANK}.level")
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        advice = server.refusal("restore", tmp_path / "backup", *options)
        assert not DESTRUCTIVE.search(advice)
        assert "--as" in advice
        server.run("restore", tmp_path / "backup", "--database", "root.plant", "--as", "root.plant_old")
        collector.wait_for_a_row()
    assert {1: "full"} == levels(server, "root.plant_old.tank")
    assert dict.fromkeys(collector.times["level"], 9) == levels(server)


def test_creating_a_database_again_keeps_its_points_and_labels(server):
    save, create, restore = tagged_examples(PROJECT / "docs" / "older-releases.md", "leftover")
    server.sql(
        f"CREATE TIMESERIES {TANK}.level(height) INT32 ATTRIBUTES(unit=cm)",
        "CREATE TIMESERIES root.plant.hall.pump.unused DATE",
        f"INSERT INTO {TANK}(time, level) VALUES (1, 7)",
    )
    series = sorted(server.sql("SHOW TIMESERIES root.plant.**"))
    assert {(0, 0)} == {row[2:] for row in server.sql(*save.code.splitlines())}
    server.sql(*create.code.splitlines())
    collector = Collector(TANK, {"level": "9"})
    with collector.running(server.node):
        assert {(0, 0)} == {row[2:] for row in server.sql(*restore.code.splitlines())}
    assert {1: 7} | dict.fromkeys(collector.times["level"], 9) == levels(server)
    assert series == sorted(server.sql("SHOW TIMESERIES root.plant.**"))
