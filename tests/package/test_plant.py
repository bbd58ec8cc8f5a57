"""The life of a plant without the internet, by the manual's words: install, set up, crash, upgrade, remove.

The nodes run on three machines. A fourth has the broker, and a single node as the centre of a pipe.
"""

import csv
import json
import os
import re
import shutil
import subprocess
import sys
import time
from contextlib import contextmanager
from itertools import pairwise

import pytest

from iotdb_cluster.apps.backup.archive import open_archive
from tests.package.building import PYTHON_HOME
from tests.package.containers import network_of, wait_until
from tests.package.sensors import DIRECT, PUBLISHED, START_MS
from tests.project.pages import PROJECT

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(2_400)]

NODE = "iotdb-cluster"
CA_FILE = "/etc/iotdb-cluster/tls/ca.pem"
SUBSCRIBER = "iotdb-mqtt@hall"
BACKUP = "iotdb-backup"
RELOAD_LATER = "run 'systemctl daemon-reload' later"


def test_the_life_of_a_plant(base, packages, tmp_path):
    old, new = packages
    with network_of(base, tmp_path, [1, 2, 3, 5]) as machines:
        *nodes, server = machines
        first = nodes[0]
        for machine in machines:
            install(machine, old)
        set_up_nodes(nodes)
        set_up_subscriber(first, server)
        set_up_backup(first)
        set_up_pipe(first, server)

        with running_sensors(server, first, tmp_path / "sensors") as sensors:
            crash_and_boot(nodes)
            sensors.wait_for_more()
            failures = sensors.failures
            for node in nodes:
                upgrade(node, new)
                sensors.wait_for_more()
            restart_all_at_once(nodes)
            sensors.wait_for_more()
            assert failures == sensors.failures, "no write fails while the nodes restart"

        expected = check_points(nodes, sensors.count)
        at_centre = [device.replace("root.plant", "root.ulm") for device in (DIRECT, PUBLISHED)]
        wait_until(lambda: [expected] * 2 == [points_of(server, each) for each in at_centre], "the centre has all")
        back_up_with_mistakes(first)
        first.shell("iotdb-cluster restore /mnt/backups --database root.plant --as root.restored")
        assert expected == points_of(first, "root.restored.press")

        check_priorities(first)
        purge_and_install_again(server, new)
        assert expected == points_of(server, at_centre[0])


def test_the_previous_release_upgrades_node_by_node(base, previous_package, packages, tmp_path):
    """The package of 0.13.0 needs a Python on the machine, which can go once its processes have restarted."""
    _, new = packages
    with network_of(base, tmp_path, [1, 2, 3, 5]) as machines:
        *nodes, server = machines
        first = nodes[0]
        for node in nodes:
            shutil.copytree(PYTHON_HOME, node.root / PYTHON_HOME.relative_to("/"), symlinks=True)
            install(node, previous_package)
        set_up_nodes(nodes)
        set_up_subscriber(first, server)

        with running_sensors(server, first, tmp_path / "sensors") as sensors:
            for node in nodes:
                upgrade(node, new)
                sensors.wait_for_more()
            assert 0 == sensors.failures

        wait_until(lambda: "the upgrade is complete" in first.shell("iotdb-cluster status"), "the format has risen")
        for node in nodes:
            assert str(PYTHON_HOME) not in node.shell("cat /proc/[0-9]*/maps 2> /dev/null || true")
            node.shell(f"rm -r {PYTHON_HOME}")
        check_points(nodes, sensors.count)


# ---- the steps


def install(machine, package):
    ports, units = machine.shell("ss -Hlntu"), machine.shell("find /etc/systemd")
    machine.receive(package)
    assert "nothing was started" in machine.follow("guide/set-up.md", "On each machine: install")
    assert (ports, units) == (machine.shell("ss -Hlntu"), machine.shell("find /etc/systemd"))
    assert "" == machine.shell("systemctl list-units --no-legend 'iotdb-*'")
    assert "iotdb 750\n" == machine.shell("rm ./*.deb; stat -c '%U %a' /var/lib/iotdb-cluster")


def set_up_nodes(nodes):
    first, *others = nodes
    (password,) = re.findall(r"the password of root is (\w+)", first.follow("guide/set-up.md", "On the first machine"))
    # `init` has written the package's own units.
    first.shell('cd 10.0.0.2; for unit in iotdb-*; do cmp "$unit" "/lib/systemd/system/$unit"; done')
    for node in others:
        node.receive(first.home / node.address, to="iotdb")
        node.follow("guide/set-up.md", "On each other machine")
    for node in nodes:
        node.words["PRINTED_PASSWORD"] = password
        node.follow("guide/set-up.md", "On any machine: check")


def set_up_subscriber(first, server):
    server.follow("guide/write.md", "The broker")
    first.follow("guide/write.md", "The subscriber")
    wait_until(lambda: "broker_subscribed" in first.shell(f"journalctl -u {SUBSCRIBER}"), "the subscriber is ready")
    first.follow("guide/write.md", "A first reading")


