"""A scene in which a follower gets files, and a DELETE that they do not reflect yet, by a snapshot."""

from unittest.mock import patch

from iotdb_cluster.cluster.datagroup.copies.log_keeping import AWAITED_FACTOR
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.world import Violated

DEVICE = "root.plant.d"
TIMES = range(100)
KEPT_ENTRIES = 6


def fault_of_snapshot_deletions(seed: int) -> str | None:
    """What is wrong after the snapshot. Only one point is deleted, so no compaction rewrites its file."""
    scene = MovingScene(3, f"snapshot/{seed}", log_keep_entries=KEPT_ENTRIES).boot()
    late = scene.nodes[0]
    scene.sql(f"INSERT INTO {DEVICE}(time, v) VALUES " + ", ".join(f"({time}, 1.5)" for time in TIMES))
    scene.sql("FLUSH")
    scene.crash(late)
    scene.sql(f"DELETE FROM {DEVICE}.v WHERE time = {TIMES[1]}")
    for time in range(2 * AWAITED_FACTOR * KEPT_ENTRIES):
        scene.sql(f"INSERT INTO {DEVICE}(time, w) VALUES ({len(TIMES) + time}, 1.5)")
    scene.sql("FLUSH")

    install = DataGroupMember._finish_install
    try:
        with patch.object(DataGroupMember, "_finish_install", autospec=True, side_effect=install) as installs:
            late.start()
            scene.settle()
    except Violated as fault:
        return str(fault)
    assert installs.called, "the node has caught up without a snapshot"
    times = scene.attempt(f"SELECT v FROM {DEVICE}", late).times.tolist()
    return None if times == [TIMES[0], *TIMES[2:]] else f"the follower has {len(times)} points after the DELETE"
