"""An edge and a centre as two simulated clusters, and the real sender of a pipe between them."""

import json
from contextlib import ExitStack, contextmanager
from functools import partial
from random import Random
from unittest.mock import patch

import pyarrow.parquet

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.pace import Pace, Timer
from iotdb_cluster.apps.pipe.saved_values import SavedValues
from iotdb_cluster.apps.pipe.sender import PipeSender
from iotdb_cluster.apps.pipe.verification import Verification
from iotdb_cluster.client.connections import logins
from iotdb_cluster.client.connections.failover import Failover
from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeOptions
from iotdb_cluster.errors import OutcomeUnknown, RemoteError, Unreachable
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.types.pipes import PipeRefused
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.query_scene import QueryScene
from tests.sim.cluster.real_clients import SimulatedClient

SOURCE, TARGET = "root.plant", "root.ulm"
INTERVAL_MS = 2_000
_WRITES = ("pipeRows", "pipeRemovals")


class Killed(BaseException):
    """The process of the sender ends."""


class Site(QueryScene):
    def __init__(self, database, nodes=1, seed="site", **settings):
        super().__init__(nodes, seed, **settings)
        self.database = database

    def put(self, series, times, value=1.5):
        device, _, name = series.rpartition(".")
        rows = ", ".join(f"({time}, {value})" for time in times)
        self.sql(f"INSERT INTO {self.database}.{device}(time, {name}) VALUES {rows}")

    def delete(self, series, first, last):
        self.sql(f"DELETE FROM {self.database}.{series} WHERE time >= {first} AND time <= {last}")

    def content(self):
        return self.points_below(self.database)

    def tag(self, series, value):
        self.sql(f"ALTER TIMESERIES {self.database}.{series} UPSERT TAGS(unit='{value}')")

    def tags(self):
        """The value of the tag of each series that has one."""
        rows = self.rows(f"SHOW TIMESERIES {self.database}.**")
        return {row[1][len(self.database) + 1 :]: json.loads(row[7])["unit"] for row in rows if row[7]}

    def restore(self, content):
        """As after the restore of a backup, the database has another id, and no pipe."""
        self.sql(f"DROP DATABASE {self.database}")
        self.sql(f"CREATE DATABASE {self.database}")
        times = {}
        for (series, time), value in content.items():
            times.setdefault((series, value), []).append(time)
        for (series, value), of_value in times.items():
            self.put(series, of_value, value)

    def losses(self):
        return [loss for pipe in self.leader().node.cluster.state.pipes.outgoing for loss in pipe.losses]

    def problems(self):
        found = find_problems(HealthSurvey([node.node.report() for node in self.nodes if node.is_alive]))
        return [problem.kind for problem in found if problem.subject.startswith(("pipe ", "job "))]

    def disks(self):
        return [node.disk.copy(Random(f"{self.seed}/copy")) for node in self.nodes]

    def go_back_to(self, disks):
        self.watch.is_on = False
        for node, disk in zip(self.nodes, disks, strict=True):
            self.crash(node)
            self.put_disk(node, disk)
        for node in self.nodes:
            node.start()

    @contextmanager
    def low_disk(self):
        with patch.object(self.nodes[-1].disk, "free_bytes", return_value=3 << 20):
            yield


def saved_points(directory):
    """The series, time and value of each point that `overwrite` has saved."""
    points = set()
    for path in directory.glob("*.parquet"):
        for row in pyarrow.parquet.read_table(path).to_pylist():
            time = round(1_000 * row.pop("Time").timestamp())
            device = row.pop("Device").split(".", 2)[2]
            points |= {(f"{device}.{name.partition('(')[0]}", time, row[name]) for name in row if row[name] is not None}
    return points


