"""Three replicas of a plant with ordered history, and all that its users do in a day."""

from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from datetime import UTC, datetime
from random import Random
from unittest.mock import Mock, patch

import pyarrow as pa

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.backups import back_up
from iotdb_cluster.apps.backup.places import open_place, scratch_disk
from iotdb_cluster.apps.backup.published_copy import RECORDS, PublishedCopy
from iotdb_cluster.apps.backup.publishing import Publisher
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.apps.pipe import pace, sweep
from iotdb_cluster.client.session import Session
from iotdb_cluster.cluster.controllers.repairs import history_checks, repair
from iotdb_cluster.server.node import ordering_keeper
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.clock_scene import DAY_MS, HOUR_MS
from tests.sim.cluster.real_clients import real_clients_in
from tests.sim.cluster.two_sites import SOURCE, TARGET, Site, TwoSites
from tests.sim.cluster.work_meter import WorkMeter
from tests.sim.stories.backups import Calls

REPLICAS = 3
DEVICES = [f"d{number:02}" for number in range(32)]
SHORT_LIVED = DEVICES[1::6]
"""Each of these has a TTL of its own. They are more than `compact_at_deletions`."""
FIELDS = ("s", "t")
DAY_POINTS = 24 * len(DEVICES) * len(FIELDS)
SPAN_DAYS = 4
BEGIN_MS = 18_520 * DAY_MS
"""The history ends here, with a span, shortly after the time at which simulated clocks start."""

SETTINGS = StoreSettings(
    partition_cells=DAY_POINTS * 9 // 8,
    ordering_partitions=SPAN_DAYS,
    tile_cells=SPAN_DAYS * DAY_POINTS // 2,
    compact_at_deletions=4,
    statistics_rows=8,
    page_files=8,
    summary_files=2,
)
"""A partition lasts a day, and a span has two tiles."""

ROUND_MS = ordering_keeper.ROUND_MS
CONSTANTS = (
    (repair, "CHECK_AGAIN_MS", 7 * DAY_MS),
    (repair, "START_FILES_AGAIN_MS", DAY_MS),
    (history_checks, "ROUND_MS", ROUND_MS),
    (history_checks, "FIRST_COMPARISON_MS", 3 * ROUND_MS),
    (history_checks, "COMPARE_AGAIN_MS", 6 * HOUR_MS),
    (ordering_keeper, "TTL_SHARE", 1 / 2),
    # The daily comparison of a pipe takes a fixed number of old points. It shrinks like the partitions.
    (sweep, "OLDER_POINTS", DAY_POINTS),
    (pace.Pace, "piece_points", SPAN_DAYS * DAY_POINTS),
)
"""The clocks jump here, so the timers need not be as short as in other scenes. A TTL of ten days allows whole spans."""


class _Site(Site):
    def _settings(self, number):
        timing = {"heartbeat_interval_ms": 1_000, "election_timeout_min_ms": 3_000, "election_timeout_max_ms": 4_000}
        limits = {"leader_stall_timeout_ms": 20_000, "write_deadline_ms": 60_000, "fetch_size": 10_000}
        return replace(super()._settings(number), **timing, **limits)

    def boot(self):
        self.hardware.store_settings = SETTINGS if self.knobs.nodes == REPLICAS else StoreSettings()
        self.watch.is_on = False
        self.watch.attach = lambda member, incarnation, removes_replaced: None
        for node in self.nodes:
            node.longest_job_ms = 1
            node.clock.wall_offset_ms = BEGIN_MS
        return super().boot()

    def session(self):
        return Session([(self.nodes[0].host, CLIENT_PORT)], time_zone="Z", dialect="current", tls=False)


