"""A new version of the rules of a time zone gives no day of a continuous query a second result, and loses none."""

from datetime import timedelta, timezone
from unittest.mock import PropertyMock, patch

import pytest

from iotdb_cluster import zone_rules
from iotdb_cluster.cluster.controllers.continuous import zones as query_zones
from iotdb_cluster.cluster.metagroup import query_statements
from iotdb_cluster.types.dates import recorded_zones
from iotdb_cluster.types.dates.clock_changes import LISTED_S, ClockChange
from iotdb_cluster.types.dates.recorded_zones import RecordedZone
from iotdb_cluster.types.formats import MINIMUM_FORMAT
from tests.random_sql.local_windows import local_windows
from tests.sim.cluster.followers import Followers
from tests.sim.cluster.moving_scene import new_session
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.query_scene import QueryScene

pytestmark = pytest.mark.slow

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
ZONE = "America/Vancouver"
DAILY = "CREATE CQ daily BEGIN SELECT sum(s) INTO root.daily.d(s) FROM root.raw.d GROUP BY(1d) END"
SHIFTS = "CREATE CQ shifts BEGIN SELECT sum(s) INTO root.shifts.d(s) FROM root.raw.d GROUP BY(8h) END"
OLD_RULES = timezone(timedelta(hours=-8))


@pytest.fixture
def install(monkeypatch):
    """Gives all nodes a version of the rules. The system's files keep the old one."""

    def forget():
        query_statements._parsed.cache_clear()
        query_statements._zone_of.cache_clear()

    def installed(version, zone):
        monkeypatch.setattr(zone_rules, "_loaded", {ZONE: zone})
        for module in (recorded_zones, query_zones):
            monkeypatch.setattr(module, "rules_version", lambda: version)
        forget()

    for module in (query_statements, query_zones):
        monkeypatch.setattr(module, "zone_of_format_7", lambda name: OLD_RULES)
    yield installed
    forget()