def set_up_backup(first):
    first.shell("mkdir /mnt/backups /mnt/copy")
    first.follow("backup.md", "Every night")
    assert list((first.root / "mnt/copy/root.plant").glob("*/data.parquet"))
    assert "04:30:00" in first.shell("systemctl list-timers iotdb-backup.timer")


def set_up_pipe(first, server):
    server.words["10.0.0.1 10.0.0.2 10.0.0.3"] = server.address
    (password,) = re.findall(r"the password of root is (\w+)", server.follow("guide/set-up.md", "On the first machine"))
    server.exported["IOTDB_PASSWORD"] = password
    wait_until(lambda: 0 == server.attempt("iotdb-cluster status --check").returncode, "the single node serves")
    server.shell("iotdb-cluster sql", grants("station_ulm", "a-long-password", "WRITE ON root.ulm.**"))
    first.shell(
        "iotdb-cluster sql", grants("sender", "another-password", "READ ON root.plant.**", "USE_PIPE ON root.**")
    )
    first.receive(server.root / "etc/iotdb-cluster/tls/ca.pem", to="centre-ca.pem")
    first.words["centre.example"] = server.address
    first.follow("pipes.md", "A pipe as a service")


def crash_and_boot(nodes):
    """The power is off over night. The machine with the backup returns first, and finds no majority."""
    first, *others = nodes
    made = backup_count(first)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.cut_power()
    two_days_ago = time.time() - 2 * 86_400
    os.utime(first.root / f"var/lib/systemd/timers/stamp-{BACKUP}.timer", (two_days_ago, two_days_ago))
    short_pause = first.root / f"etc/systemd/system/{BACKUP}.service.d/pause.conf"
    short_pause.parent.mkdir()
    short_pause.write_text("[Service]\nRestartSec=10\n")

    first.boot()
    wait_until(lambda: "auto-restart" == first.property_of(BACKUP, "SubState"), "the missed backup has failed")
    for node in others:
        node.boot()
    wait_until(lambda: 0 == first.attempt("iotdb-cluster status --check").returncode, "the cluster is back")
    wait_until(lambda: first.property_of(BACKUP, "SubState") in ("dead", "failed"), "the backup was repeated")
    assert made < backup_count(first)
    short_pause.unlink()
    first.shell("systemctl daemon-reload")


def back_up_with_mistakes(machine):
    """A run without a backup is repeated. One that fails only after its backup is not."""
    file = machine.root / "etc/iotdb-cluster/backup.env"
    correct = file.read_text()
    made = backup_count(machine)

    def run_with(line):
        file.write_text(f"{correct}\n{line}\n")
        # After a failure, `start` would wait for the repetition.
        machine.attempt(f"timeout 300 systemctl restart {BACKUP}")
        return machine.property_of(BACKUP, "SubState"), backup_count(machine) - made

    assert ("auto-restart", 0) == run_with("IOTDB_PASSWORD=mistyped")
    assert ("failed", 1) == run_with("PUBLISH_ARGUMENTS=/usr/read-only")
    assert ("dead", 2) == run_with("")


def upgrade(node, package):
    pid = node.pid_of(NODE)
    node.receive(package)
    assert "still runs its old release" in node.follow("upgrade.md", "Install the package")

    # The old node goes on. The processes that it starts from now on have its release, and work.
    children = node.shell(f"cat /proc/{pid}/task/*/children").split()
    node.shell(f"kill {' '.join(children)}")
    wait_until(lambda: set(children).isdisjoint(node.shell("ls /proc").split()), "the old processes have ended")
    query = (
        f"curl -sSf -u root:$IOTDB_PASSWORD --cacert {CA_FILE} https://{node.address}:18080/api/standard_sql"
        """ --json '{"sql": "SELECT 6 * 7"}'"""
    )
    wait_until(lambda: "[[42]]" in node.attempt(query).stdout, "a new gateway and a new SQL process answer")
    assert (pid, ["1", "1", "1"]) == (node.pid_of(NODE), revisions_in(node, NODE))

    node.follow("upgrade.md", "Restart the node")
    assert {"2"} == set(revisions_in(node, NODE))
    assert set(revisions_in(node, SUBSCRIBER)) <= {"2"}


def check_points(nodes, count):
    """Each node has all points of both sensors. Returns those of one sensor."""
    expected = [(START_MS + number, float(number)) for number in range(count)]
    wait_until(lambda: len(points_of(nodes[0], PUBLISHED)) >= count, "the subscriber has caught up")
    for node in nodes:
        assert (expected, expected) == (points_of(node, DIRECT), points_of(node, PUBLISHED))
    return expected


def restart_all_at_once(nodes):
    """As a tool for many machines would run the command."""
    for command in [node.start("iotdb-cluster restart") for node in nodes]:
        output, _ = command.communicate()
        assert 0 == command.returncode, output
    outages = sorted([times_of(node, event)[-1] for event in ("node_ends", "node_serves")] for node in nodes)
    assert all(earlier[1] < later[0] for earlier, later in pairwise(outages)), outages


