"""A plant whose months pass in seconds, beside a plain record of what it was told."""

import struct
import time
from collections import Counter
from random import Random

import psutil

from iotdb_cluster.errors import Corruption
from iotdb_cluster.storage.logstore.disk import RealDisk
from tests.apps.pipe.rig import SOURCE, TARGET, Site
from tests.process.conftest import wait_for
from tests.storage.timeseries.manifests import load_manifest

HOUR_MS = 3_600_000
DAY_MS = 24 * HOUR_MS
MONTH_MS = 30 * DAY_MS
WINDOW_MS = 10 * DAY_MS
TTL_MS = 6 * MONTH_MS
SUMS = "root.sums"
KEPT_DEVICE = "reference"
"""It is an exception to the TTL."""


class Calendar:
    """The time of day of all processes of the test."""

    def __init__(self, file):
        self.file = file
        self.file.write_bytes(bytes(8))
        self.today = time.time_ns() // 10**6 // WINDOW_MS * WINDOW_MS
        """The true time. Points lie hours away from it, so the seconds that a month takes do not matter."""
        self.show(self.today)

    def show(self, time_ms):
        with self.file.open("r+b") as file:
            file.write(struct.pack("q", time_ms + HOUR_MS - time.time_ns() // 10**6))


def site_of(cluster, database):
    return Site([(node.ip, node.client_port) for node in cluster.nodes], database, repeatable=True)


class Plant:
    """Three nodes keep raw points for six months, and their sums for ever. A pipe sends the raw points to a centre."""

    def __init__(self, cluster, centre, calendar, stack):
        self.cluster = cluster
        self.calendar = calendar
        self.edge = stack.enter_context(site_of(cluster, SOURCE))
        self.sums = stack.enter_context(site_of(cluster, SUMS))
        self.centre = stack.enter_context(site_of(centre, TARGET))
        self.random = Random(5)
        self.points = {}
        self.edge.execute(f"CREATE DATABASE {SOURCE} WITH DATA_REGION_GROUP_NUM=3")
        self.edge.execute(f"CREATE CQ sums BEGIN SELECT sum(**) INTO {SUMS}.::(::) FROM {SOURCE} GROUP BY(10d) END")
        self.edge.execute(f"SET TTL TO {SOURCE}.{KEPT_DEVICE} INF")
        self.edge.execute(f"SET TTL TO {SOURCE} {TTL_MS}ms")
        self.write([("press0", calendar.today + 3_650 * DAY_MS)])

    def write(self, rows):
        """Whole numbers keep the sums exact."""
        points = {(device, at): float(self.random.randrange(1_000)) for device, at in rows}
        self.edge.insert_rows([(f"{SOURCE}.{device}", at, ["v"], [value]) for (device, at), value in points.items()])
        self.points |= {(f"{device}.v", at): value for (device, at), value in points.items()}

    def pass_month(self, number):
        """Each month has a device of its own. A logger delivers a month late, and somebody corrects an old point."""
        begin = self.calendar.today
        self.calendar.today += MONTH_MS
        self.calendar.show(self.calendar.today)
        for site in (self.edge, self.centre):
            site.execute("ACCEPT CLOCK AT now()")
        devices = [*(f"press{press}" for press in range(6)), KEPT_DEVICE, f"batch{number}"]
        for window in range(begin, self.calendar.today, WINDOW_MS):
            times = range(window + 6 * HOUR_MS, window + WINDOW_MS, 12 * HOUR_MS)
            on_time = [(device, at) for device in devices for at in times]
            late = [("logger", at - MONTH_MS) for at in times]
            self.write([*on_time, *late, ("press1", times[0] - 2 * MONTH_MS)])
            self.edge.execute("FLUSH")
        wrong_at = begin - MONTH_MS + 6 * HOUR_MS
        self.edge.delete("press2.v", wrong_at, wrong_at)
        self.points.pop(("press2.v", wrong_at), None)

    def unexpired(self):
        oldest = self.calendar.today - TTL_MS
        kept = f"{KEPT_DEVICE}.v"
        return {(series, at): value for (series, at), value in self.points.items() if at > oldest or series == kept}

    def compare(self):
        """Wait until the edge, the sums and the centre have exactly the right points."""
        sums = Counter()
        for (series, at), value in self.points.items():
            if at < self.calendar.today:
                sums[series, at - at % WINDOW_MS] += value
        _wait_for_content(self.centre, self.points)
        _wait_for_content(self.sums, dict(sums), before=self.calendar.today)
        _wait_for_content(self.edge, self.unexpired())

    def compare_replicas(self):
        for address in self.edge.addresses:
            with Site([address], SOURCE) as replica:
                replica.execute("SET CONSISTENCY LEVEL WEAK")
                _wait_for_content(replica, self.unexpired())

    def resources(self):
        """What the first node holds. No fault restarts it. A file that is open counts only as a file.

        The data files in the manifests are counted for each region. Other files include directories and leftovers.
        """
        node = self.cluster.nodes[0]
        process = psutil.Process(node.pid)
        files = [path for name in ("data", "raft") for path in (node.directory / name).rglob("*")]
        open_files = {file.path for file in process.open_files()} & set(map(str, files))
        descriptors = process.num_fds() - len(open_files)
        manifests = {path.parent: listed_in(path.parent) for path in node.directory.glob("data/*/manifest")}
        named = {group / file.directory_path for group, manifest in manifests.items() for file in manifest.files}
        return {
            "data files": sorted(Counter(path.parent for path in named).values()),
            "other files": len(set(files) - named),
            "threads": process.num_threads(),
            "descriptors": descriptors,
        }


def _wait_for_content(site, expected, before=float("inf")):
    found = {}

    def is_equal():
        nonlocal found
        time.sleep(0.2)
        found = {(series, at): value for (series, at), value in site.content().items() if at < before}
        return expected == found

    try:
        wait_for(is_equal, f"{site.database} has the right points", 90)
    except AssertionError as error:
        error.add_note(f"missing: {sorted(expected.items() - found.items())[:9]}")
        error.add_note(f"surplus: {sorted(found.items() - expected.items())[:9]}")
        raise


def listed_in(group):
    """The manifest of a running node's group. A job may replace a page after its root was read."""
    for attempt in range(3):
        try:
            return load_manifest(RealDisk(group.parent, read_only=True), group.name)
        except Corruption:
            if attempt == 2:
                raise
