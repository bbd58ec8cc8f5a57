"""A backup has the points that a rename moves between two data groups while the backup runs."""

import pytest

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.errors import CommandRefused
from tests.sim.cluster.backup_calls import BackupCalls
from tests.sim.cluster.rename_scene import RenameScene

OLD, NEW = "root.raw.old", "root.raw.new"


def two_groups():
    """Return a scene, and a database that a backup saves before `root.raw`, from another data group."""
    scene = RenameScene(2, replica_num=1)
    scene.write("old", range(scene.start, scene.start + 5))
    for name in "abcdefgh":
        scene.sql(f"CREATE DATABASE root.{name} WITH DATA_REGION_GROUP_NUM=1")
    group = scene.table.region_of("root.raw", OLD).group
    return scene, next(f"root.{name}" for name in "abcdefgh" if scene.owner(f"root.{name}") != group)


def source_with(scene, between_offers):
    source = RunningCluster(BackupCalls(scene), {})
    new_offer = source._new_offer

    def after_others(path, bucket):
        if source._offers:
            between_offers()
        return new_offer(path, bucket)

    source._new_offer = after_others
    return source


@pytest.mark.parametrize("kind", ["into a saved database", "into a new database", "of a whole database"])
def test_a_backup_has_the_points_that_a_rename_moves_between_two_of_its_snapshots(kind, tmp_path):
    scene, saved = two_groups()
    if scene.table.region_of("root.raw", OLD).group == scene.owner("root.a"):
        scene.run(*(f"DROP DATABASE {path}" for path in scene.newest_state().databases if path < saved))
    old, new, database = {
        "into a saved database": (OLD, f"{saved}.old", saved),
        "into a new database": (OLD, "root.z.old", "root.z"),
        "of a whole database": ("root.raw", "root.z", "root.z"),
    }[kind]
    calls = BackupCalls(scene)
    calls.back_up(tmp_path, source_with(scene, lambda: scene.rename(old, new)))
    calls.restore(tmp_path, database, "root.restored")
    assert scene.written["old"] == scene.points("root.restored.old")


def test_a_backup_that_renames_overtake_again_and_again_adds_no_generation(tmp_path):
    scene, _ = two_groups()
    paths = [OLD, NEW]

    def rename():
        scene.rename(*paths)
        paths.reverse()

    with pytest.raises(CommandRefused, match="renamed again and again"):
        BackupCalls(scene).back_up(tmp_path, source_with(scene, rename))
    with open_archive(str(tmp_path), to_write=True) as archive:
        assert not archive.names()
