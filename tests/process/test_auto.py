"""`--auto` as the unit runs it, and the probes that a platform waits for."""

import shutil
import socket
import subprocess
import sys
from contextlib import suppress

import numpy as np
import pytest

from tests.apps.gateway.rig import Http
from tests.process.conftest import wait_for
from tests.process.machines import Machine, play

pytestmark = [pytest.mark.process, pytest.mark.long]

PROBE_PORT = 18081


def start(machine, *variables):
    command = [*machine.inside, "env", *variables, sys.executable, "-m", "iotdb_cluster", "--auto"]
    return subprocess.Popen(command, cwd=machine.home)


def probe(machine, path):
    with suppress(OSError):
        return Http(f"http://{machine.ip}:{PROBE_PORT}").get(path, headers={}).status


def wait_until_ready(*machines):
    for machine in machines:
        wait_for(lambda machine=machine: 200 == probe(machine, "/readyz"), f"{machine.host} is ready")


def messages_in(systemd):
    messages = []
    with suppress(BlockingIOError):
        while True:
            messages.append(systemd.recv(100, socket.MSG_DONTWAIT).decode())
    return messages


def a_machine_comes_and_goes(site):
    """All ports need certificates."""
    first, second, _ = machines = site.machines(3)
    site.init(machines, "--tls", tls_client_certificates=True, http_probe_port=PROBE_PORT)
    for machine in machines:
        start(machine)
    wait_until_ready(*machines)
    assert 0 != first.execute("curl", "-sk", f"https://{first.ip}:18080/livez").returncode

    second.kill()
    shutil.rmtree(second.home / "data")
    start(second)
    wait_until_ready(second)

    new = Machine(site, 4)
    first.run(f"init {new.host} --join --authority ../authority")
    new.home = first.home / new.host
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("/run/notify")
        process = start(new, "NOTIFY_SOCKET=/run/notify")
        wait_until_ready(new)
        first.run(f"remove {new.host}:9003")
        wait_for(lambda: "was removed" in new.problems().get("not_bootstrapped", ""), "it stays out")
        wait_for(lambda: (200, 503) == (probe(new, "/livez"), probe(new, "/readyz")), "it lives, and is not ready")
        first.run(f"rejoin {new.host}:9003")
        wait_until_ready(new)
        # systemd would kill a service that goes on after STOPPING.
        assert (["READY=1"] * 3, process.pid) == (messages_in(systemd), new.pid)
        new.run("stop")
        assert (0, ["STOPPING=1"]) == (process.wait(60), messages_in(systemd))


def test_a_lost_disk_a_new_machine_and_a_removal_need_no_other_start(tmp_path):
    play(a_machine_comes_and_goes, tmp_path)


def applied_by_group(machine):
    with machine.session() as session:
        return {group.header: group.last_applied for group in session.report().groups}


def a_node_returns_behind_a_slow_link(site, log_keep_mb):
    first, second, late = machines = site.machines(3)
    site.init(machines, http_probe_port=PROBE_PORT, log_keep_mb=int(log_keep_mb), memtable_limit_mb=4)
    for machine in machines:
        start(machine)
    wait_until_ready(*machines)
    late.run("stop")
    values = np.random.default_rng(1).random(50_000)
    with first.session() as session:
        for batch in range(30):
            times = np.arange(len(values)) + batch * len(values)
            session.insert_tablet("root.plant.press", ["force"], ["DOUBLE"], times, [values + batch])
            assert [200, 200] == [probe(first, "/readyz"), probe(second, "/readyz")]
    missed = applied_by_group(first)

    late.limit_download("10mbit")
    start(late)
    wait_until_ready(late)
    applied = applied_by_group(late)
    assert [] == [group for group, index in missed.items() if applied[group] < index], (missed, applied)
    second.run("stop")
    wait_for(late.takes_writes, "two nodes take writes")


@pytest.mark.parametrize("log_keep_mb", [pytest.param("64", id="from the log"), pytest.param("1", id="by a snapshot")])
def test_a_node_that_returns_is_ready_only_with_what_it_has_missed(log_keep_mb, tmp_path):
    play(a_node_returns_behind_a_slow_link, tmp_path, log_keep_mb)
