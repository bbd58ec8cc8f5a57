"""Random orders of writes, history, deletes, TTLs, new types and tiers.

Each result equals a recomputation from all points written and not deleted, or a loss is reported for its window.
The first tier has sums of points, or a time-weighted aggregate. The second one adds these up.
"""

from random import Random

import pytest

from iotdb_cluster.cluster.controllers.continuous import pending_windows
from iotdb_cluster.cluster.metagroup.losses import LossCause
from iotdb_cluster.errors import StatusCode
from iotdb_cluster.server.query.functions import weighted
from iotdb_cluster.server.requests.continuous import reach
from iotdb_cluster.server.requests.continuous.results import NO_TIMES, ResultRules
from tests.random_sql import weighted_oracle
from tests.random_sql.weighted_oracle import WeightedCall, agree
from tests.sim.bugs.fit import FitCheck
from tests.sim.cluster.query_scene import COARSE, COARSE_MS, FINE, FINE_MS, QueryScene

pytestmark = pytest.mark.slow

STEPS = 30
TOO_LARGE = "large"
"""A device whose sums DOUBLE cannot hold exactly."""
WEIGHTED = (
    WeightedCall("time_weighted_sum", "*", max_gap=25_000),
    WeightedCall("time_weighted_sum", "*", max_gap=100_000, is_linear=True),
    WeightedCall("increase", "*", max_gap=60_000, accepts_restarts=True),
)


class Story:
    def __init__(self, seed, nodes, call=None):
        self.random = Random(seed)
        self.call = call
        self.max_gap = call.hold if call else 0
        wait_s = self.random.choice([0, 10, 604_800, 604_800])
        self.scene = QueryScene(nodes, f"downsampling {seed}", ttl_max_wait_s=wait_s)
        self.devices = ["a", "b"]
        self.ttls = {}
        self.expired = {"root.raw": 0, "root.fine": 0}
        """How far times to live have ever reached in each database."""
        self.coarse_from = None
        """Points that had expired before the second tier was created do not count for it."""
        for database in self.expired:
            self.scene.sql(f"CREATE DATABASE {database}")
        fine = FINE.replace("sum(*)", str(call or "sum(*)"))
        self.scene.sql(fine.replace("(::)", "(s)") if call and call.measurement == "s" else fine)

    def play(self):
        steps = {
            self.write_now: 3, self.write_history: 6, self.delete: 2, self.set_ttl: 2, self.unset_ttl: 2,
            self.add_type: 2, self.add_tier: 2, self.restart: 0.5,
        }  # fmt: skip
        for step in self.random.choices(list(steps), list(steps.values()), k=STEPS):
            step()
            self.scene.run_ms(self.random.choice([0, 0, 300, 1_500, 4_000]))
            self.note_expiry()
        self.add_tier()
        self.scene.run_ms(COARSE_MS + self.max_gap)
        self.scene.come_to_rest()
        self.note_expiry()

    def note_expiry(self):
        for path, ttl_ms in self.ttls.items():
            database = ".".join(path.split(".")[:2])
            self.expired[database] = max(self.expired[database], self.scene.now - ttl_ms)

    def any_time(self):
        return self.random.randrange(self.scene.start, self.scene.now, 2_500)

    def write(self, device, time, value):
        text = f"INSERT INTO root.raw.{device}(time, s) VALUES ({time}, {value})"
        refusal = self.scene.attempt(text, self.random.choice(self.scene.nodes))
        if refusal is None:
            self.scene.written.setdefault(device, {})[time] = value
        else:
            assert StatusCode.OUT_OF_TTL_ERROR == refusal.code, refusal

    def write_now(self):
        self.write(self.random.choice(self.devices), self.scene.now, self.random.randint(1, 9))

    def write_history(self):
        device, first = self.random.choice(self.devices), self.any_time()
        for time in range(first, min(first + 90_000, self.scene.now), self.random.choice([7_500, 20_000])):
            self.write(device, time, self.random.randint(1, 9))

    def delete(self):
        """A DELETE does not concern the points that have expired before."""
        device, first = self.random.choice(self.devices), self.any_time()
        last = first + self.random.choice([5_000, 200_000])
        for time in self.scene.points(f"root.raw.{device}"):
            if first <= time <= last:
                del self.scene.written[device][time]
        self.scene.sql(f"DELETE FROM root.raw.{device}.s WHERE time >= {first} AND time <= {last}")

    def set_ttl(self):
        path = self.random.choice(["root.raw", "root.raw", "root.fine", "root.raw.a"])
        self.ttls[path] = self.random.randrange(8 * COARSE_MS, 28 * COARSE_MS)
        self.scene.sql(f"SET TTL TO {path} {self.ttls[path]}ms")

    def unset_ttl(self):
        if self.ttls:
            path = self.random.choice(sorted(self.ttls))
            self.scene.sql(f"UNSET TTL TO {path}")
            self.note_expiry()
            del self.ttls[path]

    def add_type(self):
        """A device whose series has the same name as the others, but another type."""
        kind = self.random.choice(["INT32", "INT64", "FLOAT", "TEXT", "BOOLEAN", "TIMESTAMP", TOO_LARGE])
        device = kind if kind == TOO_LARGE else f"of_{kind.lower()}"
        if self.scene.rows(f"SHOW TIMESERIES root.raw.{device}.s"):
            return
        self.scene.sql(f"CREATE TIMESERIES root.raw.{device}.s {'INT64' if kind == TOO_LARGE else kind}")
        if kind in ("INT32", "INT64", "FLOAT"):
            self.devices.append(device)
        elif kind == TOO_LARGE:
            self.write(device, self.scene.now, 2**62 + 1)
        else:
            value = {"TEXT": "'on'", "BOOLEAN": "true", "TIMESTAMP": "5"}[kind]
            self.scene.sql(f"INSERT INTO root.raw.{device}(time, s) VALUES ({self.scene.now}, {value})")

    def add_tier(self):
        if self.coarse_from is None:
            self.scene.sql(COARSE)
            self.note_expiry()
            self.coarse_from = self.expired["root.raw"] + self.max_gap

    def restart(self):
        self.scene.restart_all()
        self.scene.settle()

    def check(self):
        """Returns the number of results that are right."""
        return self.check_tier("fine", FINE_MS, self.expired["root.fine"], ["fine"]) + self.check_tier(
            "coarse", COARSE_MS, self.coarse_from, ["fine", "coarse"]
        )

    def excuses(self, cause):
        """The oracle knows restarts, leaps and a given `max_gap`. So their reports excuse no other result."""
        if cause in (LossCause.GAP_TOO_LONG, LossCause.READING_EXPIRED, LossCause.FIRST_READING):
            return self.call.max_gap is None
        return not cause.is_notice

    def check_tier(self, name, window_ms, after, queries):
        right = 0
        for device in self.scene.written:
            losses = [
                loss
                for loss in self.scene.queries.losses
                if loss.owner in queries
                and self.excuses(loss.cause)
                and (loss.cause is not LossCause.LEFT_OUT or device in loss.detail.split("."))
            ]
            expected = (
                self.scene.weighted(device, window_ms, self.call) if self.call else self.scene.sums(device, window_ms)
            )
            found = self.scene.points(f"root.{name}.{device}")
            for time in sorted(time for time in {*expected, *found} if time > after):
                is_right = (
                    agree(expected.get(time), found.get(time)) if self.call else expected.get(time) == found.get(time)
                )
                is_reported = any(loss.first < time + window_ms and time <= loss.last for loss in losses)
                assert is_right or is_reported, (
                    f"a silent loss in root.{name}.{device} at {time}: {found.get(time)}, not {expected.get(time)}"
                )
                right += is_right
        return right


