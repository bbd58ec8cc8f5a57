"""A story in which renames, DELETEs, backups, `publish`, a pipe and lagging continuous queries all run at once."""

import traceback
from collections import Counter
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pyarrow.parquet
import typer

from iotdb_cluster.cli import backup_commands, rename_command
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import CommandRefused, NoLeader, RequestError
from iotdb_cluster.server.requests.continuous.run import ContinuousQueryRun
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.query_scene import COARSE_MS, FINE_MS
from tests.sim.cluster.rename_scene import run_rename
from tests.sim.cluster.two_sites import Killed, Site
from tests.sim.overlaps.model import Fate, Model, Sensor
from tests.sim.overlaps.stage import Actor, Stage

DATABASE, CENTRE_DATABASE = "root.plant", "root.ulm"
WINDOWS = 24
"""The points lie in so many short windows. Most have one point, so a DELETE often empties a window."""
VALUES = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0)
_PAUSES_S = (0.05, 0.5, 2)
_CALM = {"heartbeat_interval_ms": 2_000, "election_timeout_min_ms": 6_000, "election_timeout_max_ms": 8_000}
"""No node fails, and most of the cost of a story would otherwise be heartbeats."""
_PASSING_REFUSALS = ("has yet to follow a DELETE", "were renamed again and again")


