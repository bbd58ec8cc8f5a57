"""The format of a cluster of the previous release rises while one of its running nodes is being replaced."""

import numpy as np
import pytest

from iotdb_cluster import Session
from iotdb_cluster.types.formats import MINIMUM_FORMAT, NEWEST_FORMAT
from iotdb_cluster.version import VERSION
from tests.process.clusters import GROUPS, all_written
from tests.process.conftest import wait_for
from tests.process.test_failures_in_replacements import MOMENTS
from tests.upgrade.make_fixtures import flush
from tests.upgrade.plant import change_plant, create_plant, plant_in_replicas_of
from tests.upgrade.releases import Machine, Release, kill_all, wait_until_changed, wait_until_settled
from tests.upgrade.test_real_releases import (
    THIS,
    TINY_LOG,
    assert_nothing_is_lost,
    restart,
    spread_writers,
    upgrade_of,
    writers_of,
)

pytestmark = [pytest.mark.process, pytest.mark.long, pytest.mark.timeout(900)]

BALLAST = np.random.default_rng(1).random(3_000_000)
"""These values cannot be compressed. At 1 MB per second, copying them takes longer than the restart of a node."""


@pytest.fixture
def machines(tmp_path):
    found = [Machine(tmp_path / f"n{number}", "127.0.0.1") for number in range(4)]
    yield found
    kill_all(found)


def write_ballast(machine):
    with Session(machine.address) as session:
        for times in np.split(np.arange(len(BALLAST)), 30):
            session.insert_tablet("root.ballast.d", ["v"], ["DOUBLE"], times, [BALLAST[times]])


def ballast_in_replica_of(machine):
    with Session(machine.address, dialect="current") as session:
        session.execute("SET CONSISTENCY LEVEL WEAK")
        return session.query("SELECT v FROM root.ballast.d").to_arrow().column(1).to_numpy()


@pytest.mark.parametrize(
    ("last", "moment"),
    [("bystander", "it is added"), ("bystander", "it is on the ring"), ("replaced node", "it votes")],
)
def test_the_replacement_of_a_running_node_outlasts_the_rise_of_the_format(machines, tmp_path, last, moment):
    """The `last` node is upgraded at this moment of the new node's arrival. Clients write all the time."""
    old = Release.unpacked(MINIMUM_FORMAT, tmp_path)
    witness, bystander, replaced, successor = machines
    members = [witness, bystander, replaced]
    last_machine = {"bystander": bystander, "replaced node": replaced}[last]
    for machine in members:
        machine.start(old, members, log_keep_entries=TINY_LOG)
    wait_until_settled(members)
    create_plant(witness)
    write_ballast(witness)
    points = change_plant(witness, 1, {})
    flush(old, members)
    writers = spread_writers(members) + writers_of(members, GROUPS[:1], pause_s=0.02)
    try:
        for machine in members:
            if machine is not last_machine:
                restart(machine, THIS, members, TINY_LOG)
        wait_for(all_written(writers, 13 * TINY_LOG), "each log has dropped its start, so the new node copies files")
        identifier = replaced.report().node.identifier
        successor.start(THIS, members, joins=True, replaces=identifier, slot_move_mb_per_second=1)
        wait_for(successor.report, "the new node responds")
        wait_for(lambda: MOMENTS[moment](witness.report(), identifier, successor.report().node.identifier), moment)
        assert MINIMUM_FORMAT == witness.report().cluster_format

        last_machine.stop()
        last_machine.start(THIS, members, log_keep_entries=TINY_LOG)
        wait_for(lambda: witness.report().cluster_format == NEWEST_FORMAT, "the format has risen", 120)
        assert identifier in witness.report().states, "the replacement has ended too early for this test"
        points = change_plant(witness, 2, points)

        members = [witness, bystander, successor]
        wait_until_changed(members)
        wait_for(all_written(writers, 20), "writes go on", 120)
    finally:
        for writer in writers:
            writer.stop()
    wait_until_settled(members)
    assert 0 == replaced.process.wait(60)
    assert (NEWEST_FORMAT, True, [VERSION] * 3) == upgrade_of(witness)
    for machine in members:
        assert points == plant_in_replicas_of(machine)
        assert np.array_equal(BALLAST, ballast_in_replica_of(machine))
        assert_nothing_is_lost(machine, writers)
