"""The examples of docs/pipes.md and docs/standby.md work. Each needs two clusters, and stops its own sender."""

import pytest

from iotdb_cluster.health.pipe_checks import drop_advice
from tests.apps.pipe.rig import EIGHT, SOURCE, TARGET, Command, Site, pipe_line, sending, site
from tests.certificates import issued
from tests.nodes.rig import IP
from tests.process.conftest import wait_for
from tests.project.pages import PROJECT, blocks_in, missing_line
from tests.project.plant import recipe
from tests.project.tagged_examples import tagged_examples
from tests.sim.cluster.two_sites import saved_points

pytestmark = pytest.mark.process

PAGES = [PROJECT / "docs" / name for name in ("pipes.md", "standby.md")]


def example(tag):
    (found,) = [each for page in PAGES for each in tagged_examples(page, tag)]
    return found


@pytest.fixture
def typed(edge, centre):
    """Gives an example with the real addresses."""
    return lambda tag: example(tag).code.replace("EDGE:6667", edge.nodes).replace("CENTRE:6667", centre.nodes).strip()


def test_each_example_has_a_test():
    """tests/package/test_plant.py follows the recipe for the service."""
    service = recipe("pipes.md", "A pipe as a service")
    blocks = [block for page in PAGES for block in blocks_in(page.read_text()) if block not in service]
    tags = {block.options[-1] for block in blocks if block.language != "text"}
    of_stations = {"first", "overwrite", "undo", "aside", "make-way", "proof", "mend", "centre", "station", "stations"}
    assert of_stations | {"standby", "over", "rescue", "turn", "back"} == tags


def test_a_pipe_sends_the_history_and_a_repair_sends_what_verify_finds_missing(edge, centre, typed, tmp_path):
    edge.put("press.bar", range(EIGHT - 5_000, EIGHT + 5_000, 1_000))
    centre.count_by_hour()
    with sending(tmp_path, typed("first")):
        wait_for(lambda: edge.content() == centre.content(), "the history has arrived")
    assert [["STOPPED"]] * 2 == [[row["State"] for row in each.rows("SHOW PIPES")] for each in (edge, centre)]
    Command(tmp_path, f"{typed('first')} --once --deletes").ends_with(0)
    centre.delete("press.bar", EIGHT, EIGHT + 2_000)
    centre.put("press.bar", [7])
    said = Command(tmp_path, typed("proof")).ends_with(1)
    assert (None, True) == (missing_line(example("proof").expected, said), "--repair" in said)

    expected = edge.content() | {("press.bar", 7): 1.5}
    with edge.collecting("press.bar") as collected:
        Command(tmp_path, f"{typed('mend')} --deletes").ends_with(0)
    assert expected.items() <= centre.content().items() <= (expected | collected).items()
    centre.wait_for_counts(centre.content())


@pytest.mark.long
def test_overwrite_lets_the_edge_win_and_can_be_undone_with_each_type_and_label(edge, centre, typed, tmp_path):
    columns = "`a.b` DOUBLE, `Time` FLOAT, `1` INT64, day DATE, at TIMESTAMP, note TEXT, raw BLOB, flag BOOLEAN"
    insert = "INSERT INTO {}.`ü b`(time, `a.b`, `Time`, `1`, day, at, note, raw, flag) ALIGNED VALUES (-5, {})"
    for side, values in (
        (edge, "1, 1, 1, '2020-01-01', 1, 'a', X'01', true"),
        (centre, "-0.0, 0.1, 9007199254740993, '2024-02-29', 77, '', X'00ff', false"),
    ):
        side.execute(f"CREATE ALIGNED TIMESERIES {side.database}.`ü b`({columns})")
        side.execute(insert.format(side.database, values))
    for series, at_edge, at_centre in (("press.bar", 1.5, float("nan")), ("pump.bar", "a", "n/a")):
        edge.put(series, [1, 2], at_edge)
        centre.put(series, [1, 2], at_centre)
    centre.execute(f"ALTER TIMESERIES {TARGET}.press.bar UPSERT ALIAS=`p 1` TAGS('a b'='it''s;') ATTRIBUTES(k='x\ny')")

    def state_of_centre():
        points = {point: repr(value) for point, value in centre.content().items() if point[0] != "meter.kwh"}
        return points, centre.rows(f"SHOW TIMESERIES {TARGET}.press.*")

    before = state_of_centre()
    centre.count_by_hour()
    with edge.collecting("meter.kwh"):
        assert "--overwrite DIRECTORY" in Command(tmp_path, f"{typed('first')} --once --deletes").ends_with(1)
        assert before == state_of_centre()
        said = Command(tmp_path, f"{typed('overwrite')} --deletes").ends_with(0)
        assert "saved 12 values of the centre in replaced" in said
    Command(tmp_path, f"{typed('first')} --once --deletes").ends_with(0)
    Command(tmp_path, typed("proof")).ends_with(0)

    for line, status in zip(typed("undo").splitlines(), (0, 0, 1), strict=True):
        Command(tmp_path, line).ends_with(status)
    assert before == state_of_centre()
    # The first window of a query begins in 1970.
    centre.wait_for_counts([(series, at) for series, at in centre.content() if at >= 0])


