"""Damaged files: what `check` says of them, and the ways out that need no hand work."""

from contextlib import suppress

import numpy as np
import pytest

from iotdb_cluster.client.admin.series import SeriesReader
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.schema import DataType
from tests.process.conftest import wait_for
from tests.project.followers import Followers

pytestmark = pytest.mark.process

TIMES = 1_600_000_000_000 + 1_000 * np.arange(3_000, dtype=np.int64)
VALUES = np.cos(np.arange(3_000) / 50)
SERIES = "root.weather.station.temperature"


def data_files(node):
    """Those that the manifest names. Any other one belongs to an unfinished job, and a start removes it."""
    return [
        path
        for manifest in node.directory.glob("data/*/manifest")
        for path in sorted(manifest.parent.glob("root.weather/*.parquet"))
        if path.name.encode() in manifest.read_bytes()
    ]


def write_until_flushed(cluster, node):
    """Points in files, also in those of `node`: a short log makes a node flush its memory soon."""
    with Session([(each.ip, each.client_port) for each in cluster.nodes]) as session:
        for part in np.array_split(np.arange(len(TIMES)), 50):
            session.insert_tablet(
                "root.weather.station", ["temperature"], [DataType.DOUBLE], TIMES[part], [VALUES[part]]
            )
    wait_for(lambda: data_files(node), "a data file")


def flip_a_byte(path):
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 0x10
    path.write_bytes(data)


@pytest.mark.long
def test_a_damaged_data_file_is_set_aside_and_pulled_again(cluster_of, run_command):
    cluster = cluster_of(3, log_keep_entries=20)
    node = cluster.nodes[1]
    write_until_flushed(cluster, node)
    cluster.kill(node)
    damaged = data_files(node)[0]
    flip_a_byte(damaged)
    name = str(damaged.relative_to(node.directory))

    checked = run_command("check", str(node.directory))
    assert (1, True) == (checked.returncode, f"damaged: {name}, offset " in checked.stdout)

    cluster.start_node(node)
    wait_for(lambda: not damaged.exists(), "the repair", 60)
    cluster.wait_until_ready()
    with SeriesReader((node.ip, node.meta_port)) as reader:
        series = reader.read(SERIES)
    assert (TIMES.tolist(), VALUES.tolist()) == (series.times.tolist(), series.values.tolist())
    assert (node.directory / "damaged" / name).exists()
    cluster.stop()
    checked = run_command("check", str(node.directory))
    assert (0, f"{node.directory}: nothing is damaged\n") == (checked.returncode, checked.stdout)


def test_a_file_that_is_damaged_while_its_node_runs_is_pulled_again(cluster_of):
    cluster = cluster_of(3, log_keep_entries=20)
    node = cluster.nodes[1]
    write_until_flushed(cluster, node)
    damaged = data_files(node)[0]
    flip_a_byte(damaged)
    aside = node.directory / "damaged" / damaged.relative_to(node.directory)

    def is_repaired():
        # Reads find the damage; the regular check would come in a month.
        with suppress(RequestError), SeriesReader((node.ip, node.meta_port)) as reader:
            reader.read(SERIES)
        return aside.exists() and not damaged.exists()

    wait_for(is_repaired, "the repair")
    cluster.wait_until_ready()
    with SeriesReader((node.ip, node.meta_port)) as reader:
        series = reader.read(SERIES)
    assert (TIMES.tolist(), VALUES.tolist()) == (series.times.tolist(), series.values.tolist())
    assert node.process.poll() is None


def test_without_another_replica_a_damaged_data_file_is_a_fault_until_it_is_set_aside(
    cluster_of, run_command, tmp_path
):
    cluster = cluster_of(1, log_keep_entries=20)
    node = cluster.nodes[0]
    write_until_flushed(cluster, node)
    followers = Followers((node.ip, node.client_port), "root.weather")
    backup = (str(tmp_path / "backup"), "--node", f"{node.ip}:{node.client_port}")
    assert 0 == run_command("backup", *backup).returncode
    cluster.stop()
    flip_a_byte(data_files(node)[0])
    cluster.start_node(node)
    cluster.wait_until_ready()
    status = run_command("status", "--meta", f"{node.ip}:{node.meta_port}")
    assert "--set-aside" in status.stdout
    cluster.stop()

    done = run_command("check", "--set-aside", str(node.directory))
    assert (0, True) == (done.returncode, "rows of root.weather, now in" in done.stdout), done.stdout + done.stderr
    cluster.start_node(node)
    cluster.wait_until_ready()
    with Session([(node.ip, node.client_port)]) as session:
        (count,) = session.query(f"select count(temperature) from {SERIES.rpartition('.')[0]}")
    assert 0 < count[-1] < len(TIMES)

    assert 0 == run_command("restore", *backup, "--merge").returncode
    with Session([(node.ip, node.client_port)], dialect="current") as session:
        assert [(len(TIMES),)] == list(session.query("SELECT count(temperature) FROM root.weather.station"))
    followers.check()
