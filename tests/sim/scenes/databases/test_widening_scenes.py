"""Pipes, continuous queries, moves and older releases meet a widened series."""

from unittest.mock import patch

import pytest

from iotdb_cluster.apps.backup.saved_rows import runs_in
from iotdb_cluster.errors import Unsupported
from iotdb_cluster.server.requests.widening import Widening
from iotdb_cluster.types.widening import ROUNDING_WATCH, WIDENED_FROM
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.query_scene import FINE_MS, QueryScene
from tests.sim.cluster.two_sites import SOURCE, TARGET, Site, TwoSites

pytestmark = pytest.mark.slow

ODD = 2**53 + 1
LEVEL = "tank.level"


def widen(scene, path):
    scene.sql(f"ALTER TIMESERIES {path} SET DATA TYPE DOUBLE")


def piped(centre=None):
    sites = TwoSites(centre=centre)
    sites.edge.sql(f"CREATE TIMESERIES {SOURCE}.{LEVEL} INT64 TAGS(unit=cm)")
    sites.edge.put(LEVEL, [10, 20], 7)
    sites.once()
    return sites


def test_a_pipe_widens_its_target_and_sends_no_point_again():
    sites = piped()
    sites.centre.put(LEVEL, [1], 3)
    widen(sites.edge, f"{SOURCE}.{LEVEL}")
    sites.edge.tag(LEVEL, "m")
    sites.edge.put(LEVEL, [50_000], 7.5)
    assert 1 == sites.once().counts.points
    assert "[3.0, 7.0, 7.0, 7.5]" == repr(list(sites.centre.content().values()))
    assert {LEVEL: "m"} == sites.centre.tags()
    assert not sites.verify()


@pytest.mark.long
@pytest.mark.parametrize("side", ["edge", "both"])
@pytest.mark.parametrize("calls", range(1, 9))
def test_a_widening_at_any_call_of_a_round_loses_nothing(side, calls):
    sites = piped()
    sites.edge.put(LEVEL, [20, 30], 8)
    sites.calls.clear()

    def widen_in_time(method):
        if len(sites.calls) == calls:
            for site in (sites.edge, sites.centre)[: 1 + (side == "both")]:
                widen(site, f"{site.database}.{LEVEL}")

    sites.fate = widen_in_time
    if sites.once().pipe.left_out:
        sites.once()  # The sender has seen the edge's old type and the centre's new one.
    assert [] == sites.edge.losses()
    assert {(LEVEL, 10): 7, (LEVEL, 20): 8, (LEVEL, 30): 8} == sites.centre.content()


def test_a_centre_that_cannot_follow_is_named_and_holds_the_expiry(monkeypatch):
    monkeypatch.setattr("iotdb_cluster.apps.pipe.schemas.ASK_AGAIN_S", 30)
    sites = piped(Site(TARGET, seed="centre"))
    sites.centre.put(LEVEL, [1], ODD)
    widen(sites.edge, f"{SOURCE}.{LEVEL}")
    sites.edge.put(LEVEL, [30], 7.5)

    def story():
        yield 5
        sites.edge.sql(f"SET TTL TO {SOURCE} 1h")
        yield 15
        assert f"{LEVEL} is DOUBLE, but INT64 at the centre" in str(sites.edge.rows("SHOW PIPES"))
        assert 7.5 == sites.edge.content()[LEVEL, 30]
        assert ODD == sites.centre.content()[LEVEL, 1]
        sites.centre.delete(LEVEL, 1, 1)
        yield 80

    sites.play(story())
    assert 7.5 == sites.centre.content()[LEVEL, 30]
    assert ({}, []) == (sites.edge.content(), sites.edge.losses())


def property_keys(site, directory):
    parts = BackupCalls(site).back_up(directory).databases[site.database]
    return {key for run in runs_in(parts) for series in run.measurements for key, _ in series.props}


