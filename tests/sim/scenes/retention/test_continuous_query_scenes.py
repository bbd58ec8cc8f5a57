"""Continuous queries keep their results right while nodes crash, leaders change and slots move."""

from contextlib import contextmanager
from dataclasses import replace
from random import Random
from unittest.mock import AsyncMock, patch

import pytest

from iotdb_cluster.cluster.controllers.continuous.controller import ContinuousQueryController
from iotdb_cluster.cluster.metagroup.continuous.query import ContinuousQuery
from iotdb_cluster.cluster.metagroup.continuous.state import ContinuousQueries
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.errors import Unsupported
from iotdb_cluster.pending import Pending
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from iotdb_cluster.server.requests.continuous.update import WindowUpdate
from iotdb_cluster.server.requests.into.select_into import SelectInto
from iotdb_cluster.storage.timeseries.parquet import manifest
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.patterns import overlap
from tests.sim.bugs.fit import FitCheck
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.query_scene import FINE, QueryScene

pytestmark = pytest.mark.slow

WINDOW_MS = 10_000
LAST_ERROR = 4
CREATE = (
    "CREATE CQ sums BEGIN SELECT sum(s) INTO root.sums.${2}.${3}(s) FROM root.raw.*.d GROUP BY(10s) ALIGN BY DEVICE END"
)
DATABASES = [f"root.raw.n{number}" for number in range(8)]


class Plant(MovingScene):
    def __init__(self, seed="continuous_queries"):
        super().__init__(
            seed=seed, heartbeat_interval_ms=250, election_timeout_min_ms=1_000, election_timeout_max_ms=2_000
        )

    def begin(self):
        self.boot()
        self.start = self.now - self.now % WINDOW_MS - 20 * WINDOW_MS
        for database in DATABASES:
            self.sql(f"CREATE DATABASE {database}")
            self.sql(f"INSERT INTO {database}.d(time, s) VALUES ({self.start}, 1), ({self.start + 5_000}, 2)")
        self.sql(CREATE)
        self.check()
        return self

    def points(self, path):
        rows = self.sql(f"SELECT s FROM {path}")
        return dict(zip(rows.times.tolist(), rows.columns[0].values.tolist(), strict=True)) if len(rows) else {}

    def results(self, database):
        return self.points(f"{database.replace('raw', 'sums')}.d")

    def check(self):
        self.run_ms(WINDOW_MS + 10_000)
        for database in DATABASES:
            expected = {}
            for time, value in self.points(f"{database}.d").items():
                expected[time - time % WINDOW_MS] = expected.get(time - time % WINDOW_MS, 0) + value
            assert expected == self.results(database), "the results are wrong"

    def change_all(self):
        for database in DATABASES:
            self.sql(f"INSERT INTO {database}.d(time, s) VALUES ({self.start + 5 * WINDOW_MS}, 7)")
            self.sql(f"DELETE FROM {database}.d.s WHERE time < {self.start + WINDOW_MS}")

    @contextmanager
    def held_write(self):
        """The next run has read its points when the block begins, and writes its results when the block ends."""
        write, held, go_on = SelectInto.write, [], Pending()

        async def held_write(into, pieces, columns):
            if not held and any(piece.points for piece in pieces):
                held.append(into)
                await go_on
            return await write(into, pieces, columns)

        with patch.object(SelectInto, "write", held_write):
            self.sql(f"INSERT INTO {DATABASES[0]}.d(time, s) VALUES ({self.start}, 10)")
            self.until(lambda: bool(held))
            yield
            go_on.resolve(None)


def random_faults(seed):
    plant, random = Plant(f"continuous queries {seed}").begin(), Random(seed)
    for step in range(60):
        device, time = f"{random.choice(DATABASES)}.d", random.randrange(plant.start, plant.now, 2_500)
        if random.random() < 0.25:
            plant.sql(f"DELETE FROM {device}.s WHERE time >= {time} AND time < {time + random.randrange(90_000)}")
        else:
            plant.sql(f"INSERT INTO {device}(time, s) VALUES ({time}, {step}), ({plant.now}, {step})")
        if step == 20:
            plant.add()
        fault, node = random.random(), random.choice([plant.leader(), *plant.nodes])
        if fault < 0.1:
            plant.sql("FLUSH")
        elif fault < 0.25 and node.is_alive:
            plant.crash(node)
            plant.scheduler.after(random.randrange(5_000_000), node.start)
        elif fault < 0.35:
            node.pause()
            plant.run_ms(4_000)
            node.resume()
        elif fault < 0.4:
            plant.restart_all()
        plant.run_ms(random.randrange(1_200))
    plant.balanced()
    plant.check()


