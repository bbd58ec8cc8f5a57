"""Six nodes in three rooms, set up with the commands of docs/zones.md. Each room loses its power in turn."""

import json
import os
import shutil
import signal
import socket

import pytest
import yaml

from iotdb_cluster.cli.local.cluster import choose_ports
from iotdb_cluster.cli.local.stop_node import running_pid
from iotdb_cluster.client.session import Session
from tests.process.conftest import is_alive, wait_for
from tests.project.followers import Followers

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.usefixtures("no_node_stays"), pytest.mark.timeout(900)]

ROOMS = {
    "north": ("127.0.1.1", "127.0.1.2"),
    "south": ("127.0.1.3", "127.0.1.4"),
    "gate": ("127.0.1.5", "127.0.1.6"),
}
HOSTS = [host for hosts in ROOMS.values() for host in hosts]
DEVICES = [f"root.plant.m{number}" for number in range(60)]
PASSWORD = "known to all rooms"


class Plant:
    def __init__(self, directory, run_command):
        self._directory, self._run_command = directory, run_command
        ((meta, data, self._client_port), (self.http_port, _, _)) = choose_ports(2, None)
        hosts = [f"{host}@{room}" for room, hosts in ROOMS.items() for host in hosts]
        written = run_command("init", *hosts, "--dir", str(directory), "--password", PASSWORD)
        assert "will survive the loss of any one of its 3 zones" in written.stdout, written
        for host in HOSTS:
            ports = {"local_meta_port": meta, "local_data_port": data, "local_client_port": self._client_port}
            seeds = ",".join(f"{each}:{meta}:{data}" for each in HOSTS)
            self.configure(host, **ports, seed_nodes=seeds, rpc_port=0, http_port=0, pg_port=0)

    def configure(self, host, **settings):
        path = self._directory / host / "conf" / "iotdb-cluster.yaml"
        path.write_text(yaml.safe_dump(yaml.safe_load(path.read_text()) | settings))

    def run(self, host, *arguments):
        done = self._run_command(*arguments, cwd=self._directory / host, timeout_s=400)
        assert 0 == done.returncode, done
        return done.stdout

    def status(self, host):
        return json.loads(self._run_command("status", "--json", cwd=self._directory / host).stdout)

    def session(self, hosts):
        return Session([(host, self._client_port) for host in hosts], "root", PASSWORD)

    def followers(self):
        return Followers((HOSTS[0], self._client_port), "root.plant", PASSWORD)

    def kill(self, host):
        pid = running_pid(self._directory / host / "data")
        os.kill(pid, signal.SIGKILL)
        wait_for(lambda: not is_alive(pid), "the node has ended")

    def lose_disk(self, host):
        shutil.rmtree(self._directory / host / "data")

    def wait_until_well(self):
        wait_for(lambda: self.status(HOSTS[0])["problems"] == [], "status finds no problem")


def test_all_devices_can_be_written_and_read_without_any_one_room_also_after_a_replace(tmp_path, run_command):
    plant = Plant(tmp_path, run_command)
    for host in HOSTS:
        plant.run(host, "start", "-d")
    with plant.session(HOSTS) as session:
        session.execute("CREATE DATABASE root.plant WITH DATA_REGION_GROUP_NUM=6")
        session.insert_rows([(device, 0, ["v"], [0]) for device in DEVICES])
    followers = plant.followers()
    with plant.session(HOSTS) as session:
        session.execute("DELETE FROM root.plant.*.v WHERE time >= 0 AND time <= 0")

    lost = next(node["identifier"] for node in plant.status(HOSTS[0])["nodes"] if node["ip"] == "127.0.1.3")
    plant.kill("127.0.1.3")
    plant.lose_disk("127.0.1.3")
    assert "survive the loss of any one of its 3 zones" in plant.run("127.0.1.3", "replace", str(lost))

    for time, dark in enumerate(ROOMS.values(), 1):
        plant.wait_until_well()
        assert plant.status(HOSTS[0])["survives_zone_loss"] is True
        for host in dark:
            plant.kill(host)
        with plant.session([host for host in HOSTS if host not in dark]) as session:
            session.insert_rows([(device, time, ["v"], [time]) for device in DEVICES])
            assert [(time,) * len(DEVICES)] == [
                tuple(row) for row in session.query("SELECT count(v) FROM root.plant.*")
            ]
        for host in dark:
            plant.run(host, "start", "-d")
    plant.wait_until_well()
    followers.check()

    # Another program takes the port of a gateway while its node is down.
    plant.run(HOSTS[-1], "stop")
    plant.configure(HOSTS[-1], http_port=plant.http_port)
    with socket.create_server((HOSTS[-1], plant.http_port)):
        plant.run(HOSTS[-1], "start", "-d")
        wait_for(
            lambda: "process_failing" in [each["kind"] for each in plant.status(HOSTS[0])["problems"]], "a warning"
        )
