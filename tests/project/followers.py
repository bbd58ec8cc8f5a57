"""A continuous query and a pipe with `--deletes`, which run beside a piece of advice."""

import re
from collections import Counter
from contextlib import contextmanager
from unittest.mock import patch

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.pace import Pace, Timer
from iotdb_cluster.apps.pipe.sender import PipeSender
from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.controllers.continuous import controller as continuous_queries
from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeOptions
from iotdb_cluster.types.paths import stored_path
from tests.nodes.rig import wait_for

HOUR_MS = 3_600_000
CENTRE = "root.centre"
COUNTS = "root.counts"


def send_once(address, name, source, target, *, may_adopt=False, password="root", ca_file=None):
    """Run `pipe --once --deletes` between two databases of one cluster. Returns the losses of the pipe."""
    source = stored_path(source)
    timer = Timer()
    with (
        PipeClient("at the edge", [address], "root", password, source, Pace(timer), ca_file=ca_file) as edge,
        PipeClient("at the centre", [address], "root", password, target, Pace(timer), ca_file=ca_file) as centre,
    ):
        options = PipeOptions(name, source, "here", target, 100, carries_deletes=True)
        sender = PipeSender(edge, centre, options, once=True, may_adopt=may_adopt)
        try:
            sender.run()
        finally:
            sender.end(None)
    return sender.pipe.losses


def points_below(session, database):
    """The value of each series and time. The paths lack the database."""
    points = {}
    for path, *_ in list(session.query(f"SHOW TIMESERIES {database}.**")):
        device, name = re.fullmatch(r"(.*?)\.(`[^`]*`|[^.`]+)", path).groups()
        series = path.removeprefix(f"{database}.")
        points |= {(series, time): value for time, value in session.query(f"SELECT {name} FROM {device}")}
    return points


def hourly_counts(points):
    return Counter((series, time - time % HOUR_MS) for series, time in points)


def count_by_hour(session, source):
    session.execute(f"CREATE CQ counts BEGIN SELECT count(**) INTO {COUNTS}.::(::) FROM {source} GROUP BY(1h) END")


@contextmanager
def quick_queries():
    """Nodes in this process look for changes more often than once a second."""
    with patch.object(continuous_queries, "CHECK_MS", 50):
        yield


class Followers:
    """A query counts the points of a database for each hour, and a pipe copies them. Both have caught up at first.

    The counts of `live_series` are not compared: they have points of the present hour, which may end during a test.
    """

    def __init__(self, address, source, password="root", ca_file=None, live_series=()):
        self._source = source
        self._live_series = live_series
        self.connect_to(address, password, ca_file)
        self.create_query()
        self.check()

    def connect_to(self, address, password, ca_file):
        self._address = address
        self._login = {"password": password, "ca_file": ca_file}

    def create_query(self):
        with self._session() as session:
            count_by_hour(session, self._source)

    def check(self, *, gone=None, may_adopt=False):
        """Both must have all points of the database, and those that are `gone` there. No collector may write."""
        with quick_queries(), self._session() as session:
            expected = points_below(session, self._source) | (gone or {})
            counts = self._settled(hourly_counts(expected))
            if may_adopt:
                # This cluster is the centre, too. What is left of the former pipe there would block its name.
                session.execute("DROP PIPE IF EXISTS copy")
            losses = send_once(self._address, "copy", self._source, CENTRE, may_adopt=may_adopt, **self._login)
            assert () == losses
            assert expected == points_below(session, CENTRE)
            wait_for(lambda: counts == self._settled(points_below(session, COUNTS)), "the query has counted all points")
            listed = list(session.query("SHOW CQ LOSSES"))
            assert [] == listed, listed

    def _settled(self, counts):
        return {(series, hour): count for (series, hour), count in counts.items() if series not in self._live_series}

    def _session(self):
        return Session([self._address], "root", dialect="current", **self._login)