class TwoSites:
    """Time passes in both clusters whenever the sender waits, or calls one of them.

    `fate(method)` says what the link does to a call to the centre: nothing, or it loses its "request" or its
    "answer", or "delays" its request until `deliver_delayed`.
    """

    def __init__(self, edge=None, centre=None):
        self.edge = edge or Site(SOURCE, seed="edge")
        self.centre = centre or Site(TARGET, seed="centre")
        self.timer = Timer(lambda: max(site.scheduler.now_us for site in (self.edge, self.centre)) / 1e6, self.sleep)
        self.is_link_up = True
        self.round_trip_s = 0.01
        self.fate = lambda method: None
        self.delayed = []
        self.calls = []
        """The methods that the centre has served."""
        self._random = Random("holders")
        self._story = None
        self._resume_at_s = 0.0
        if self.edge.database not in self.edge.leader().node.cluster.state.databases:
            self.edge.sql(f"CREATE DATABASE {self.edge.database}")
        self.sleep(0)

    def sleep(self, seconds):
        until_s = self.timer.now_s() + max(seconds, 0.001)
        while True:
            step_s = min(until_s, self._resume_at_s) if self._story else until_s
            step_us = round(1e6 * max(step_s, self.timer.now_s()))
            for site in (self.edge, self.centre):
                site.run_us(max(0, step_us - site.scheduler.now_us))
            self._tell_story()
            if self.timer.now_s() >= until_s - 1e-6:
                return

    def sender(
        self, *, name="ulm", deletes=False, users=(("root", "root"),) * 2, max_kbit=None, overwrite=None, **options
    ):
        settings = PipeOptions(name, self.edge.database, "centre", self.centre.database, INTERVAL_MS, deletes)
        with self._connected():
            edge, centre = self._sides(users, max_kbit)
            saved = None if overwrite is None else SavedValues(overwrite, centre)
            return PipeSender(edge, centre, settings, saved=saved, random_bytes=self._random.randbytes, **options)

    def once(self, **options):
        sender = self.sender(once=True, **options)
        with self._connected():
            try:
                sender.run()
            finally:
                sender.end(None)
        return sender

    def play(self, story, **options):
        """Run a sender until the story ends, which kills it. A story is a generator of the seconds to wait."""
        self._story, self._resume_at_s = story, self.timer.now_s()
        sender = self.sender(**options)
        try:
            with self._connected():
                sender.run()
        except Killed:
            pass
        except PipeRefused as refusal:
            self._story = None
            with self._connected():
                sender.end(refusal.message)
            raise
        finally:
            self._story = None
        return sender

    def verify(self, *, deletes=False):
        return self.verdict(deletes=deletes).differences

    def verdict(self, *, deletes=False):
        with self._connected():
            sides = self._sides((("root", "root"),) * 2, None)
            return Verification(*sides, "ulm", with_surplus=deletes, show=lambda note: None).run()

    def turn_round(self):
        self.edge, self.centre = self.centre, self.edge

    def deliver_delayed(self):
        while self.delayed:
            self.delayed.pop()()

    def _tell_story(self):
        if self._story is None or self.timer.now_s() < self._resume_at_s - 1e-6:
            return
        story, self._story = self._story, None
        seconds = next(story, None)
        if seconds is None:
            raise Killed
        self._story, self._resume_at_s = story, self.timer.now_s() + max(seconds, 0.001)

    def _sides(self, users, max_kbit):
        return [
            PipeClient(
                f"at the {name}",
                [(f"{name}{number}", CLIENT_PORT) for number in range(site.knobs.nodes)],
                *user,
                site.database,
                Pace(self.timer, kbit),
                tls=False,
            )
            for name, site, user, kbit in zip(
                ("edge", "centre"), (self.edge, self.centre), users, (None, max_kbit), strict=True
            )
        ]

    @contextmanager
    def _connected(self):
        with ExitStack() as stack:
            failover = partial(Failover, now_s=self.timer.now_s, pause=lambda seconds: self.sleep(0.25))
            stack.enter_context(patch.object(logins, "Failover", failover))
            stack.enter_context(patch.object(logins, "ThriftClient", partial(_Client, self)))
            yield


class _Client(SimulatedClient):
    """Its calls to the centre pass the link, with its delay and its faults."""

    def __init__(self, sites, address, service, **_):
        self._sites, self._is_centre = sites, address[0].startswith("centre")
        self._site = sites.centre if self._is_centre else sites.edge
        host = self._site.nodes[int(address[0][-1])].host
        super().__init__(self._site, (host, CLIENT_PORT), service)

    def close(self):
        if not self._sites.delayed:
            super().close()

    def call(self, method, arguments, timeout_ms):
        sites = self._sites
        way_s = sites.round_trip_s / 2 if self._is_centre else 0.005
        sites.sleep(way_s)
        if self._site not in (sites.edge, sites.centre) or (self._is_centre and not sites.is_link_up):
            raise Unreachable("no route")
        fate = sites.fate(method) if self._is_centre else None
        if fate == "delays" and method in _WRITES:
            sites.delayed.append(partial(self.exchange, method, arguments, timeout_ms))
        if fate in ("request", "delays"):
            raise OutcomeUnknown("the link has failed")
        answer = self.exchange(method, arguments, timeout_ms)
        if isinstance(answer, Exception) and not isinstance(answer, RemoteError):
            raise answer
        if self._is_centre:
            sites.calls.append(method)
        sites.sleep(way_s)
        if fate == "answer":
            raise OutcomeUnknown("the link has failed")
        if isinstance(answer, Exception):
            raise answer
        return answer
