"""A scene with a plant whose history fills many partitions, in other files on each replica."""

from contextlib import contextmanager
from random import Random
from string import ascii_letters, digits
from types import SimpleNamespace
from unittest.mock import patch

from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from tests.sim.cluster.moving_scene import MovingScene
from tests.storage.timeseries.timeseries_model import read_all

DATABASE = "root.plant"
DEVICES = [f"{DATABASE}.d{number}" for number in range(4)]
DAY_MS = 128
"""The points of a day fill a partition of the simulator."""
KEPT_ENTRIES = 4


class HistoryScene(MovingScene):
    """`points` is what every replica must have. The log is short, so a node that was off gets a snapshot."""

    def __init__(self, seed="history", text_bytes=8, nodes=3, **knobs):
        super().__init__(nodes, seed, **{"databases": 1, "log_keep_entries": KEPT_ENTRIES, **knobs})
        self.points = {device: {} for device in DEVICES}
        self.days = 0
        self._text_bytes = text_bytes
        self._texts = Random(seed)

    def write(self, device, times):
        values = {time: "".join(self._texts.choices(ascii_letters + digits, k=self._text_bytes)) for time in times}
        rows = ", ".join(f"({time}, '{value}')" for time, value in values.items())
        self.sql(f"INSERT INTO {device}(time, v) VALUES {rows}")
        self.points[device] |= {time: value.encode() for time, value in values.items()}

    def write_days(self, count):
        """Each replica flushes after other entries than the others."""
        for day in range(self.days, self.days + count):
            for number, device in enumerate(DEVICES):
                self.write(device, range(day * DAY_MS, day * DAY_MS + 30, 10))
                for member in self.replicas_at(self.nodes[(day + number) % len(self.nodes)]):
                    member.flush_soon()
        self.days += count

    def write_until_the_log_is_dropped(self):
        for time in range(12 * KEPT_ENTRIES * len(DEVICES) if self.is_spread else 12 * KEPT_ENTRIES):
            device = DEVICES[time % len(DEVICES)]
            self.sql(f"INSERT INTO {device}(time, v) VALUES ({self.days * DAY_MS + time % 8}, 'x')")
            self.points[device][self.days * DAY_MS + time % 8] = b"x"
        self.days += 1
        self.sql("FLUSH")

    @property
    def is_spread(self):
        return self.newest_state().slot_map.is_spread(DATABASE)

    def replicas_at(self, node):
        members = node.node.groups if node.is_alive else ()
        return [member for member in members if member.store.schema.has_database(DATABASE)]

    def files_at(self, node):
        return [path for path in node.disk.files() if path.startswith("data/") and f"/{DATABASE}/" in path]

    def bytes_at(self, node):
        return sum(map(node.disk.size, self.files_at(node)))

    @contextmanager
    def counting_reads(self):
        """Count the bytes of files that nodes serve."""
        served, read = SimpleNamespace(bytes=0), OfferedFiles.read

        def counted(offered, *arguments):
            chunk = read(offered, *arguments)
            served.bytes += len(chunk)
            return chunk

        with patch.object(OfferedFiles, "read", counted):
            yield served

    def is_undamaged(self):
        return all(node.is_alive and not node.node.report().damaged_groups for node in self.nodes)

    def compare_all_replicas(self):
        self.settle()
        for device, points in self.points.items():
            stores = [member.store for node in self.nodes for member in self.replicas_at(node)]
            found = [read_all(store, f"{device}.v") for store in stores if store.schema.find(f"{device}.v")]
            assert [sorted(points.items())] * (3 if points else 0) == found, device