class Story:
    """A pipe cannot follow a rename to another database. So a story has a pipe and a spread database, or several."""

    def __init__(self, seed, directory):
        self.random = random = Random(f"overlaps {seed}")
        self.directory = Path(directory)
        self.events = Counter()
        """How often the rarer things have happened."""
        self.has_pipe = random.random() < 0.5
        self.databases = [DATABASE] if self.has_pipe else [DATABASE, "root.works"]
        self.tier_count = random.choice((0, 0, 1, 1, 1, 2))
        self.edge = Site(DATABASE, 2, f"edge {seed}", replica_num=1, write_deadline_ms=30_000, **_CALM)
        self.centre = Site(CENTRE_DATABASE, seed=f"centre {seed}", **_CALM)
        self.model = Model([Sensor(name, [f"{random.choice(self.databases)}.{name}0.v0"]) for name in "xy"])
        self.renames = []
        self.is_renaming = True
        self.lags_until_ms = 0
        self.due = Counter()
        """By actor: how often it has yet to act. A rename makes the others act at its most delicate moments."""
        self.sensor = None
        """The sensor that is renamed now, or next."""
        self._set_up()
        self.stage = Stage(self.edge, self.centre, random)

    def play(self):
        compute = ContinuousQueryRun.compute

        async def unless_lagging(run, pending):
            if self.edge.now < self.lags_until_ms:
                raise NoLeader("held up")
            return await compute(run, pending)

        if self.has_pipe:
            self.stage.play([Actor(self._send, 0)])
        works = [self._rename, self._write_and_delete, self._back_up, self._publish, self._send_now_and_then]
        with patch.object(ContinuousQueryRun, "compute", unless_lagging):
            self.stage.play([Actor(work, self.random.choice(_PAUSES_S)) for work in works])
        self._check_ending()

    def close(self):
        """End the coroutines of the nodes now. The garbage collector would do that during another story."""
        for node in (*self.edge.nodes, *self.centre.nodes):
            node.crash(power_loss=False)

    def _set_up(self):
        for database in self.databases:
            self.edge.sql(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM=2")
            name, source = database.removeprefix("root."), database
            for tier, width in [("fine", "10s"), ("coarse", "1m")][: self.tier_count]:
                select = f"SELECT sum(*) INTO root.{tier}_{name}.::(::) FROM {source}.* GROUP BY({width})"
                self.edge.sql(f"CREATE CQ {tier}_{name} BEGIN {select} ALIGN BY DEVICE END")
                source = f"root.{tier}_{name}"
        for sensor in self.model.sensors:
            self._write(sensor, sensor.paths[0], 12)
        self.edge.run_ms(5_000)

    def _turns(self, actor):
        """Yield whenever an actor is due, until the last rename has ended."""
        while self.is_renaming or self.due[actor]:
            if self.due[actor]:
                self.due[actor] -= 1
                yield
            else:
                self.stage.sleep(0.05)

    def _wake(self, **chances):
        """Let each of these actors act with some probability, and give them a head start."""
        if woken := [actor for actor, chance in chances.items() if self.random.random() < chance]:
            self.due.update(woken)
            self.stage.sleep(self.random.choice((0.06, 0.2, 1.5)) * (1 + self.random.random()))

    # -- renames

    def _rename(self):
        for number in range(1, self.random.randint(2, 3)):
            self.sensor = sensor = self.random.choice(self.model.sensors)
            self._wake(user=0.6, backup=0.7, publish=0.3)
            device, _, name = sensor.paths[-1].rpartition(".")
            if self.random.random() < 0.25:
                old, new = sensor.paths[-1], f"{device}.v{number}"
                sensor.paths.append(new)
            else:
                old, new = device, self._new_device(device, f"{sensor.name}{number}")
                sensor.paths.append(f"{new}.{name}")
            sensor.is_moving = True
            while not self._has_renamed(old, new) or self._exists(sensor.paths[-2]):
                self._wake(user=0.6, sender=0.8, backup=0.1)
            sensor.is_moving = False
            self.renames.append((old, new))
            self._wake(user=0.2, sender=0.5)
        self.is_renaming = False

    def _new_device(self, old, name):
        """Return a path that begins with `name`, mostly in another data group than the device `old`."""

        def group_of(device):
            return self.edge.table.region_of(device.rpartition(".")[0], device).group

        devices = [f"{self.random.choice(self.databases)}.{name}{letter}" for letter in "abcd"]
        return next((device for device in devices if group_of(device) != group_of(old)), devices[0])

    def _has_renamed(self, old, new):
        self.stage.actor.before_call = self._disturb_rename
        try:
            rename_command.rename(old, new, yes=True)
        except Killed:
            self.events["rename killed"] += 1
            return False
        except typer.Exit as ending:
            assert rename_command.STILL_WRITTEN == ending.exit_code
            self.events["old path in use"] += 1
            return False
        except CommandRefused as refusal:
            self._note_passing(refusal)
            return False
        return True

    def _disturb_rename(self, call):
        is_change = call in ("WRITE", "DELETE")
        if self.random.random() < (0.1 if is_change else 0.001):
            raise Killed
        # Each DELETE makes the rename begin again, so the user must leave it alone in the end.
        self._wake(user=(0.3 if is_change else 0.003) / (1 + self.events["DELETE"] // 4))

    def _note_passing(self, refusal):
        cause = next((words for words in _PASSING_REFUSALS if words in str(refusal)), None)
        if cause is None:
            raise refusal
        self.events[cause] += 1

    # -- the user

    def _write_and_delete(self):
        address = self.random.choice(self.edge.nodes).host, CLIENT_PORT
        session = InternalSession([address], timeout_ms=120_000, time_zone="Z", dialect="current", tls=False)
        for _ in self._turns("user"):
            sensor = self.random.choice([*self.model.sensors, *[self.sensor] * 10])
            if self.random.random() < 0.4:
                self.lags_until_ms = self.edge.now + self.random.randrange(12_000)
            path = self.random.choice(sensor.present_paths)
            if self.random.random() < 0.25:
                self._write(sensor, path, 3)
            else:
                self._delete(session, sensor, path)

    def _write(self, sensor, path, point_count):
        rows = {}
        for _ in range(point_count):
            time = self.edge.start + self.random.randrange(WINDOWS) * FINE_MS + len(sensor.values) + len(rows)
            rows[time] = self.random.choice(VALUES)
        device, _, name = path.rpartition(".")
        self.edge.sql(f"INSERT INTO {device}(time, {name}) VALUES {', '.join(map(str, rows.items()))}")
        sensor.values |= rows
        sensor.fates |= dict.fromkeys(rows, Fate.ALIVE)

    def _delete(self, session, sensor, path):
        """Delete by value or by time, name only one path, and follow the advice of a refusal."""
        if self.random.random() < 0.7:
            value = self.random.choice(VALUES)
            condition = f"{path.rpartition('.')[2]} = {value}"
            named = {time for time in sensor.values if sensor.values[time] == value}
        else:
            first = self.edge.start + self.random.randrange(WINDOWS) * FINE_MS
            condition = f"time >= {first} AND time < {first + 4 * FINE_MS}"
            named = {time for time in sensor.values if first <= time < first + 4 * FINE_MS}
        self.events["DELETE"] += 1
        named -= sensor.times(Fate.DELETED)
        seen = named.intersection(self._points(path))
        sensor.fates |= dict.fromkeys(named, Fate.DOUBTFUL)
        if self._has_deleted(session, f"DELETE FROM {path} WHERE {condition}"):
            sensor.fates |= dict.fromkeys(seen, Fate.DELETED)

    def _has_deleted(self, session, statement):
        try:
            session.execute(statement)
        except RequestError as error:
            _, advice, for_both = error.message.partition("Name both paths: ")
            self.events["DELETE of one side" if advice else "DELETE failed"] += 1
            return bool(advice) and self._has_deleted(session, for_both)
        return "nothing was deleted" not in (session.warning or "")

    def _exists(self, path):
        return bool(self.edge.rows(f"SHOW TIMESERIES {path}"))

    def _points(self, path):
        device, _, name = path.rpartition(".")
        return dict(self.edge.rows(f"SELECT {name} FROM {device}"))

    # -- backups, `publish` and the pipe

    def _copy_slowly(self, offers, call):
        """The files of the first data group may take so long that a whole rename fits before the second snapshot."""
        if call == "backupOffer" and next(offers) == 1 and self.random.random() < 0.8:
            ends_at_s, rename_count = self.stage.timer.now_s() + 60 * self.random.random(), len(self.renames)
            while self.is_renaming and len(self.renames) == rename_count and self.stage.timer.now_s() < ends_at_s:
                self.stage.sleep(0.5)

    def _back_up(self):
        directory = self.directory / "backup"
        for _ in self._turns("backup"):
            self.stage.actor.before_call = partial(self._copy_slowly, count())
            before = self.model.fates()
            try:
                backup_commands.backup(str(directory), keep=1)
            except CommandRefused as refusal:
                self._note_passing(refusal)
                continue
            self.events["backup"] += 1
            self.model.check("the restored backup", self._restored(directory), before)

    def _restored(self, directory):
        """Restore the raw points at the centre, beside the pipe's database, and return them."""
        content = {}
        for database in self.databases:
            BackupCalls(self.centre).restore(directory, database, "root.restored")
            content |= _content(self.centre, "root.restored", database)
            self.centre.sql("DROP DATABASE root.restored")
        return content

    def _publish(self):
        directory = self.directory / "published"
        for _ in self._turns("publish"):
            self.stage.actor.before_call = partial(self._copy_slowly, count())
            before = self.model.fates()
            try:
                backup_commands.publish(str(directory), self.databases)
            except CommandRefused as refusal:
                self._note_passing(refusal)
                continue
            self.events["publish"] += 1
            self.model.check("the published copy", _published(directory), before)

    def _send_now_and_then(self):
        for _ in self._turns("sender") if self.has_pipe else ():
            self._send()

    def _send(self):
        self.stage.once(deletes=True)

    # -- the ending

    def _check_ending(self):
        edge = self.edge
        content = {key: value for path in self.databases for key, value in _content(edge, path, path).items()}
        self.model.check("the edge", content)
        assert {path for path, _ in content} <= {sensor.paths[-1] for sensor in self.model.sensors}
        assert () == edge.newest_state().renames.unfinished
        # From here on, the edge decides about the points whose DELETE has failed.
        for sensor in self.model.sensors:
            for time in sensor.times(Fate.DOUBTFUL):
                sensor.fates[time] = Fate.ALIVE if (sensor.paths[-1], time) in content else Fate.DELETED
        if self.tier_count:
            self._check_results()
        if self.has_pipe:
            self.stage.play([Actor(self._send, 0)])
            self._check_centre()

    def _check_results(self):
        def has_work():
            queries = self.edge.queries.queries
            return any(query.first_pending < self.edge.start + WINDOWS * FINE_MS for query in queries)

        for _ in range(1 + self.tier_count):
            self.edge.run_ms(3_000)
            self.edge.run_while(has_work, 300_000)
        for database in self.databases:
            raw = self.edge.points_below(database)
            for tier, width_ms in [("fine", FINE_MS), ("coarse", COARSE_MS)][: self.tier_count]:
                sums = Counter()
                for (series, time), value in raw.items():
                    sums[series, time - time % width_ms] += value
                results = self.edge.points_below(database.replace("root.", f"root.{tier}_"))
                wrong = sorted(set(results.items()) ^ set(sums.items()))
                assert not wrong, f"the {tier} results of {database} are wrong: {wrong[:4]}"
        assert () == self.edge.queries.losses

    def _check_centre(self):
        """The centre keeps the old paths until the same renames are run there."""
        assert [] == self.edge.losses()
        self.model.check("the centre", _content(self.centre, CENTRE_DATABASE, DATABASE))
        for paths in self.renames:
            status, output = run_rename(self.centre, *(path.replace(DATABASE, CENTRE_DATABASE) for path in paths))
            assert status == 0 or "there is no series" in output, output
        content = _content(self.centre, CENTRE_DATABASE, DATABASE)
        self.model.check("the renamed centre", content)
        assert {path for path, _ in content} <= {sensor.paths[-1] for sensor in self.model.sensors}


def _content(site, database, shown_as):
    return {(f"{shown_as}.{series}", time): value for (series, time), value in site.points_below(database).items()}


def _published(directory):
    content = {}
    for path in directory.glob("root.*/*/data.parquet"):
        for row in pyarrow.parquet.read_table(path).to_pylist():
            time, device = round(1_000 * row.pop("time").timestamp()), row.pop("device")
            content |= {(f"{device}.{name}", time): value for name, value in row.items() if value is not None}
    return content


def play(seed):
    """Play one seed. Return why it fails, or None, and what has happened in it."""
    with TemporaryDirectory() as directory:
        story = Story(seed, directory)
        try:
            story.play()
        except Exception:  # noqa: BLE001 - whatever the product raises here is a finding
            return f"{story.stage.output.getvalue()[-2_000:]}\n{traceback.format_exc(-6)}", story.events
        finally:
            story.close()
    return None, story.events


def fault_of_overlaps(seed):
    return play(seed)[0]