class ZoneScene(QueryScene):
    """Each hour of the last six days has a point with the value 1."""

    def begin(self):
        self.first_midnight = self.now - (self.now - 8 * HOUR_MS) % DAY_MS - 6 * DAY_MS
        self.write("d", range(self.first_midnight, self.now, HOUR_MS))
        for statement in (DAILY, SHIFTS):
            self.run_in_zone(statement)
        self.come_to_rest()
        return self

    def run_in_zone(self, statement):
        session = new_session()
        session.time_zone = ZONE
        assert not isinstance(self.attempt(statement, self.nodes[0], session), Exception)

    def new_rules(self, hours):
        """Three days ago, the zone has moved its clocks."""
        moved = ClockChange(self.first_midnight // 1_000 + 3 * 86_400 + 7_200, (hours - 8) * 3_600, 0)
        return RecordedZone(ZONE, (ClockChange(LISTED_S.start, -8 * 3_600, 0), moved))

    def restart_and_rest(self):
        self.restart_all()
        self.come_to_rest()

    def compute_all_again(self):
        self.restart_all()
        self.settle()
        self.write("d", range(self.first_midnight, self.now, HOUR_MS), 2)
        self.come_to_rest()


@pytest.mark.long
@pytest.mark.parametrize(("hours", "is_before_format_8"), [(1, False), (-1, False), (1, True)])
def test_past_windows_stay_and_later_ones_follow_the_new_rules(install, hours, is_before_format_8, monkeypatch):
    install("2025b", OLD_RULES)
    if is_before_format_8:  # Such a query was stored without the rules of its zone.
        monkeypatch.setattr("iotdb_cluster.server.requests.statements.continuous_queries.has_rules", lambda zone: False)
    scene = ZoneScene(1).begin()
    days, shifts = scene.points("root.daily.d"), scene.points("root.shifts.d")
    assert {scene.first_midnight + day * DAY_MS: 24 for day in range(6)} == days

    install("2026b", scene.new_rules(hours))
    scene.compute_all_again()
    assert dict.fromkeys(days, 48) == scene.points("root.daily.d")
    assert dict.fromkeys(shifts, 16) == scene.points("root.shifts.d")
    (loss,) = scene.rows("SHOW CQ LOSSES")
    assert ("daily", f"because the rules of {ZONE} were outdated") == (loss[1], loss[-1].rpartition(", ")[2])

    schedule = query_statements.statement_of(scene.queries.named("daily"), scene.leader().node.cluster.state.precision)
    today = schedule.schedule.window_at(scene.first_midnight + 6 * DAY_MS)
    lengths = [
        (schedule.schedule.end_of(day) - schedule.schedule.start_of(day)) // HOUR_MS for day in (today, today + 1)
    ]
    assert [24 - hours, 24] == lengths


@pytest.mark.long
@pytest.mark.parametrize("followed", ["root.raw", pytest.param("root.daily", marks=pytest.mark.long)])
@pytest.mark.parametrize(("hours", "futile_update"), [(1, None), (-1, None), (1, "2025c")])
def test_the_advice_for_outdated_rules_moves_the_days_and_stores_none_twice(install, hours, futile_update, followed):
    """It follows "Lost results" in docs/downsampling.md. The raw points of the first day have expired."""
    install("2025b", OLD_RULES)
    scene = ZoneScene().begin()
    followers = Followers(scene, followed)
    before = scene.points_below(followed)
    scene.expire_before("root.raw", scene.first_midnight + DAY_MS - HOUR_MS // 2)
    scene.come_to_rest()
    scene.sql("UNSET TTL TO root.raw")
    assert scene.first_midnight + DAY_MS == min(scene.points("root.raw.d"))
    expired = dict(before.items() - scene.points_below(followed).items())
    if futile_update:
        install(futile_update, OLD_RULES)
        scene.restart_and_rest()
        assert futile_update == scene.queries.named("daily").rules.version
    install("2026b", scene.new_rules(hours))
    scene.restart_and_rest()
    (loss,) = scene.queries.losses

    scene.sql("DROP CQ daily")
    scene.sql(f"DELETE FROM root.daily.d.s WHERE time >= {loss.first}")
    scene.run_in_zone(DAILY)
    scene.come_to_rest()
    starts = [scene.first_midnight + day * DAY_MS - (day > 3) * hours * HOUR_MS for day in range(6)]
    assert dict(zip(starts, [24, 24, 24, 24 - hours, 24, 24], strict=True)) == scene.points("root.daily.d")
    followers.check(gone=expired)


def test_wrong_days_from_before_the_creation_of_a_query_are_listed_once(install):
    install("2025b", OLD_RULES)
    scene = ZoneScene().begin()
    start_s = scene.first_midnight // 1_000 + 7_200
    offsets = {LISTED_S.start: -8, start_s: -7, start_s + 4 * 86_400: -8}
    zone = RecordedZone(ZONE, tuple(ClockChange(time_s, hours * 3_600, 0) for time_s, hours in offsets.items()))
    install("2026b", zone)
    scene.restart_and_rest()
    assert [(1_000 * start_s, 1_000 * start_s + 4 * DAY_MS - 1)] == [loss[-2:] for loss in scene.queries.losses]

    scene.sql("ALTER CQ daily CLEAR LOSSES")
    install("2026c", zone)
    scene.restart_and_rest()
    assert ("2026c", ()) == (scene.queries.named("daily").rules.version, scene.queries.losses)


def test_a_leader_with_older_rules_keeps_the_recorded_ones(install):
    install("2025b", OLD_RULES)
    scene = ZoneScene()
    scene.first_midnight = scene.now - (scene.now - 8 * HOUR_MS) % DAY_MS - 6 * DAY_MS
    install("2026b", scene.new_rules(1))
    days = scene.begin().points("root.daily.d")
    assert [24, 24, 24, 23, 24, 24] == list(days.values())[:6]

    install("2025b", OLD_RULES)
    scene.compute_all_again()
    assert {time: 2 * total for time, total in days.items()} == scene.points("root.daily.d")
    assert [] == scene.problems()


def local_query(name, lengths, boundary):
    body = f"SELECT sum(s) INTO root.{name}.d(s) FROM root.raw.d GROUP BY LOCAL TIME({lengths})"
    return f"CREATE CQ {name} RESAMPLE BOUNDARY {boundary} BEGIN {body} END"


def test_local_windows_follow_both_clock_changes_also_after_late_points_and_deletes(install):
    scene = ZoneScene()
    midnight = scene.now - (scene.now - 8 * HOUR_MS) % DAY_MS - 3 * DAY_MS
    spring, autumn = midnight + 26 * HOUR_MS, midnight + 49 * HOUR_MS
    offsets = {1_000 * LISTED_S.start: -8, spring: -7, autumn: -8}
    zone = RecordedZone(ZONE, tuple(ClockChange(time // 1_000, hours * 3_600, 0) for time, hours in offsets.items()))
    install("2026b", zone)
    queries = {"shifts": (8, 8, 6), "hours": (1, 1, 0), "nights": (8, 24, 22), "sliding": (2, 0.5, 0)}
    scene.write("d", range(midnight, midnight + 60 * HOUR_MS, HOUR_MS // 2))
    for name, (length, step, hour) in queries.items():
        scene.run_in_zone(local_query(name, f"{length}h, {round(60 * step)}m", midnight + hour * HOUR_MS))

    def check():
        scene.come_to_rest()
        for name, (length, step, hour) in queries.items():
            boundary = midnight + hour * HOUR_MS
            windows = local_windows(boundary, scene.now, length * HOUR_MS, round(step * HOUR_MS), zone)
            points = scene.written["d"].items()
            sums = {start: sum(value for time, value in points if start <= time < end) for start, end in windows}
            assert {start: total for start, total in sums.items() if total} == scene.points(f"root.{name}.d"), name

    check()
    assert [14, 18] == [total for total in scene.points("root.shifts.d").values() if total != 16][:2]
    assert scene.queries.named("nights").look_back >= 9 * HOUR_MS
    # These lie in the last minute of windows that the change has made longer.
    for time in (autumn + HOUR_MS - 1, autumn + 5 * HOUR_MS - 1, spring):
        scene.write("d", [time], 100)
        check()
    scene.sql(f"DELETE FROM root.raw.d.s WHERE time >= {spring} AND time < {spring + HOUR_MS}")
    del scene.written["d"][spring], scene.written["d"][spring + HOUR_MS // 2]
    check()


def test_outdated_rules_are_a_loss_for_local_windows(install):
    install("2025b", OLD_RULES)
    scene = ZoneScene().begin()
    scene.run_in_zone(local_query("local", "8h", scene.first_midnight))
    install("2026b", scene.new_rules(1))
    scene.restart_and_rest()
    assert {"daily", "local"} == {row[1] for row in scene.rows("SHOW CQ LOSSES")}


def test_a_cluster_of_the_previous_format_stores_no_local_windows():
    with patch.object(SimNode, "newest_format", PropertyMock(return_value=MINIMUM_FORMAT)):
        scene = ZoneScene()
        scene.write("d", [scene.start])
        refusal = scene.attempt(local_query("local", "8h", scene.start), scene.nodes[0], new_session())
    assert "GROUP BY LOCAL TIME need release 0.14.0 on all nodes" in str(refusal)
    assert () == scene.queries.queries


def test_a_cluster_of_the_previous_format_stores_no_query_with_a_path_that_its_nodes_cannot_parse():
    with patch.object(SimNode, "newest_format", PropertyMock(return_value=MINIMUM_FORMAT)):
        scene = ZoneScene()
        scene.write("d", [scene.start])

        def attempt(device):
            body = f"SELECT sum(s) INTO root.sums.d(s) FROM root.raw.{device} WHERE s > 1.5e3 GROUP BY(1h)"
            return scene.attempt(f"CREATE CQ sums BEGIN {body} END", scene.nodes[0], new_session())

        for device in ("1.2", "10.0.0.1", "1e5", "7.`a`"):
            assert "not in backticks need release 0.14.0 on all nodes" in str(attempt(device))
        assert () == scene.queries.queries
        attempt("`1`.`2`.7.a.8")
        assert 1 == len(scene.queries.queries)
