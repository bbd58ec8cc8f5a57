"""The check of a node's data files goes on after a restart, and still reads every file."""

from itertools import islice
from random import Random
from types import SimpleNamespace

import pytest

from iotdb_cluster.cluster.controllers.repairs.file_checks import POSITION_FILE, SAVE_MS, checked_blocks
from iotdb_cluster.system.background_time import BackgroundTime, Work
from tests.sim.disk import SimDisk

ALL = [(group, time) for group in (1, 2) for time in (10, 20, 30)]


class Node:
    """Two groups with three files of one block each."""

    def __init__(self, file_ms=SAVE_MS, capacity_bytes=1 << 30):
        self.disk = SimDisk(Random(1), capacity_bytes=capacity_bytes)
        self.clock = self
        self.background = BackgroundTime(SimpleNamespace(now_ms=lambda: 0))
        self.files = list(ALL)
        self._file_ms = file_ms
        self._now_ms = 0
        self._read = []

    def now_ms(self):
        return self._now_ms

    def __iter__(self):
        return map(self.get, (1, 2))

    def get(self, group):
        def check_file(time):
            self._read.append((group, time))
            self._now_ms += self._file_ms
            yield

        times = [time for owner, time in reversed(self.files) if owner == group]
        files = [SimpleNamespace(database="root.a", min_time=time, directory_path=time) for time in times]
        store = SimpleNamespace(
            files=SimpleNamespace(data_files=lambda: files, data_file=lambda path: None),
            health=SimpleNamespace(check_file=check_file),
        )
        return SimpleNamespace(group=group, store=store)

    def start_and_read(self, most_files=None):
        self._read = []
        list(islice(checked_blocks(self, self), most_files))
        return self._read


def test_a_restart_goes_on_with_the_unfinished_file_and_reads_the_earlier_ones_last():
    node = Node()
    assert ALL[:5] == node.start_and_read(5)
    node.disk.crash()
    assert [*ALL[4:], *ALL[:4]] == node.start_and_read()


def test_a_pass_waits_for_background_time_and_counts_the_files_that_are_left():
    node = Node()
    node.background = BackgroundTime(node)
    steps = checked_blocks(node, node)
    assert [True] * 3 == list(islice(steps, 3))
    assert ALL[:1] == node._read
    left = []
    for _ in steps:
        left.append(node.background.pending_files(Work.FILE_CHECKS))
        node._now_ms += node.background.wait_ms(Work.FILE_CHECKS)
    assert [6, 5, 4, 3, 2, 1] == left
    assert 0 == node.background.pending_files(Work.FILE_CHECKS)


def test_the_file_at_the_position_may_be_gone():
    node = Node()
    node.start_and_read(3)
    node.files.remove(ALL[2])
    assert [*ALL[3:], *ALL[:2]] == node.start_and_read()


@pytest.mark.parametrize("content", [b"", b"\xff", b"[1]", b"[[], 1, 2]", b"null", b'[9, "root.z", 0]'])
def test_all_files_are_read_whatever_the_position_is(content):
    node = Node()
    node.disk.write_durably(POSITION_FILE, content)
    assert ALL == node.start_and_read()


@pytest.mark.parametrize("options", [{"file_ms": 1}, {"capacity_bytes": 1 << 20}])
def test_nothing_is_saved_in_a_short_pass_or_on_a_full_disk(options):
    node = Node(**options)
    assert ALL == node.start_and_read()
    assert [] == node.disk.files()


def test_the_bytes_of_a_position():
    node = Node()
    node.start_and_read(2)
    assert b'[1, "root.a", 20]' == node.disk.read(POSITION_FILE)
