"""The manual's advice keeps the results of continuous queries and the centre of a pipe, also after an expiry."""

import pytest

from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from tests.project.test_corrections_page import steps
from tests.sim.cluster.clock_scene import DAY_MS, HOUR_MS
from tests.sim.cluster.rename_scene import run_rename
from tests.sim.cluster.two_sites import SOURCE, Site, TwoSites

pytestmark = pytest.mark.slow

MINUTE_MS = 60_000


class Plant(TwoSites):
    """Readings for each 20 minutes, with hourly and daily results. The pipe has sent them, and carries deletes."""

    def __init__(self, hourly, daily, days, nodes=1):
        super().__init__(Site(SOURCE, nodes, seed="edge"))
        edge = self.edge
        self.today = edge.now - edge.now % DAY_MS
        times = range(self.today - days * DAY_MS, edge.now, 20 * MINUTE_MS)
        rows = ", ".join(f"({time}, {100 + 3 * at + at % 2}, {at % 2})" for at, time in enumerate(times))
        edge.sql("CREATE TIMESERIES root.plant.pmup.running INT64")
        edge.sql(f"INSERT INTO root.plant.pmup(time, bar, running) VALUES {rows}")
        select = hourly.format("INTO root.hourly.::(::) FROM root.plant GROUP BY(1h)")
        self.queries = [
            f"CREATE CQ hourly BEGIN SELECT {select} END",
            f"CREATE CQ daily BEGIN SELECT {daily} INTO root.daily.::(::) FROM root.hourly GROUP BY(24h) END",
        ]
        for query in self.queries:
            edge.sql(query)
        self.come_to_rest()

    def come_to_rest(self):
        self.sleep(20)
        self.once(deletes=True)

    def results(self):
        found = {}
        for tier in ("hourly", "daily"):
            for _, path, *_ in self.edge.rows(f"SHOW TIMESERIES root.{tier}.**"):
                device, _, name = path.rpartition(".")
                found[path] = dict(self.edge.rows(f"SELECT {name} FROM {device}"))
        return found

    def expire_parts_of_windows(self):
        """Expiry cuts an hour of the raw points, and a day of the hourly results. Then the TTLs are lengthened."""
        self.raw_cut = self.today - DAY_MS - 90 * MINUTE_MS
        self.edge.expire_before("root.plant", self.raw_cut)
        self.edge.expire_before("root.hourly", self.today - 2 * DAY_MS - 5 * HOUR_MS)
        self.come_to_rest()
        for database in ("root.plant", "root.hourly"):
            self.edge.sql(f"SET TTL TO {database} INF")

    def rename(self, site, old, new, *, has_pipe=True):
        """Run the command slowly, so that the queries see each state."""
        outcome = run_rename(site, old, new, before_call=lambda call: call in ("WRITE", "DELETE") and self.sleep(6))
        assert 0 == outcome.status, outcome.output
        self.sleep(20)
        if has_pipe:
            self.once(deletes=True)

    def follow(self, heading, rewrite):
        """Run a recipe slowly, so that the queries see each state. The blocks for results are run for both tiers."""
        for statements in blocks_for_both_tiers(heading):
            for statement in statements:
                self.edge.sql(rewrite(statement))
            self.sleep(6)
        self.come_to_rest()


def blocks_for_both_tiers(heading):
    is_within = False
    for prose, statements in steps():
        is_within = f"## {heading}" in prose or (is_within and "\n## " not in prose)
        if is_within and "root.hourly" in statements[0] + statements[-1]:
            daily = [statement.replace("hourly", "daily") for statement in statements]
            yield from [daily, statements] if "begin with the longest windows" in prose else [statements, daily]
        elif is_within:
            yield statements


def renamed(results):
    return {path.replace("pmup", "pump"): points for path, points in results.items()}


@pytest.mark.long
@pytest.mark.parametrize(
    "hourly",
    [
        "increase(*.bar) {}",
        pytest.param("sum(**) {} FILL(0)", marks=pytest.mark.long),
        pytest.param("time_weighted_sum(**) {}", marks=pytest.mark.long),
    ],
)
def test_a_renaming_carries_all_results_along_and_totals_stay_equal(hourly):
    plant = Plant(hourly, "sum(**)", days=4)
    plant.expire_parts_of_windows()
    results = plant.results()
    centre = plant.centre.content()

    plant.rename(plant.edge, "root.plant.pmup", "root.plant.pump")
    assert renamed(results) == plant.results()

    assert "cannot write outside its database" in run_rename(plant.centre, "root.ulm.pmup", "root.other.pump").output
    plant.rename(plant.centre, "root.ulm.pmup", "root.ulm.pump")
    assert {(series.replace("pmup", "pump"), time): value for (series, time), value in centre.items()} == (
        plant.centre.content()
    )
    assert [] == plant.edge.losses()


