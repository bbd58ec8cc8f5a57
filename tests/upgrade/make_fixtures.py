"""Lets the release of a format write the fixtures: `python -m tests.upgrade.make_fixtures FORMAT [NAME...]`.

A fixture has the directories of all nodes of a cluster, and what that release answered before it stopped. Fixtures of
a released format are never changed: they are the data that users have.
"""

import io
import json
import os
import shutil
import signal
import sys
import tarfile
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.process.conftest import wait_for
from tests.upgrade.content import content_at
from tests.upgrade.releases import LastingDeletions, Machine, Release, ShortPartitions, kill_all, wait_until_settled

FIXTURES = Path(__file__).parent / "fixtures"
NETWORK = "127.77.0"
PORTS = (9003, 40010, 55560)
"""A directory contains the addresses of its cluster. These are on loopback, and the simulator can use them."""

SCENARIOS = [
    f"{nodes}-{kept}-{end}" for nodes in ("one", "three") for kept in ("log", "files") for end in ("stopped", "killed")
] + ["four-moving-killed"]
"""`log`: all is in the log. `files`: data files, a meta snapshot and a log. `moving`: a slot move is half done.

Before format 9, the fourth node of `moving` has only begun to join, and has no data group yet.
"""

FURTHER_FIXTURES = [(8, "four-installed-killed"), *((number, "one-ordered-killed") for number in range(10, 15))]
"""`installed` is what `moving` is from format 9 on. It has a name of its own, because released fixtures stay.

`ordered` is like `files`, with such short partitions that one database has tiles and bands.
"""

ORDERED_CELLS = 4_000


def write(release, machine, turn, kept):
    script = Path(__file__).parent / "workload.py"
    assert 0 == release.python(script, release.format, turn, machine.address, kept).wait()
    wait_for(lambda: "5=" not in content_at(machine, 1)["points"]["root.expiring.d.v"], "a point has expired")


def flush(release, machines):
    program = "import sys; from iotdb_cluster import Session; Session(sys.argv[1]).execute('FLUSH')"
    before = [manifests(machine) for machine in machines]
    assert 0 == release.python("-c", program, machines[0].address).wait()
    wait_for(lambda: all(manifests(machine) != old for machine, old in zip(machines, before, strict=True)), "a flush")


def has_tiles(machine):
    return any("span_ordered" in line and "root.tiled" in line for line in machine.log().splitlines())


def manifests(machine):
    return {path: path.read_bytes() for path in machine.data.glob("data/*/manifest")}


@contextmanager
def running_cluster(release, nodes, kept, directory, *, ports=None):
    """Play a scenario up to its end. Yields its machines and their content. Ends all processes afterwards."""
    machines = [Machine(directory / f"n{number}", f"{NETWORK}.{number}", ports) for number in range(1, 5)]
    members, spare = machines[: 1 if nodes == "one" else 3], machines[3]
    settings = {} if kept == "log" else {"log_keep_entries": 20}
    if kept == "ordered":
        release = ShortPartitions(release.tree, release.format, ORDERED_CELLS)
    elif release.format >= 13:
        release = LastingDeletions(release.tree, release.format)
    try:
        for machine in members:
            machine.start(release, members, **settings)
        wait_until_settled(members)
        for turn in (1, 2):
            write(release, members[0], turn, kept)
            if kept != "log":
                flush(release, members)
            if kept == "ordered":
                wait_for(lambda: has_tiles(machines[0]), "a span is ordered", 120)
        if nodes == "three" and kept == "files":
            spare.start(release, members, joins=True, **settings)
            wait_until_settled(machines)
            remove = ("-m", "iotdb_cluster", "-r", spare.host, spare.meta_port, "-c", members[0].directory)
            assert 0 == release.python(*remove).wait()
            wait_until_settled(members)
        write(release, members[0], 3, kept)
        found = content_at(members[0], release.format)
        if kept in ("moving", "installed"):
            spare.start(release, members, joins=True, **settings)
            wait_for(lambda: '"step": "install"' in spare.log(), "a move is installed", 120)
            members = machines
        yield members, found
    finally:
        kill_all(machines)


@contextmanager
def paused(machines):
    """The directory of a paused node is what a kill would leave. So one cluster gives the fixtures of both ends."""
    for machine in machines:
        machine.process.send_signal(signal.SIGSTOP)
    for machine in machines:
        os.waitpid(machine.process.pid, os.WUNTRACED)
    yield
    for machine in machines:
        machine.process.send_signal(signal.SIGCONT)


def save(path, directories, found):
    """`directories` are those of nodes or of a backup, by their names in the archive."""
    with tarfile.open(path, "w:xz") as archive:

        def add(name, data):
            info = tarfile.TarInfo(name)
            info.size = len(data)
            archive.addfile(info, io.BytesIO(data))

        add("content.json", json.dumps(found, indent=1, sort_keys=True).encode())
        for prefix, directory in directories.items():
            for file in sorted(directory.rglob("*")):
                name = file.relative_to(directory)
                if file.is_file() and name.parts[0] in ("identity", "raft", "data", "files", "generations"):
                    add(f"{prefix}/{name}", file.read_bytes())


def save_backup(release, machine, found):
    """A backup needs the lock of the directory, so it is made of a copy."""
    copy = shutil.copytree(machine.data, machine.directory / "copy")
    backup = machine.directory / "backup"
    assert 0 == release.python("-m", "iotdb_cluster.cli.main", "backup", backup, "--from-dir", copy).wait()
    save(FIXTURES / f"format{release.format}-backup.tar.xz", {"backup": backup}, found)


def make(release, cluster, ends, directory):
    with running_cluster(release, *cluster.split("-"), directory, ports=PORTS) as (machines, found):
        directories = {machine.directory.name: machine.data for machine in machines}
        if "killed" in ends:
            with paused(machines):
                save(FIXTURES / f"format{release.format}-{cluster}-killed.tar.xz", directories, found)
                if cluster == "one-files" and release.format >= 3:
                    save_backup(release, machines[0], found)
        if "stopped" in ends:
            for machine in machines:
                machine.stop()
            save(FIXTURES / f"format{release.format}-{cluster}-stopped.tar.xz", directories, found)


def main(number, *scenarios):
    ends_by_cluster = {}
    for scenario in scenarios or SCENARIOS:
        cluster, _, end = scenario.rpartition("-")
        ends_by_cluster.setdefault(cluster, []).append(end)
    with tempfile.TemporaryDirectory() as scratch:
        release = Release.unpacked(int(number), Path(scratch))
        for cluster, ends in ends_by_cluster.items():
            make(release, cluster, ends, Path(scratch, cluster))


if __name__ == "__main__":
    main(*sys.argv[1:])
