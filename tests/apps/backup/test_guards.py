"""Checks without which a backup would delete an only copy, or would pass for whole although it is not."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

from iotdb_cluster.apps.backup.archive import GENERATIONS, open_archive
from iotdb_cluster.apps.backup.backups import back_up
from iotdb_cluster.apps.backup.places import scratch_disk
from iotdb_cluster.apps.backup.pruning import held, prune
from iotdb_cluster.apps.backup.saved_files import FILES, path_of
from iotdb_cluster.apps.backup.stopped_nodes import StoppedNodes
from iotdb_cluster.apps.copying.progress import Progress
from iotdb_cluster.errors import CommandRefused, Corruption
from tests.apps.backup.conftest import Server
from tests.nodes.rig import one_node

NOW = datetime(2024, 3, 5, tzinfo=UTC)


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    """A stopped node with one point."""
    with one_node(tmp_path_factory.mktemp("guards")) as node:
        Server(node.client_address).sql("INSERT INTO root.a.d(time, v) VALUES (1, 1.5)")
    with scratch_disk() as scratch:
        yield StoppedNodes([node.directory], scratch, print)


@pytest.fixture
def archive(tmp_path):
    with open_archive(str(tmp_path), to_write=True) as archive:
        yield archive


def add_generation(source, archive, before=None):
    return back_up(source, archive, before, NOW, Mock(Progress))


def keep_one(source, archive):
    """Prune like `--keep 1`. Returns the damage that it has reported."""
    damage = []
    prune(archive, 1, source.state, damage.append)
    return damage


def test_the_backups_of_another_cluster_get_no_new_generation(source, archive):
    first = add_generation(source, archive)
    other_cluster = replace(first.state, bootstrap=replace(first.state.bootstrap, cluster_id=bytes(16)))

    with pytest.raises(CommandRefused, match="has backups of another cluster"):
        add_generation(source, archive, before=replace(first, state=other_cluster))
    assert [first.name] == archive.names()


def test_no_generation_is_saved_if_another_run_has_pruned_its_files(source, archive, monkeypatch):
    use = source.use

    def use_and_prune(path, work):
        parts = use(path, work)
        archive.remove_files_except([])
        return parts

    monkeypatch.setattr(source, "use", use_and_prune)
    with pytest.raises(CommandRefused, match=r"files of root\.a have vanished"):
        add_generation(source, archive)
    assert [] == archive.names()


def test_a_changed_generation_is_refused_even_if_it_still_parses(source, archive):
    name = add_generation(source, archive).name
    path = f"{GENERATIONS}/{name}"
    head, body = archive.place.read(path).split(b"\n")
    without_databases = json.dumps(json.loads(body) | {"databases": {}})
    archive.place.write(path, head + b"\n" + without_databases.encode())

    with pytest.raises(Corruption, match="its checksum is wrong"):
        archive.load(name)


def test_a_damaged_generation_does_not_count_as_a_kept_one(source, archive):
    whole = add_generation(source, archive)
    damaged = add_generation(source, archive)
    archive.place.write(f"{GENERATIONS}/{damaged.name}", b"cut off")

    assert 1 == len(keep_one(source, archive))
    assert [whole.name, damaged.name] == archive.names()
    assert {path_of(file) for file in whole.files} == archive.place.files_below(FILES)


def test_no_data_file_is_removed_until_a_damaged_generation_has_aged_out(source, archive, tmp_path):
    add_generation(source, archive)
    damaged = add_generation(source, archive)
    archive.place.write(f"{GENERATIONS}/{damaged.name}", b"cut off")
    only_copy = tmp_path / FILES / "root.a" / f"{'0' * 32}.parquet"
    only_copy.touch()

    (line,) = prune(archive, 1, source.state, Mock())
    assert line.startswith(f"no data file was removed, because {tmp_path}/{GENERATIONS}/{damaged.name} is damaged")
    assert only_copy.exists()

    newest = add_generation(source, archive)
    keep_one(source, archive)
    assert [newest.name] == archive.names()
    assert not only_copy.exists()


def test_pruning_removes_only_files_that_a_backup_has_written(source, archive, tmp_path):
    add_generation(source, archive)
    unused = tmp_path / FILES / "root.a" / f"{'0' * 32}.parquet"
    of_user = tmp_path / FILES / "root.a" / "rescued.parquet"
    unused.touch()
    of_user.touch()

    keep_one(source, archive)
    assert not unused.exists()
    assert of_user.exists()


def test_a_generation_is_put_back_if_a_restore_marks_it_during_its_removal(source, archive, monkeypatch):
    old = add_generation(source, archive)
    new = add_generation(source, archive)
    remove = archive.place.remove

    def mark_and_remove(path):
        archive.add_marker(old.name, "late")
        remove(path)

    monkeypatch.setattr(archive.place, "remove", mark_and_remove)
    keep_one(source, archive)
    assert [old.name, new.name] == archive.names()


def test_an_interrupted_restore_keeps_its_generation_until_it_is_repeated(source, archive):
    old = add_generation(source, archive)
    new = add_generation(source, archive)

    with pytest.raises(KeyboardInterrupt), held(archive, old.name, ["root.a"], print) as hold, hold.until_finished():
        raise KeyboardInterrupt
    keep_one(source, archive)
    assert [old.name, new.name] == archive.names()

    with held(archive, old.name, ["root.a"], print) as hold, hold.until_finished():
        pass
    keep_one(source, archive)
    assert [new.name] == archive.names()
