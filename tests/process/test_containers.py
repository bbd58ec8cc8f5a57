"""The cluster of docs/containers.md through its whole life. Every start is the same command."""

import sys
import threading
import time
from contextlib import contextmanager
from itertools import count, pairwise

import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from tests.process.conftest import wait_for
from tests.process.containers import containers_on
from tests.process.machines import CLIENT_PORT, PASSWORD, play

pytestmark = [pytest.mark.process, pytest.mark.long]

DEVICES = [f"root.hall{number}.meter" for number in range(8)]


def session_with(containers, **options):
    return Session([(each.name, CLIENT_PORT) for each in containers], "root", PASSWORD, **options)


class Writer:
    """Writes a point after the other, through the first three nodes."""

    def __init__(self, containers):
        self.acknowledged, self.doubtful = set(), set()
        self._acknowledged_at_s = []
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._write, args=(containers,), daemon=True)
        self._thread.start()

    def _write(self, containers):
        with session_with(containers, timeout_ms=10_000) as session:
            for number in count(1):
                if self._is_over.wait(0.05):
                    return
                device = DEVICES[number % len(DEVICES)]
                try:
                    session.insert_row(device, number, ["v"], [number * 3])
                except RequestError:
                    self.doubtful.add((device, number, number * 3))
                else:
                    self.acknowledged.add((device, number, number * 3))
                    self._acknowledged_at_s.append(time.monotonic())

    def wait_for_more(self):
        wanted = len(self.acknowledged) + 2 * len(DEVICES)
        wait_for(lambda: len(self.acknowledged) >= wanted, "the writer goes on")

    @contextmanager
    def during(self, step):
        self.wait_for_more()
        first, failures = len(self._acknowledged_at_s) - 1, len(self.doubtful)
        yield
        self.wait_for_more()
        pause_s = max(after - before for before, after in pairwise(self._acknowledged_at_s[first:]))
        sys.stdout.write(f"{step}: {len(self.doubtful) - failures} failed writes, a pause of {pause_s:.1f} s at most\n")

    def stop(self):
        self._is_over.set()
        self._thread.join()


def members_of(asked):
    with session_with([asked]) as session:
        return session.report().members


def identifiers_by_name(asked):
    members = members_of(asked)
    assert len(members) == len({member.ip for member in members}), members
    return {member.ip: member.identifier for member in members}


def start_together(containers):
    for container in containers:
        container.start()
    for container in containers:
        container.wait_until_ready()


def a_whole_life(site):
    *three, db4, db5 = everyone = containers_on(site)
    db1, db2, db3 = three
    start_together(three)
    assert db1.is_healthy()
    assert "Read-only file system" in db1.execute("touch", "/tmp/file").stdout
    assert "cannot find name" in db1.execute("whoami").stdout
    assert "iotdb" in db1.execute("cat", "/proc/1/cmdline").stdout
    founders = identifiers_by_name(db1)
    writer = Writer(three)

    with writer.during("a rolling restart"):
        for container in three:
            container.stop()
            container.start()
            container.wait_until_ready()
    with writer.during("a stop of all nodes, which return with other addresses"):
        for container in three:
            container.stop()
        start_together(three)
    assert founders == identifiers_by_name(db1)

    with writer.during("a lost volume"):
        db2.kill()
        db2.volume.rename(db2.volume.with_name("lost"))
        db2.volume.mkdir()
        start_together([db2])
        db3.stop()  # With the predecessor as a fourth voter, this would end all writes.
        writer.wait_for_more()
        start_together([db3])
        wait_for(lambda: len(members_of(db1)) == 3, "the predecessor is gone")
    assert founders["db2"] != identifiers_by_name(db1)["db2"]

    with writer.during("from 3 to 5"):
        start_together([db4, db5])
    five = identifiers_by_name(db1)

    with writer.during("from 5 to 3"):
        for container in (db5, db4):
            pid = container.pid
            db1.run(f"remove {container.name}:9003")
            container.wait_until_removed()
            assert (pid, False) == (container.pid, container.is_healthy())
            container.stop()

    with writer.during("from 3 to 5 again"):
        for container in (db4, db5):
            container.start()
        for container in (db4, db5):
            container.wait_until_removed()
        assert ["db1", "db2", "db3"] == sorted(identifiers_by_name(db1))
        assert "was not removed" in db1.run("rejoin db3:9003", status=1)
        for container in (db4, db5):
            db1.run(f"rejoin {container.name}:9003")
            container.wait_until_ready()
            assert (container.volume / f"left-{five[container.name]}" / "identity").exists()
    assert five.keys() == identifiers_by_name(db1).keys()

    writer.stop()
    for container in everyone:
        with session_with([container]) as session:
            stored = {(device, *row) for device in DEVICES for row in session.query(f"SELECT v FROM {device}")}
        assert writer.acknowledged == stored - writer.doubtful
    sys.stdout.write(f"{len(writer.acknowledged)} points were compared on each node\n")
    wait_for(lambda: 0 == db1.execute("iotdb-cluster", "status", "--check").returncode, "there is no fault")


def test_one_command_runs_containers_through_restarts_a_lost_volume_and_scaling(tmp_path):
    play(a_whole_life, tmp_path)
