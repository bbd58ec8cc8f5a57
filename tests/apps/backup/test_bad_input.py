"""No backup ends in a traceback, and no small one needs much memory."""

import json
import os
import subprocess
import sys

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.backup.decoded_size import decoded_bytes
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.schema.file import decoded_runs
from tests.apps.backup.conftest import Server, command, fill_plant
from tests.fuzz import backups
from tests.nodes.rig import one_node

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with one_node(tmp_path_factory.mktemp("input")) as node:
        yield Server(node.client_address, node)


@pytest.fixture(scope="module")
def original(server, tmp_path_factory):
    fill_plant(server)
    server.sql(
        "CREATE USER anna 'first-word'",
        "GRANT READ ON root.plant.** TO USER anna",
        "SET TTL TO root.plant.oven 100y",
        "CREATE CQ c BEGIN SELECT sum(v) INTO root.sums.d(v) FROM root.raw.d GROUP BY(1h) END",
    )
    directory = tmp_path_factory.mktemp("original")
    server.run("backup", directory)
    return directory


@pytest.mark.parametrize("content", [b"", b"[" * 100_000, b'{"release": 1, "format": [], "version": 1e999}\n'])
def test_a_generation_of_nonsense_names_the_way_to_the_others(tmp_path, content):
    (tmp_path / "generations").mkdir()
    (tmp_path / "generations" / "000001-20260101T000000Z").write_bytes(content)
    assert "--at N" in command("backup", tmp_path, "--list").err


@pytest.mark.parametrize("time", ["99999999T999999Z", "00010101T000000Z"])
def test_a_name_without_a_possible_time_is_no_generation(original, tmp_path, time):
    backup = backups.OpenBackup(original)
    backup.name = f"000001-{time}"
    backup.save(tmp_path)
    assert "no complete backup" in command("backup", tmp_path, "--list").err


def test_repeated_long_strings_are_refused_beyond_the_limit_that_an_option_raises(server, tmp_path):
    with server.session() as session:
        # Only a file with several columns has row groups of 16 MB.
        session.insert_tablet("root.long.d", list("abcd"), ["TEXT"] * 4, range(5), [["x" * 1_000_000] * 5] * 4)
    server.run("backup", tmp_path)
    server.sql("DROP DATABASE root.long")
    restore = ("restore", tmp_path, "--database", "root.long")
    assert "--decoded-max-mb" in server.refusal(*restore, "--decoded-max-mb", "17")
    verified = command("backup", tmp_path, "--verify", "--decoded-max-mb", "17")
    assert (1, True) == (verified.status, "generation 1 is not verified" in verified.out)
    assert "20 points restored" in server.run(*restore)
    server.sql("DROP DATABASE root.long")


@pytest.mark.parametrize(
    "column",
    [
        pa.nulls(5_000_000, pa.int8()),
        pa.DictionaryArray.from_arrays([0] * 400, ["x" * 100_000]),
        pa.ListArray.from_arrays([0, 400], pa.DictionaryArray.from_arrays([0] * 400, ["x" * 100_000])),
    ],
    ids=["nulls", "dictionary", "list"],
)
def test_the_size_of_a_small_file_is_known_before_it_is_decoded(tmp_path, column):
    pq.write_table(pa.table({"v": column}), tmp_path / "file", row_group_size=len(column), store_schema=False)
    assert (tmp_path / "file").stat().st_size < 100_000
    assert 40_000_000 <= decoded_bytes(tmp_path / "file", 1 << 30) < 41_000_000


def test_a_series_that_two_runs_create_is_found():
    def run(names, devices):
        return ["series", "root.a", 1, [[name, 1, 0, 0] for name in names], [f"root.a.{each}" for each in devices]]

    assert 3 == len(decoded_runs("root.a", [run("uv", "de"), run("v", "f"), run("w", "d")]))
    for runs in ([run("uv", "de"), run("w", "d"), run("v", "fe")], [run("vv", "d")]):
        with pytest.raises(MalformedInput, match="v is created twice"):
            decoded_runs("root.a", runs)


def test_some_mutated_backups(original):
    assert {"read", "Corruption"} <= backups.run(original, 40, seed=0).keys()


@pytest.mark.long
@pytest.mark.search
def test_many_mutated_backups_under_a_cap_on_memory(original):
    words = [sys.executable, "-m", "tests.fuzz.backups", original, "5000", os.environ.get("FIRST", "1")]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert 0 == done.returncode, done.stderr
    assert {"read", "Corruption"} <= json.loads(done.stdout).keys()


@pytest.mark.long
def test_a_short_list_of_very_many_series_is_read_under_a_cap_on_memory(original, tmp_path):
    backup, size = backups.OpenBackup(original), range(10_000)
    run = ["series", "root.plant", 1, [[f"s{n}", 1, 0, 0] for n in size], [f"root.plant.d{n}" for n in size]]
    backup.manifests["root.plant"]["storage_groups"][0]["series"] = [run]
    backup.save(tmp_path)
    program = (
        "from tests.fuzz.limits import cap_memory; from iotdb_cluster.cli.main import main; cap_memory(1500); main()"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, "backup", tmp_path, "--list"], capture_output=True, check=False
    )
    assert 0 == done.returncode, done.stderr