def right_results(seed, nodes=1, call=None):
    story = Story(seed, nodes, call)
    story.play()
    return story.check()


@pytest.mark.long
@pytest.mark.parametrize("seed", [0, 1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 30))])
def test_each_result_is_right_or_its_loss_is_reported(seed):
    assert right_results(seed) > 0


@pytest.mark.long
@pytest.mark.parametrize("seed", range(30, 34))
def test_the_same_holds_for_spread_databases(seed):
    assert right_results(seed, nodes=4) > 0


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 32))])
def test_the_same_holds_for_values_that_reach_other_windows(seed):
    assert right_results(seed, nodes=4 if seed > 28 else 1, call=WEIGHTED[seed % len(WEIGHTED)]) > 0


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 32))])
def test_the_same_holds_for_meters_that_bridge_gaps_and_skip_readings(seed, monkeypatch):
    """Here a day lasts 15 seconds, so that the gaps and the TTLs of a story lie on both sides of the bound."""
    monkeypatch.setattr(weighted_oracle, "DAY", 15_000)
    monkeypatch.setattr(weighted, "DEFAULT_GAP_NS", 15 * 10**9)
    monkeypatch.setattr(pending_windows, "_FAR_BEHIND_S", 15)
    monkeypatch.setattr(reach, "RISE_GAP_NS", 45 * 15 * 10**9)
    assert (
        right_results(
            seed, call=WeightedCall("increase", "s", bad_value=3 if seed % 2 else None, accepts_restarts=True)
        )
        > 0
    )


def report_no_loss(patch):
    patch.setattr(ResultRules, "_outdated", lambda *_: NO_TIMES)


def test_the_planted_bug_still_applies():
    report_no_loss(FitCheck())


@pytest.mark.long
def test_a_loss_that_is_not_reported_is_found(monkeypatch):
    report_no_loss(monkeypatch)
    with pytest.raises(AssertionError, match="a silent loss"):
        sum(map(right_results, range(30)))
