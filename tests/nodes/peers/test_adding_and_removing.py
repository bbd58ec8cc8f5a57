"""A node joins by `addNode`, and one leaves by `removeNode`, as a plain Thrift client sees it.

The test mostly waits. It is not marked as slow, so that `make test` shows both calls succeed.
"""

from dataclasses import replace

from iotdb_cluster.types.schema import DataType
from tests.nodes.rig import code, logged_in, new_nodes, read, running, stock, struct_of, wait_for

AGREE = -1
CALL_AGAIN = -10


def has_joined(node):
    """A new node is a member a moment before it has its place on the ring, which a removal counts."""
    report = node.report()
    return report is not None and len(report.slots) == 2 and not report.change


def remove(node, through):
    def final_result():
        with stock("TSMetaService", through.meta_address) as meta:
            result = meta.removeNode(struct_of(node))
        return None if result == CALL_AGAIN else result

    return wait_for(final_result, "removeNode has a result")


def test_a_new_node_takes_over_the_points_of_a_removed_one(tmp_path, request):
    (old,) = new_nodes(tmp_path / "old", 1)
    (new,) = new_nodes(tmp_path / "new", 1)
    new.settings = replace(new.settings, seed_nodes=old.settings.seed_nodes)
    request.addfinalizer(new.stop)

    with running([old]):
        with logged_in(old) as session:
            assert 200 == code(session.set_storage_group("root.mill"))
            assert 200 == code(session.create("root.mill.press.strokes"))
            assert 200 == code(session.insert("root.mill.press", 1, strokes="7"))

        new.start(joins=True)
        wait_for(lambda: has_joined(new), "the new node has joined")

        assert AGREE == remove(old.node, through=new)
        wait_for(lambda: old.exit_status is not None, "the removed node has exited")

    assert 0 == old.exit_status
    assert [new.node] == [owner for owner, _ in new.table().nodes]
    assert [(1, 7)] == read(new, "root.mill.press.strokes", DataType.INT32)