def changes_are_flushed_before_their_report():
    plant = Plant().begin()
    with patch.object(ContinuousQueryController, "_report", AsyncMock()):
        plant.change_all()
        plant.sql("FLUSH")
        plant.run_ms(2_000)
        plant.restart_all()
    plant.check()


def changes_move_before_their_report():
    plant = Plant().begin()
    owners = [plant.owner(database) for database in DATABASES]
    with patch.object(ContinuousQueryController, "_report", AsyncMock()):
        plant.change_all()
        newcomer = plant.add()
        plant.until(lambda: plant.is_known(newcomer))
        plant.balanced()
    assert owners != [plant.owner(database) for database in DATABASES]
    plant.check()


def points_change_during_a_run():
    plant = Plant().begin()
    with plant.held_write():
        plant.change_all()
        plant.run_ms(4_000)
    plant.check()


def a_former_leader_writes_an_outdated_result():
    plant = Plant().begin()
    # It stalls after its last look at the meta log.
    with patch.object(GroupClient, "guarded", lambda group_client, guard: group_client), plant.held_write():
        former = plant.leader()
        former.pause()
        plant.run_ms(8_000)
        plant.sql(f"INSERT INTO {DATABASES[0]}.d(time, s) VALUES ({plant.start}, 20)")
        plant.check()
        former.resume()
        plant.run_ms(2_000)
    plant.check()


def a_window_has_partly_expired():
    plant = Plant().begin()
    for path in (DATABASES[0], f"{DATABASES[1]}.d"):
        plant.sql(f"SET TTL TO {path} {plant.now - plant.start - 2_500}ms")
        plant.sql(f"UNSET TTL TO {path}")
    for database in DATABASES[:3]:
        plant.sql(f"INSERT INTO {database}.d(time, s) VALUES ({plant.start + 6_000}, 40)")
    plant.run_ms(10_000)
    assert [3, 3, 43] == [plant.results(each)[plant.start] for each in DATABASES[:3]], "the results are wrong"


def lose_marks(patch):
    marks = manifest._marks
    patch.setattr(manifest, "_marks", lambda number, taken, waiting, expired: marks(number, [], [], expired))


def lose_reports_during_a_run(patch):
    after_step = Backlog.after_step

    def forgetful(backlog, until, *, takes):
        is_run = abs(until) < 1 << 62
        return after_step(backlog._replace(waiting=()) if is_run else backlog, until, takes=takes)

    patch.setattr(Backlog, "after_step", forgetful)


def ignore_deletes(patch):
    after_changes = ContinuousQueries.after_changes

    def without_deletes(queries, step, *, notes_late):
        step = step._replace(spans=tuple(span for span in step.spans if not span.deleted))
        return after_changes(queries, step, notes_late=notes_late)

    patch.setattr(ContinuousQueries, "after_changes", without_deletes)


def watch_only_sources(patch):
    patch.setattr(
        ContinuousQuery,
        "watches",
        lambda continuous_query, database: overlap(continuous_query.reads, [f"{database}.**"]),
    )


def forget_earlier_expiry(patch):
    after = ContinuousQueries.after
    patch.setattr(
        ContinuousQueries,
        "after",
        lambda continuous_queries, step: replace(after(continuous_queries, step), expired=()),
    )


STORIES = [
    (changes_are_flushed_before_their_report, lose_marks),
    (changes_move_before_their_report, lose_marks),
    (points_change_during_a_run, lose_reports_during_a_run),
    (a_former_leader_writes_an_outdated_result, watch_only_sources),
    (a_window_has_partly_expired, forget_earlier_expiry),
]


@pytest.mark.long
@pytest.mark.parametrize("story", [story for story, _ in STORIES])
def test_the_results_stay_right(story):
    story()


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_the_results_are_right_after_random_faults(seed):
    random_faults(seed)


BUGS = [*STORIES, (lambda: random_faults(0), ignore_deletes)]


