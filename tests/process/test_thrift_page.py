"""The scripts in `sbin/` and the local cluster of the README, as a newcomer follows them."""

import json
import os
import re
import socket
import subprocess
import sys
import urllib.request

import psycopg
import pytest

from iotdb_cluster import Session
from iotdb_cluster.cli.local.stop_node import has_exited, running_pid
from tests.ports import own_network
from tests.process.conftest import COMMAND, wait_for
from tests.project.pages import PROJECT, Reader
from tests.project.tagged_examples import tagged_examples

pytestmark = pytest.mark.process

PASSWORD = "choose your own"


def test_the_readme_removes_a_node_of_a_local_cluster_with_thriftpy2(tmp_path):
    start, remove, status = tagged_examples(PROJECT / "README.md", "cluster")
    (tmp_path / "thrift").symlink_to(PROJECT / "thrift")
    state = {"XDG_STATE_HOME": str(tmp_path / "state")}
    reader = Reader(tmp_path, {}, state)
    _, *arguments = start.code.split()

    with subprocess.Popen(
        [*COMMAND, *arguments], cwd=tmp_path, env=os.environ | state, stdout=subprocess.PIPE
    ) as local:
        try:
            *_, fourth = json.loads(local.stdout.readline())["nodes"]
            reader.run(remove)
            wait_for(lambda: has_exited(fourth["pid"]), "the removed node exits")
            reader.run(status)
        finally:
            local.terminate()


@pytest.mark.usefixtures("no_node_stays")
def test_the_scripts_start_three_nodes_add_a_fourth_and_remove_it(tmp_path):
    start, add, remove_and_stop = tagged_examples(PROJECT / "docs/deploy.md", "scripts")
    network = own_network()
    (tmp_path / "sbin").symlink_to(PROJECT / "sbin")
    reader = Reader(tmp_path, {"127.0.0.": network}, {"IOTDB_PYTHON": sys.executable})

    reader.run(start)
    with Session(f"{network}1:55560", password=PASSWORD) as session:
        session.insert_row("root.plant.press", 1, ["temperature"], [21.5])
    said = reader.run(add)

    # Each node has a gateway and a PostgreSQL port of its own.
    for host in (f"{network}{number}" for number in "1234"):
        wait_for(lambda host=host: is_listening(host, 18080) and is_listening(host, 15432), f"all ports of {host}")
    with urllib.request.urlopen(f"http://{network}4:18080/readyz", timeout=60) as response:
        assert 200 == response.status
    with psycopg.connect(host=f"{network}4", port=15432, user="root", password=PASSWORD, dbname="plant") as connection:
        assert [(21.5,)] == connection.execute("SELECT temperature FROM plant.press").fetchall()

    said += reader.run(remove_and_stop)
    assert ("joining: " in said, "leaving: " in said, re.search(r"\b(slots?|ring)\b", said)) == (True, True, None), said
    directories = sorted((tmp_path / "run").iterdir())
    assert 4 == len(directories)
    wait_for(lambda: not any(map(running_pid, directories)), "the removed node exits, too")


def is_listening(host, port):
    with socket.socket() as probe:
        return 0 == probe.connect_ex((host, port))
