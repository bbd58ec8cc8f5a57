"""The rescue of a catalog that has lost a page, or that is older than the rest of its directory."""

import shutil
from functools import partial

import pytest

from iotdb_cluster.cluster.controllers.startup import group_maker
from iotdb_cluster.cluster.datagroup.flushing.jobs import Flusher
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from tests.damage.advice import brought_back
from tests.damage.faults import flip, remove
from tests.damage.history import points_of
from tests.damage.test_rescue import only

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    """Each second has a file of its own, and deletions stay pending."""
    settings = partial(StoreSettings, partition_cells=10, partitions_per_day=86_400, page_files=4)
    monkeypatch.setattr(group_maker, "StoreSettings", settings)
    monkeypatch.setattr(Flusher, "_compact", lambda flusher: None)


def write(server, first_s, end_s, database="root.a"):
    for second in range(first_s, end_s):
        rows = ", ".join(f"({time}, {time}, 1)" for time in range(1_000 * second, 1_000 * (second + 1), 100))
        server.sql(f"INSERT INTO {database}.d(time, s, running) VALUES {rows}", "FLUSH")


def first_page(server):
    (page,) = (path for path in server.node.directory.glob("data/*/files-*") if b"00001.parquet" in path.read_bytes())
    return page


def losses_in(said):
    return [line for line in said.splitlines() if line.startswith(("lost:", "uncertain:"))]


CHANGES = {
    "a deletion in the page": ["DELETE FROM root.a.d.s WHERE time >= 200 AND time < 900"],
    "a deletion in other pages": ["DELETE FROM root.a.d.s WHERE time >= 6200 AND time < 11500"],
    "a deletion in another database": ["DELETE FROM root.b.d.s WHERE time < 300"],
    "an overwrite": ["INSERT INTO root.a.d(time, s) VALUES (300, -1)"],
    "a correction": ["DELETE FROM root.a.d.s WHERE time < 900", "INSERT INTO root.a.d(time, s) VALUES (300, -1)"],
    "a new type after a late point": [
        "INSERT INTO root.a.d(time, s, running) VALUES (350, 0, 0)",
        "FLUSH",
        "DELETE TIMESERIES root.a.d.running",
        "INSERT INTO root.a.d(time, running) VALUES (300, true), (9000, false)",
    ],
}


@pytest.mark.long
@pytest.mark.parametrize("change", CHANGES)
def test_a_lost_page_changes_no_point(server, change):
    write(server, 0, 12)
    write(server, 0, 1, "root.b")
    server.sql(*CHANGES[change], "FLUSH", "INSERT INTO root.a.d(time, s) VALUES (100, -2)")
    before = points_of(server)
    server.node.stop()
    remove(first_page(server))
    with brought_back(server.node) as said:
        assert before == points_of(server)
    (loss,) = losses_in(said)
    assert "may return in root.a from 1970-01-01T00:00:00" in loss


def test_a_new_type_keeps_its_points_without_a_page_and_the_schema(server):
    write(server, 0, 12)
    server.sql(*CHANGES["a new type after a late point"], "FLUSH")
    before = points_of(server)
    server.node.stop()
    remove(first_page(server))
    remove(only(server, "data/*/schema-*"))
    with brought_back(server.node):
        assert before == points_of(server)


def test_a_damaged_file_of_a_lost_page_is_listed(server):
    write(server, 0, 12)
    before = points_of(server)
    server.node.stop()
    flip(only(server, "data/*/root.a/*0001.parquet"), 0.9999)
    remove(first_page(server))
    with brought_back(server.node) as said:
        assert {key: value for key, value in before.items() if key[1] >= 1_000} == points_of(server)
    assert "lost: the rows of root.a/" in said


@pytest.mark.parametrize("has_manifest", [True, False])
def test_a_directory_that_was_copied_across_a_flush_names_the_gap(server, tmp_path, has_manifest):
    write(server, 0, 3)
    expected = points_of(server) | {("root.a.d.s", 99_000): 1}
    data = server.node.directory / "data"
    copy = shutil.copytree(data, tmp_path / "copy")
    write(server, 3, 12)
    server.sql("INSERT INTO root.a.d(time, s) VALUES (99000, 1)")
    server.node.stop()
    shutil.rmtree(data)
    copy.rename(data)
    if not has_manifest:
        remove(only(server, "data/*/manifest"))
    with brought_back(server.node) as said:
        assert expected == points_of(server)
    (gap,) = (line for line in losses_in(said) if "writes and other changes in root.a" in line)
    assert gap.startswith("lost:" if has_manifest else "uncertain:")
    assert "1970-01-01T00:00:02.9" in gap


@pytest.mark.parametrize("seconds", [3, 12], ids=["without pages", "with a replaced page"])
def test_an_outdated_manifest_keeps_its_deletions_and_gets_the_newer_files(server, seconds):
    write(server, 0, seconds)
    server.sql("DELETE FROM root.a.d.s WHERE time >= 1200 AND time < 11500")
    # This removes nothing, so the oldest file counts as having applied more deletions than the newer ones.
    server.sql("CREATE TIMESERIES root.a.e.s INT32", "DELETE FROM root.a.e.s WHERE time < 500", "FLUSH")
    outdated = only(server, "data/*/manifest").read_bytes()
    server.sql("DELETE TIMESERIES root.a.d.running")
    server.sql("INSERT INTO root.a.d(time, s, running) VALUES (100, -1, true), (1300, -1, false)")
    write(server, 0, 1, "root.b")
    before = points_of(server)
    server.node.stop()
    only(server, "data/*/manifest").write_bytes(outdated)
    with brought_back(server.node) as said:
        assert before == points_of(server)
    assert "lost:" not in said