@pytest.mark.parametrize("plant_bug", dict.fromkeys(plant_bug for _, plant_bug in BUGS))
def test_a_planted_bug_still_applies(plant_bug):
    plant_bug(FitCheck())


@pytest.mark.long
@pytest.mark.parametrize(("story", "plant_bug"), BUGS)
def test_a_planted_bug_is_found(story, plant_bug, monkeypatch):
    plant_bug(monkeypatch)
    with pytest.raises(AssertionError, match="the results are wrong"):
        story()


@pytest.mark.long
def test_an_error_shows_and_the_work_is_caught_up_afterwards():
    plant = Plant().begin()
    with patch.object(ContinuousQueryRun, "compute", AsyncMock(side_effect=ValueError("a bug"))):
        plant.change_all()
        plant.run_ms(60_000)
        assert b"ValueError('a bug')" == plant.sql("SHOW CQS").columns[LAST_ERROR].values[0]
        (report,) = plant.nodes[1].node.report().continuous_queries
        assert 45 < report.busy_s < 70
        assert lag(plant) > 20 * WINDOW_MS / 1_000, "the lag covers the late changes"
    plant.check()
    assert [False] == plant.sql("SHOW CQS").columns[LAST_ERROR].valid.tolist()
    assert lag(plant) < 5


@pytest.mark.long
def test_a_run_of_a_dropped_query_does_not_create_its_dropped_target_again():
    plant = Plant().begin()
    with plant.held_write():
        plant.sql("DROP CQ sums")
        plant.sql("DROP DATABASE root.sums")
    plant.run_ms(3_000)
    assert tuple(DATABASES) == plant.leader().node.cluster.state.databases


def test_a_run_of_a_dropped_query_deletes_no_result():
    scene = QueryScene()
    scene.write("d", [scene.start])
    scene.sql(FINE)
    scene.until(lambda: scene.queries.queries[0].first_pending > scene.start)
    remove, held, go_on = WindowUpdate._remove, [], Pending()

    async def held_remove(update, removals):
        if any(len(removed) for _, removed in removals):
            held.append(removals)
            await go_on
        await remove(update, removals)

    with patch.object(WindowUpdate, "_remove", held_remove):
        scene.sql("DELETE FROM root.raw.d.s")
        scene.until(lambda: bool(held))
        scene.sql("DROP CQ fine")
        scene.sql(f"INSERT INTO root.fine.d(time, s) VALUES ({scene.start}, 7)")
        go_on.resolve(None)
        scene.run_ms(1_000)
    assert {scene.start: 7} == scene.points("root.fine.d")


@pytest.mark.long
def test_a_query_that_goes_on_fills_its_dropped_target_again():
    plant = Plant().begin()
    with plant.held_write():
        plant.sql("DROP DATABASE root.sums")
    plant.check()


@pytest.mark.parametrize("hours", [-2, pytest.param(2, marks=pytest.mark.long)], ids=["behind", "ahead"])
def test_a_leader_with_a_wrong_clock_follows_the_time_of_the_others(hours):
    plant = Plant().begin()
    leader = plant.leader()
    right_clock = next(node.clock for node in plant.nodes if node is not leader)
    assert leader in [plant.leader(plant.owner(database)) for database in DATABASES]
    leader.clock.wall_offset_ms += hours * 3_600_000
    now = right_clock.wall_ns() // 1_000_000
    for database in DATABASES:
        plant.sql(f"INSERT INTO {database}.d(time, s) VALUES ({now - 3 * WINDOW_MS}, 5), ({now}, 7)")
    plant.check()
    assert max(lag(plant, number) for number in range(3)) < 5

    with patch.object(ContinuousQueryRun, "compute", side_effect=Unsupported("not now")):
        plant.run_ms(3 * WINDOW_MS)
        assert all(15 < lag(plant, number) < 40 for number in range(3))

    plant.sql("DROP CQ sums")
    assert plant.attempt(CREATE, leader) is None
    (query,) = leader.node.cluster.state.continuous_queries.queries
    assert abs(query.created - right_clock.wall_ns() // 1_000_000) < 1_000
    assert leader is plant.leader()


def lag(plant, number=1):
    (sample,) = [one for one in plant.nodes[number].node.report().samples if one.name == "continuous_query_lag_seconds"]
    assert {"query": "sums"} == sample.labels
    return sample.value