@pytest.mark.parametrize("way", ["restore", "pipe"])
def test_a_copy_has_no_watch_but_knows_the_former_type(tmp_path, way):
    sites = TwoSites(centre=Site(TARGET, seed="centre"))
    for series in (LEVEL, "tank.watched"):
        sites.edge.sql(f"CREATE TIMESERIES {SOURCE}.{series} INT64")
        sites.edge.put(series, [10], 7)
    sites.edge.sql("FLUSH")
    widen(sites.edge, f"{SOURCE}.{LEVEL}")
    sites.edge.put(LEVEL, [20], 7.5)
    with patch.object(Widening, "_rounded_points", side_effect=Unsupported("died")), patch.object(Widening, "_cancel"):
        sites.edge.attempt(f"ALTER TIMESERIES {SOURCE}.tank.watched SET DATA TYPE DOUBLE", sites.edge.nodes[0])
    assert {WIDENED_FROM, ROUNDING_WATCH} == property_keys(sites.edge, tmp_path / "edge")
    if way == "restore":
        BackupCalls(sites.centre).restore(tmp_path / "edge", SOURCE, TARGET)
    else:
        sites.once()
    assert sites.edge.content() == sites.centre.content()
    assert {WIDENED_FROM} == property_keys(sites.centre, tmp_path / "centre")


def with_peaks():
    scene = QueryScene()
    for device in "ab":
        scene.sql(f"CREATE TIMESERIES root.raw.{device}.s INT64")
        scene.write(device, [scene.start], 7)
    peaks = "SELECT max_value(s) INTO root.fine.::(::) FROM root.raw.* GROUP BY(10s) ALIGN BY DEVICE"
    scene.sql(f"CREATE CQ fine BEGIN {peaks} END")
    scene.sql("CREATE CQ coarse BEGIN SELECT max_value(s) INTO root.coarse.a(s) FROM root.fine.a GROUP BY(1m) END")
    scene.come_to_rest()
    return scene


def test_a_chain_of_continuous_queries_widens_its_targets():
    scene = with_peaks()
    assert {scene.start: 7} == scene.points("root.coarse.a")
    widen(scene, "root.raw.a.s")
    scene.write("a", [scene.start + FINE_MS], 7.5)
    scene.write("b", [scene.start + FINE_MS], 8)
    scene.run_ms(90_000)
    results = [list(scene.points(f"root.{device}").values()) for device in ("fine.a", "fine.b", "coarse.a")]
    assert "[[7.0, 7.5], [7, 8], [7.5]]" == repr(results)
    assert [] == scene.problems()


def test_a_result_that_would_be_rounded_keeps_its_type_and_the_query_says_so():
    scene = with_peaks()
    scene.sql(f"INSERT INTO root.fine.b(time, s) VALUES (0, {ODD})")
    widen(scene, "root.raw.*.s")
    scene.write("a", [scene.start + FINE_MS], 7.5)
    scene.come_to_rest()
    assert {0: ODD, scene.start: 7} == scene.points("root.fine.b")
    assert 7.5 == scene.points("root.fine.a")[scene.start + FINE_MS]
    assert "left out: root.raw.b.s" in str(scene.rows("SHOW CQS"))


def test_old_files_move_with_their_buckets():
    scene = QueryScene(3)
    scene.sql("CREATE DATABASE root.raw WITH DATA_REGION_GROUP_NUM=1")
    for device in "abcdefgh":
        scene.sql(f"CREATE TIMESERIES root.raw.{device}.s INT32")
        scene.write(device, [1, 2], 7)
    scene.sql("FLUSH")
    for device in "abcde":
        widen(scene, f"root.raw.{device}.s")
        scene.write(device, [2], 7.5)
    scene.sql("ALTER DATABASE root.raw WITH DATA_REGION_GROUP_NUM=3")
    scene.run_ms(1_000)
    scene.balanced()
    assert 3 == len(scene.table.regions_of("root.raw"))
    scene.restart_all()
    assert scene.written == {device: scene.points(f"root.raw.{device}") for device in scene.written}
