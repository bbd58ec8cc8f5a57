"""Lets the release of a format write the fixtures: `python -m tests.upgrade.make_fixtures FORMAT [NAME...]`.

A fixture has the directories of all nodes of a cluster, and what that release answered before it stopped. Fixtures of
a released format are never changed: they are the data that users have.
"""

import io
import json
import signal
import sys
import tarfile
import tempfile
from contextlib import contextmanager
from pathlib import Path

from tests.process.conftest import wait_for
from tests.upgrade.content import content_at
from tests.upgrade.releases import Machine, Release, kill_all, wait_until_settled

FIXTURES = Path(__file__).parent / "fixtures"
NETWORK = "127.77.0"
PORTS = (9003, 40010, 55560)
"""A directory contains the addresses of its cluster. These are on loopback, and the simulator can use them."""

SCENARIOS = [
    f"{nodes}-{kept}-{end}" for nodes in ("one", "three") for kept in ("log", "files") for end in ("stopped", "killed")
] + ["four-moving-killed"]
"""`log`: all is in the log. `files`: data files, a meta snapshot and a log. `moving`: a slot move is half done."""


def write(release, machine, turn, kept):
    script = Path(__file__).parent / "workload.py"
    assert 0 == release.python(script, release.format, turn, machine.address, kept).wait()
    wait_for(lambda: "5=" not in content_at(machine, 1)["points"]["root.expiring.d.v"], "a point has expired")


def flush(release, machines):
    program = "import sys; from iotdb_cluster import Session; Session(sys.argv[1]).execute('FLUSH')"
    before = [manifests(machine) for machine in machines]
    assert 0 == release.python("-c", program, machines[0].address).wait()
    wait_for(lambda: all(manifests(machine) != old for machine, old in zip(machines, before, strict=True)), "a flush")


def manifests(machine):
    return {path: path.read_bytes() for path in machine.data.glob("data/*/manifest")}


@contextmanager
def stopped_cluster(release, scenario, directory, *, ports=None):
    """Play a scenario. Yields its machines, which have stopped, and their content. Ends all processes afterwards."""
    nodes, kept, end = scenario.split("-")
    machines = [Machine(directory / f"n{number}", f"{NETWORK}.{number}", ports) for number in range(1, 5)]
    members, spare = machines[: 1 if nodes == "one" else 3], machines[3]
    settings = {} if kept == "log" else {"log_keep_entries": 20}
    try:
        for machine in members:
            machine.start(release, members, **settings)
        wait_until_settled(members)
        for turn in (1, 2):
            write(release, members[0], turn, kept)
            if kept != "log":
                flush(release, members)
        if nodes == "three" and kept == "files":
            spare.start(release, members, joins=True, **settings)
            wait_until_settled(machines)
            remove = ("-m", "iotdb_cluster", "-r", spare.host, spare.meta_port, "-c", members[0].directory)
            assert 0 == release.python(*remove).wait()
            wait_until_settled(members)
        write(release, members[0], 3, kept)
        found = content_at(members[0], release.format)
        if kept == "moving":
            spare.start(release, members, joins=True, **settings)
            wait_for(lambda: "install" in spare.log(), "a move is installed", 120)
            members = machines
        if end == "killed":
            kill_all(members)
        for machine in members:
            machine.stop(signal.SIGTERM)
        yield members, found
    finally:
        kill_all(machines)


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


def main(number, *scenarios):
    with tempfile.TemporaryDirectory() as scratch:
        release = Release.unpacked(int(number), Path(scratch))
        for scenario in scenarios or SCENARIOS:
            with stopped_cluster(release, scenario, Path(scratch, scenario), ports=PORTS) as (machines, found):
                directories = {machine.directory.name: machine.data for machine in machines}
                save(FIXTURES / f"format{number}-{scenario}.tar.xz", directories, found)
                if scenario == "one-files-killed" and release.format >= 3:
                    backup = ("backup", Path(scratch, "backup"), "--from-dir", machines[0].data)
                    assert 0 == release.python("-m", "iotdb_cluster.cli.main", *backup).wait()
                    save(FIXTURES / f"format{number}-backup.tar.xz", {"backup": backup[1]}, found)


if __name__ == "__main__":
    main(*sys.argv[1:])