@pytest.mark.long
def test_the_advice_for_a_left_out_series_keeps_the_history_of_the_centre(edge, centre, typed, tmp_path):
    edge.execute(f"CREATE TIMESERIES {SOURCE}.press.bar BOOLEAN")
    edge.put("press.bar", [1, 2, 3], True)
    with sending(tmp_path, f"{typed('first')} --every 200ms --deletes") as sender:
        edge.wait_until_delivered()
        history = centre.content()
        centre.count_by_hour()
        centre.wait_for_counts(history)
        edge.execute(f"DELETE TIMESERIES {SOURCE}.press.bar")
        with edge.collecting("press.bar") as collected:
            sender.wait_for("pipe_series_left_out")
            _, (counts,), _ = [centre.rows(statement) for statement in typed("aside").splitlines()]
            assert [3, 3] == list(counts.values())
            centre.execute(typed("make-way"))
            wait_for(centre.content, "the series is sent again", 120)
        edge.wait_until_delivered()
    with Site(centre.addresses, "root.archive") as archive:
        assert (history, collected) == (archive.content(), centre.content())
    centre.wait_for_counts(history | collected)


@pytest.mark.long
def test_a_backup_before_drop_pipe_has_the_unsent_points_that_then_expire(centre, tmp_path):
    """`pipe_lagging` and `job_silent` give this advice, too."""
    with site(tmp_path / "edge", SOURCE, ttl_check_interval_ms=1_000) as edge:
        edge.put("press.bar", [1])
        Command(tmp_path, pipe_line(edge.nodes, centre.nodes, "--once --deletes")).ends_with(0)
        edge.put("press.bar", [2, 3])
        history = edge.content()
        edge.count_by_hour()
        edge.execute(f"SET TTL TO {SOURCE}.press 3600000ms")
        with edge.collecting("meter.kwh") as collected:
            wait_for(lambda: ("press.bar", 1) not in edge.content(), "the sent point expires")
            Command(tmp_path, f"iotdb-cluster backup saved --node {edge.nodes}").ends_with(0)
            edge.execute(drop_advice("ulm").partition("and run ")[2])
        wait_for(lambda: collected == edge.content(), "the unsent points expire")
        edge.wait_for_counts(history | collected)
        assert [("press.bar", 1)] == list(centre.content())
    with site(tmp_path / "restored", SOURCE) as restored:
        Command(tmp_path, f"iotdb-cluster restore saved --without-ttl --node {restored.nodes}").ends_with(0)
        assert {("press.bar", 2), ("press.bar", 3)} <= restored.content().keys()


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
        main.put("old.bar", [0])
        for each in (main, standby):
            each.count_by_hour()
        with sending(tmp_path, *lines("standby")):
            main.wait_until_delivered()
        for each in (main, standby):
            each.wait_for_counts(main.content())
        main.put("press.bar", [10_000, 11_000])
        main.execute(f"DELETE TIMESERIES {SOURCE}.old.bar")
        assert "the centres of these pipes keep the series: standby" in main.warning
        run(lines("over"))
        standby.put("press.bar", [2_000, 12_000, 13_000], 2.5)
        standby.put("pump.rpm", [12_000], 2.5)
        assert "was dropped at the centre" in Command(tmp_path, *lines("standby")).ends_with(2)

        with standby.collecting("meter.kwh") as collected:
            _, compared = [Command(tmp_path, line).ends_with(1) for line in lines("rescue")]
            assert "root.plant.old.bar is only at the centre" in compared
            run([f"iotdb-cluster export {SOURCE}.old.bar old.parquet --node {standby.nodes}"])
            standby.execute(f"DELETE TIMESERIES {SOURCE}.old.bar")
            run(lines("turn"))
        assert {("press.bar", 2_000, 1.5)} == saved_points(tmp_path / "replaced-at-main")
        standby.put("press.bar", [0, 14_000], 3.5)
        standby.delete("press.bar", 1_000, 1_000)
        run(lines("back"))
        expected = {("press.bar", at): 1.5 for at in range(2_000, 12_000, 1_000)} | {("pump.rpm", 12_000): 2.5}
        expected |= {("press.bar", at): value for at, value in {12_000: 2.5, 13_000: 2.5, 0: 3.5, 14_000: 3.5}.items()}
        assert expected | collected | {("press.bar", 2_000): 2.5} == main.content()

        with sending(tmp_path, *lines("standby")):
            main.wait_until_delivered()
            main.delete("pump.rpm", 0, 12_000)
            main.wait_until_delivered()
        assert main.content() == standby.content()
        for each in (main, standby):
            each.wait_for_counts(main.content() | {("old.bar", 0): 1.5})
            (job,) = each.rows("SHOW JOBS")
            assert ("standby", True) == (job["Name"], "points=0" in job["Counts"].split(", "))