def check_priorities(node):
    node.attempt(f"curl -m 5 http://{node.address}:9003/")
    node.shell("echo 'ARGUMENTS=http://broker --topic a --prefix root.a' > /etc/iotdb-cluster/mqtt-wrong.env")
    node.shell("systemctl start iotdb-mqtt@wrong")
    wait_until(lambda: "is no broker" in node.shell("journalctl -u iotdb-mqtt@wrong -p err"), "the error is logged")
    node.shell("systemctl stop iotdb-mqtt@wrong")
    priorities = {(event["level"], entry["PRIORITY"]) for entry, event in events_of(node)}
    assert {("info", "6"), ("warning", "4")} <= priorities <= {("info", "6"), ("warning", "4"), ("error", "3")}


def purge_and_install_again(machine, package):
    with failing_reloads(machine):
        for action in ("remove", "purge"):
            printed = machine.shell(f"apt-get {action} iotdb-cluster")
            assert "the data is kept in /var/lib/iotdb-cluster" in printed
            assert "the configuration is kept in /etc/iotdb-cluster" in printed
            assert RELOAD_LATER in printed
            assert 0 == machine.pid_of(NODE)
        assert "" == machine.shell("find /usr /etc/systemd /etc/apt -name '*iotdb*'")
        machine.receive(package)
        assert RELOAD_LATER in machine.follow("guide/set-up.md", "On each machine: install")
    machine.shell("systemctl daemon-reload")
    # The scripts find the configuration and the Python of the package.
    machine.shell("runuser -u iotdb -- /usr/share/iotdb-cluster/sbin/start-node.sh -d")
    machine.shell("/usr/share/iotdb-cluster/sbin/stop-node.sh")
    machine.shell("systemctl enable --now iotdb-cluster")
    wait_until(lambda: 0 == machine.attempt("iotdb-cluster status --check").returncode, "the node is back")


@contextmanager
def failing_reloads(machine):
    """systemd refuses to reload, for example, while /run is nearly full. That must not fail dpkg."""
    first_in_path = machine.root / "usr/sbin/systemctl"
    first_in_path.write_text('#!/bin/sh\n[ "$1" != daemon-reload ] && exec /bin/systemctl "$@"\n')
    first_in_path.chmod(0o755)
    yield
    first_in_path.unlink()


# ---- what the steps look at


class Sensors:
    def __init__(self, output):
        self._output = output

    @property
    def count(self):
        return self._numbers()[0]

    @property
    def failures(self):
        return self._numbers()[1]

    def wait_for_more(self):
        before = self.count
        wait_until(lambda: self.count >= before + 20, "the sensors have written more")

    def _numbers(self):
        return [int(word) for word in ["0 0", *self._output.read_text().split("\n")[:-1]][-1].split()]


@contextmanager
def running_sensors(server, node, output):
    login = [node.exported["IOTDB_PASSWORD"], node.root / "etc/iotdb-cluster/tls/ca.pem"]
    command = ["ip", "netns", "exec", server.name, sys.executable, "-m", "tests.package.sensors", *login]
    with (
        output.open("w") as file,
        subprocess.Popen(command, cwd=PROJECT, stdin=subprocess.PIPE, stdout=file) as process,
    ):
        try:
            sensors = Sensors(output)
            sensors.wait_for_more()
            yield sensors
            process.communicate(timeout=300)
            assert 0 == process.returncode
        finally:
            process.kill()


def grants(user, password, *privileges):
    return f"CREATE USER {user} '{password}';\n" + "".join(f"GRANT {each} TO USER {user};\n" for each in privileges)


def points_of(machine, device):
    """None are there while the series is missing."""
    code = f"""/usr/lib/iotdb-cluster/python - << END
from iotdb_cluster import Session
login = "root", "$IOTDB_PASSWORD"
with Session("{machine.address}:55560", *login, ca_file="{CA_FILE}", dialect="current") as session:
    for row in session.query("SELECT level FROM {device}") if list(session.query("SHOW DEVICES {device}")) else ():
        print(*row, sep=",")
END"""
    return [(int(at), float(value)) for at, value in csv.reader(machine.shell(code).splitlines())]


def backup_count(machine):
    with open_archive(str(machine.root / "mnt/backups"), to_write=False) as archive:
        return len(list(archive.readable(lambda damage: pytest.fail(str(damage)))))


def revisions_in(machine, unit):
    """The revision of the package from which each process of a unit runs."""
    processes = machine.attempt(f"systemctl status --full --lines 0 {unit}").stdout.partition("CGroup:")[2]
    # The line of a child process names its release twice: for Python, and for the launcher.
    by_process = [set(re.findall(r"/release-[\d.]+-(\d+)\+", line)) for line in processes.splitlines()]
    return [revision for revisions in by_process for revision in sorted(revisions)]


def events_of(machine):
    """The node's entries in the journal, each with the event in it."""
    entries = map(json.loads, machine.shell(f"journalctl --all -o json -t {NODE}").splitlines())
    return [(entry, json.loads(entry["MESSAGE"])) for entry in entries]


def times_of(machine, name):
    return [event["timestamp"] for _, event in events_of(machine) if event.get("event") == name]
