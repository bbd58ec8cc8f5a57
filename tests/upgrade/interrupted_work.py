"""Cuts the power of clusters in the middle of work that this release can finish, but no longer begin.

`make_interrupted_fixtures` runs this script in the tree of release 0.12.0, whose simulator can serve the older formats.
It writes the disks of each cluster below the directory in its argument, with the points that the cluster returned.
"""

import json
import sys
from itertools import count
from pathlib import Path

from tests.sim.scenes.databases.test_old_drop_scenes import OldDrop

from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.errors import OutcomeUnknown
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.plans import InsertPlan, PlanKind
from tests.sim.cluster.drop_scene import DEVICES, DURING, NEW
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.cluster.replacement_scene import RunningReplacementScene
from tests.sim.drop_steps import begin, finish, soon


def points_of(scene, databases):
    return {path: sorted([*key, value] for key, value in scene.points_below(path).items()) for path in databases}


def save(scene, name, **facts):
    for node in scene.nodes:
        if node.is_alive:
            node.crash(power_loss=True)
    directory = Path(sys.argv[1], name)
    for number, node in enumerate(scene.nodes, 1):
        for path in node.disk.files():
            file = directory / f"n{number}" / path
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(node.disk.read(path))
    (directory / "content.json").write_text(json.dumps(facts))


def replace_a_dead_node_without_a_takeover():
    """The successor votes beside its predecessor, and has not asked for its removal yet."""
    scene = MovingScene(databases=4)
    for node in scene.nodes:
        node.old_starts, node.old_format = 1, 10
    scene.boot().write_everywhere()
    points = points_of(scene, scene.space.databases)
    old = scene.nodes[0].node.context.me.identifier
    scene.crash(scene.nodes[0])
    successor = scene.add(later_ms=1)
    successor.options = StartOptions(replaces=old, removes_replaced=True)
    scene.until(lambda: scene.is_known(successor))
    assert old in scene.newest_state().roster.staying
    save(scene, "format10-replacing", points=points, replaced=old, replaced_machine=0)


def replace_a_running_node_without_a_swap():
    """The predecessor has lost its vote, and the successor has none yet."""
    scene = RunningReplacementScene(old_format=11)
    old = scene.old.identifier
    points = points_of(scene, scene.space.databases)
    scene.until(lambda: old in scene.newest_state().roster.membership.learners)
    assert 2 == len(scene.newest_state().roster.membership.voters)
    save(
        scene, "format11-replacing", points=points, replaced=old, replaced_machine=scene.nodes.index(scene.predecessor)
    )


def drop_before_its_meta_entry():
    """The data groups have deleted the database, and it has been written again. The meta log still has it."""
    scene = OldDrop().begin(3)
    held = scene.before_the_meta_entry()
    held.__enter__()  # The DROP never goes on.
    scene.write_all(DURING)
    save(scene, "format4-dropping", points=points_of(scene, [scene.database]), database=scene.database)


def leave_a_leftover(scene):
    with scene.before_the_meta_entry():
        scene.write_all(DURING)
    with scene.without_data_groups():
        assert isinstance(finish(scene, scene.over), OutcomeUnknown)


def drop_without_its_last_step():
    """The meta log has dropped the database, but a data group still has the rows that were written meanwhile."""
    scene = OldDrop().begin()
    leave_a_leftover(scene)
    save(scene, "format4-leftover", points={}, database=scene.database)


def write_into_a_leftover():
    """A single row of 2020 finds its series by the path alone. So the rows of `line` lie in the leftover above it."""
    scene = OldDrop().begin()
    home, node = scene.owner(scene.database), scene.dropping
    names = (f"root.p{number}" for number in count())
    top = scene.database = next(
        name for name in names if scene.owner(name) == scene.owner(f"{name}.line") == home != scene.owner(f"{name}.new")
    )
    scene.create(1)
    leave_a_leftover(scene)
    scene.create(1, f"{top}.line")
    for device in (f"{top}.line.d{number}" for number in range(DEVICES)):
        row = encode_plan(InsertPlan(NEW, device, ("v",), ("1.5",)))
        write = node.node.parts().writes.plain.execute(PlanKind.INSERT, device, row, soon(node))
        assert None is finish(scene, begin(node, write))
    save(scene, "format4-living-leftover", points=points_of(scene, [f"{top}.line"]), database=top)


if __name__ == "__main__":
    replace_a_dead_node_without_a_takeover()
    replace_a_running_node_without_a_swap()
    drop_before_its_meta_entry()
    drop_without_its_last_step()
    write_into_a_leftover()