def test_a_move_to_another_database_keeps_the_results_of_windows_that_have_lost_points():
    plant = Plant("increase(*.bar) {}", "sum(**)", days=4)
    plant.expire_parts_of_windows()
    results = plant.results()
    plant.edge.sql("DROP CQ hourly")
    plant.edge.sql(plant.queries[0].replace("root.plant", "root.works"))
    assert "would not send root.works.pmup" in run_rename(plant.edge, "root.plant.pmup", "root.works.pmup").output
    plant.edge.sql(f"DROP PIPE {plant.edge.rows('SHOW PIPES')[0][1]}")
    plant.rename(plant.edge, "root.plant.pmup", "root.works.pmup", has_pipe=False)
    assert results == plant.results()

    plant.rename(plant.edge, "root.works.pmup", "root.works.pump", has_pipe=False)
    assert renamed(results) == plant.results()


def test_a_new_type_carries_all_results_along_and_the_queries_go_on():
    plant = Plant("last_value(**) {}", "last_value(**)", days=4)
    plant.expire_parts_of_windows()
    expected = plant.results()
    for tier in ("hourly", "daily"):
        path = f"root.{tier}.pmup.running"
        expected[path] = {time: bool(value) for time, value in expected[path].items()}
    centre = plant.centre.content()

    plant.follow("Change a type", lambda statement: statement.replace("pump", "pmup"))
    assert repr(sorted(expected.items())) == repr(sorted(plant.results().items()))
    assert [None, None] == [row[5] for row in plant.edge.rows("SHOW CQS")]
    assert centre == plant.centre.content()


@pytest.mark.long
@pytest.mark.parametrize(("nodes", "days_off"), [(1, 0), (1, 16), pytest.param(3, 16, marks=pytest.mark.long)])
def test_the_advice_for_a_full_disk_frees_raw_points_and_touches_neither_results_nor_the_centre(nodes, days_off):
    plant = Plant("avg(**) {}", "avg(**)", days=4, nodes=nodes)
    edge = plant.edge
    edge.sql("FLUSH")
    results = plant.results()
    centre = plant.centre.content()
    first_kept = plant.today - DAY_MS - 90 * MINUTE_MS
    for node in edge.nodes:
        node.disk.capacity_bytes = node.disk.used_bytes + 500_000
        node.set_time_of_day(days_off * DAY_MS)
    edge.restart_all()
    plant.sleep(20)

    problems = find_problems(HealthSurvey([node.node.report() for node in edge.nodes]))
    advice = next(problem.message for problem in problems if problem.kind == "disk_full")
    assert "set a shorter TTL" in advice
    assert "A DELETE would also remove results" in advice
    assert "would carry a DELETE to its centre" in advice
    assert bool(days_off) == ("run ACCEPT CLOCK" in advice)
    edge.expire_before("root.plant", first_kept)
    if days_off:
        edge.sql("ACCEPT CLOCK AT now()")
    plant.sleep(20)
    assert first_kept <= min(time for _, time in edge.content())

    for node in edge.nodes:
        node.disk.capacity_bytes += 1 << 30
    plant.come_to_rest()
    after = plant.results()
    assert all(points.items() <= after[path].items() for path, points in results.items())
    assert (centre, [], []) == (plant.centre.content(), edge.losses(), edge.rows("SHOW CQ LOSSES"))


def test_a_delete_over_years_reaches_both_tiers_and_the_centre_but_not_the_results_of_expired_points():
    """Elsewhere, such a DELETE has left results of the longer windows behind, or removed those of expired points."""
    plant = Plant("sum(**) {}", "sum(**)", days=4)
    edge = plant.edge
    first_kept = plant.today - 2 * DAY_MS
    edge.expire_before("root.plant", first_kept - 10 * MINUTE_MS)
    plant.come_to_rest()
    results = plant.results()
    centre = plant.centre.content()

    edge.sql("DELETE FROM root.plant.** WHERE time > now() - 2y")
    plant.come_to_rest()
    for path, points in results.items():
        assert {time: total for time, total in points.items() if time < first_kept} == plant.results()[path]
    assert {key: value for key, value in centre.items() if key[1] < first_kept} == plant.centre.content()