class PlantLife:
    """The plant has a row an hour. Its oldest points are expiring, and so are younger ones of `SHORT_LIVED`."""

    def __init__(self, directory):
        self.plant = _Site(SOURCE, REPLICAS, "plant")
        self.sites = TwoSites(self.plant, _Site(TARGET, seed="centre"))
        self.meter = WorkMeter(self.plant)
        self.days = 0
        self._directory = directory
        self._newest_backup = None

    def load(self, history_days):
        for day in range(-history_days, 0, SPAN_DAYS):
            self._write_days(day, SPAN_DAYS)
        self.plant.sql(f"CREATE CQ top BEGIN SELECT max_value(s) INTO root.top.d(s) FROM {SOURCE}.d00 GROUP BY(1h) END")
        self.plant.sql(f"SET TTL TO {SOURCE} {history_days + 2}d")
        for device in SHORT_LIVED:
            self.plant.sql(f"SET TTL TO {SOURCE}.{device} 10d")
        # In these days, each kind of work goes through the history once.
        for _ in range(3):
            self.live_a_day()

    def live_a_day(self):
        self.days += 1
        self._skip(BEGIN_MS + self.days * DAY_MS + 3 * HOUR_MS - self.plant.now)
        self._write_days(self.days - 1, 1)
        with self.meter.running("pipe"):
            self.sites.once()
        self.publish()
        self._skip(ROUND_MS)
        self.publish()
        self.back_up()

    def write_late_row(self):
        """The row lies in the last span of the history, in each of its tiles in turn."""
        device = DEVICES[16 * (self.days % 2)]
        self.plant.put(f"{device}.s", [BEGIN_MS - 12 * HOUR_MS + self.days])

    def restart(self, number):
        node = self.plant.nodes[number]
        node.stop_politely()
        self.plant.until(lambda: not node.is_alive)
        node.start()
        self.plant.settle()

    def back_up(self):
        now = datetime.fromtimestamp(self.plant.now / 1_000, UTC)
        with self._source("backup") as source, open_archive(f"{self._directory}/backup", to_write=True) as archive:
            before = self._newest_backup and archive.load(self._newest_backup)
            self._newest_backup = back_up(source, archive, before, now, Mock()).name

    def publish(self):
        with (
            self._source("publish") as source,
            open_place(f"{self._directory}/published", "a published copy", (RECORDS,), to_write=True) as place,
            scratch_disk() as scratch,
        ):
            Publisher(source, PublishedCopy(place), scratch, Mock()).publish(SOURCE)

    def files(self):
        """Return the plant's data files on all replicas."""
        members = [member for node in self.plant.nodes for member in node.node.groups]
        return [file for member in members for file in member.store.files.data_files() if file.database == SOURCE]

    @contextmanager
    def _source(self, command):
        """The commands keep to one replica, as they do by their records."""
        preferred = dict.fromkeys(self.plant.data_groups(), self.plant.nodes[0].node.context.me.identifier)
        with (
            self.meter.running(command),
            real_clients_in(self.plant),
            closing(RunningCluster(Calls(self.plant), preferred)) as source,
        ):
            yield source

    def _write_days(self, first_day, count):
        random = Random(first_day)
        times = range(BEGIN_MS + first_day * DAY_MS, BEGIN_MS + (first_day + count) * DAY_MS, HOUR_MS)
        with real_clients_in(self.plant), self.plant.session() as session:
            for hour in range(0, len(times), 24):
                rows = {"device": DEVICES * 24, "time": [time for time in times[hour : hour + 24] for _ in DEVICES]}
                values = {name: [random.random() for _ in rows["time"]] for name in FIELDS}
                session.insert_table(pa.table(rows | values), prefix=SOURCE)
        self.plant.sql("FLUSH")

    def _skip(self, duration_ms):
        """Advance all clocks at once, and then let each background thread look for work."""
        for node in (*self.plant.nodes, *self.sites.centre.nodes):
            node.clock.offset_us += 1_000 * duration_ms
            node.set_time_of_day(duration_ms)
        self.sites.sleep(12)


@contextmanager
def plant_with_history(history_days, directory):
    with ExitStack() as stack:
        for module, name, value in CONSTANTS:
            stack.enter_context(patch.object(module, name, value))
        life = PlantLife(directory)
        life.load(history_days)
        yield life
