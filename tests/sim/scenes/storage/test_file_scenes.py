"""Files with scaled decimals, hourly statistics and one kind of device each, on their way between nodes."""

from unittest.mock import patch

import pytest

from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.storage.timeseries.parquet.format import FileForm
from tests.sim.bugs.cluster.bugs import SNAPSHOT_BUG
from tests.sim.cluster.snapshot_scene import fault_of_snapshot_deletions
from tests.sim.cluster.spread_scene import SpreadScene
from tests.storage.timeseries.content_hash import indexed_files

pytestmark = pytest.mark.slow

KINDS, DEVICES, TIMES = range(3), range(3), range(64)
WINDOW = 16
"""Two hours of the simulator's nodes."""


def indexes_of(node):
    return [index for member in node.node.groups for _, index in indexed_files(member.store)]


@pytest.mark.long
def test_the_files_of_kinds_answer_windows_after_a_snapshot_a_split_and_a_restart():
    scene = SpreadScene(log_keep_entries=6).begin()
    late, database = scene.nodes[0], scene.database
    late.crash(power_loss=True)
    scene.sql("FLUSH")  # The scene's own few rows would rightly share a file with whichever kind is flushed first.
    rows = ", ".join(f"({time}, {time / 4})" for time in TIMES)
    for _ in range(12):  # These are too many entries for the log, so the late node needs a snapshot.
        for kind in KINDS:
            for device in DEVICES:
                scene.sql(f"INSERT INTO {database}.k{kind}.d{device}(time, v{kind}) VALUES {rows}")
    scene.sql("FLUSH")
    install = DataGroupMember._finish_install
    with patch.object(DataGroupMember, "_finish_install", autospec=True, side_effect=install) as installs:
        late.start()
        scene.settle()
    assert installs.called

    def check_sums():
        expected = [sum(TIMES[first : first + WINDOW]) / 4 for first in TIMES[::WINDOW]]
        items = ", ".join(f"sum(k{kind}.*.v{kind})" for kind in KINDS)
        for node in scene.nodes:
            found = scene.attempt(f"SELECT {items} FROM {database} GROUP BY ([0, {len(TIMES)}), {WINDOW}ms)", node)
            assert [expected] * len(KINDS) * len(DEVICES) == [each.values.tolist() for each in found.columns]

    check_sums()
    own = [index for index in indexes_of(late) if "v0" in index.columns]
    assert {(FileForm.SCALED, 1)} == {(index.form, len(index.columns)) for index in own}
    assert any(index.hours for index in own)
    scene.alter(3)
    scene.balanced()
    scene.restart_all()
    scene.settle()
    check_sums()


@pytest.mark.long
def test_a_snapshot_carries_the_deletions_that_its_files_do_not_reflect():
    assert fault_of_snapshot_deletions(0) is None
    with SNAPSHOT_BUG.planted():
        assert fault_of_snapshot_deletions(0) is not None
