"""A continuous query and a pipe with `--deletes`, which run beside a piece of advice."""

import re
from collections import Counter
from contextlib import contextmanager
from unittest.mock import patch

from iotdb_cluster.apps.pipe.client import PipeClient
from iotdb_cluster.apps.pipe.pace import Pace, Timer
from iotdb_cluster.apps.pipe.sender import PipeSender
from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.controllers.retention import continuous_queries
from iotdb_cluster.cluster.metagroup.derived.pipe import PipeOptions
from iotdb_cluster.types.paths import stored_path
from tests.nodes.rig import wait_for

HOUR_MS = 3_600_000
CENTRE = "root.centre"
COUNTS = "root.counts"


def send_once(address, name, source, target, *, may_adopt=False, password="root"):
    """Run `pipe --once --deletes` between two databases of one cluster. Returns the losses of the pipe."""
    source = stored_path(source)
    timer = Timer()
    with (
        PipeClient("at the edge", [address], "root", password, source, Pace(timer)) as edge,
        PipeClient("at the centre", [address], "root", password, target, Pace(timer)) as centre,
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
    """A query counts the points of a database for each hour, and a pipe copies them. Both have caught up at first."""

    def __init__(self, address, source, password="root"):
        self._address = address
        self._password = password
        self._source = source
        self.create_query()
        self.check()

    def create_query(self):
        with self._session() as session:
            count_by_hour(session, self._source)

    def check(self, *, gone=None, may_adopt=False):
        """Both must have all points of the database, and those that are `gone` there. No collector may write."""
        with quick_queries(), self._session() as session:
            expected = points_below(session, self._source) | (gone or {})
            counts = hourly_counts(expected)
            if may_adopt:
                # This cluster is the centre, too. What is left of the former pipe there would block its name.
                session.execute("DROP PIPE IF EXISTS copy")
            losses = send_once(
                self._address, "copy", self._source, CENTRE, may_adopt=may_adopt, password=self._password
            )
            assert () == losses
            assert expected == points_below(session, CENTRE)
            wait_for(lambda: counts == points_below(session, COUNTS), "the query has counted all points")
            assert [] == list(session.query("SHOW CQ LOSSES"))

    def _session(self):
        return Session([self._address], "root", self._password, dialect="current")
