"""Which databases `backup --from-dir` saves if the meta log and the data groups stopped at different moments."""

from dataclasses import replace

import pytest

from iotdb_cluster.apps.backup.parts import ALL_BUCKETS, content_in
from iotdb_cluster.apps.backup.stopped_databases import with_databases_of_groups
from iotdb_cluster.cluster.metagroup.databases.incarnations import Dropped, Incarnations
from iotdb_cluster.cluster.metagroup.databases.ttls import Ttls
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.cluster.raft.log import RaftLog
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, Manifest
from iotdb_cluster.types.entries import Entry, EntryKind
from iotdb_cluster.types.formats import FORMAT_4, FORMAT_5
from tests.apps.backup.conftest import Server, command
from tests.nodes.rig import one_node

EMPTY = MetaState(format=FORMAT_5, applied=10)
STATE = replace(
    EMPTY, databases=("root.a.b",), ttls=Ttls((("root.a.b", 5),)), incarnations=Incarnations({"root.a.b": 7})
)
DROPPED = "root.a.b had been dropped, so what is left of it is not saved"


def decided(state, held, purged=()):
    """The databases with their incarnations, the times to live, and what the user is told."""
    entries = [Entry(1, index, EntryKind.PLAN_5, Dropped(*each).plan()) for index, each in enumerate(purged, 1)]
    said = []
    contents = [DatabaseContent(path, incarnation=incarnation) for path, incarnation in held]
    found = with_databases_of_groups(state, contents, [RaftLog(entries=entries)], said.append)
    return {path: found.incarnation_of(path) for path in found.databases}, found.ttls.entries, said


@pytest.mark.parametrize("incarnation", [0, 7])
def test_what_a_group_has_not_purged_yet_does_not_come_back(incarnation):
    assert ({}, (), [DROPPED]) == decided(EMPTY, [("root.a.b", incarnation)])


def test_a_purge_in_one_group_shows_a_drop_that_the_meta_log_lacks():
    assert ({}, (), [DROPPED]) == decided(STATE, [("root.a.b", 7)], purged=[("root.a.b", 7)])


def test_a_late_step_of_an_old_drop_does_not_hide_a_database_that_has_lived_on():
    state = replace(STATE, incarnations=Incarnations())
    assert ({"root.a.b": 0}, STATE.ttls.entries, []) == decided(state, [("root.a.b", 0)], purged=[("root.a.b", 0)])
    assert ({}, (), [DROPPED]) == decided(state, [], purged=[("root.a.b", 0)])


def test_the_purge_of_an_earlier_incarnation_changes_nothing():
    assert ({"root.a.b": 7}, STATE.ttls.entries, []) == decided(STATE, [("root.a.b", 7)], purged=[("root.a.b", 0)])


@pytest.mark.parametrize("path", ["root.a", "root.a.b", "root.a.b.c"])
def test_a_database_that_is_newer_than_the_meta_log_replaces_the_one_in_its_way(path):
    assert ({path: 12}, (), []) == decided(STATE, [(path, 12), ("root.a.b", 7)])


def test_before_format_5_an_unknown_database_counts_as_new():
    assert ({"root.a.b": 0}, (), []) == decided(replace(EMPTY, format=FORMAT_4), [("root.a.b", 0)])


def test_a_replica_that_still_has_an_earlier_incarnation_gives_no_points():
    manifest = Manifest(databases=(DatabaseContent("root.a.b", incarnation=5),))
    assert () == content_in(manifest, STATE, "root.a.b", ALL_BUCKETS).databases


def test_a_stopped_node_gives_only_the_last_database_of_a_name(other, tmp_path):
    with one_node(tmp_path / "stopped") as node:
        server = Server(node.client_address)
        server.sql("INSERT INTO root.a.d(time, v) VALUES (1, 1.5)", "INSERT INTO root.b.d(time, v) VALUES (1, 1.5)")
        server.sql("DROP DATABASE root.a, root.b", "INSERT INTO root.a.d(time, v) VALUES (2, 'new')")
    done = command("backup", tmp_path / "saved", "--from-dir", node.directory)
    assert 0 == done.status, done.err
    other.run("restore", tmp_path / "saved")
    assert ["root.a"] == [row[0] for row in other.sql("SHOW DATABASES")]
    assert ["new"] == [row[-1] for row in other.sql("SELECT v FROM root.a.d")]
