"""The commands `backup` and `restore` with tables without time and views."""

import pyarrow as pa

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.types.relations import RelationKind
from tests.apps.backup.conftest import Server, command
from tests.nodes.rig import one_node

OLD, NEW = pa.table({"id": [1]}), pa.table({"id": [2]})


def test_stopped_nodes_have_their_tables_and_a_merge_brings_back_only_what_is_asked_for(tmp_path, other):
    with one_node(tmp_path / "lost") as node, InternalSession(Server(node.client_address).address) as session:
        session.relations.store_table("root.shop", "machines", OLD)
        session.relations.store_table("root.shop", "products", OLD)
        session.relations.store_view("root.shop", "report", "SELECT 1")
    done = command("backup", tmp_path / "saved", "--from-dir", node.directory)
    assert 0 == done.status, done.err
    other.run("restore", tmp_path / "saved")

    def merge(*words):
        return [line.strip() for line in other.run("restore", tmp_path / "saved", "--merge", *words).splitlines()][1:]

    with InternalSession(other.address) as session:
        calls = session.relations
        assert OLD == calls.read_table("root.shop", "machines")[1]
        calls.drop("root.shop", "machines", RelationKind.TABLE)
        calls.store_table("root.shop", "products", NEW, replace=True)
        assert [] == merge("--start", "2020-01-01", "--overwrite")
        assert "the table shop.machines would be written" in merge("--dry-run")
        assert ["products", "report"] == [relation.name for relation in calls.list("root.shop")]
        assert [
            "the table shop.machines written",
            "the table shop.products there with another content; --overwrite takes that of the backup",
            "the view shop.report there already",
        ] == merge()
        assert (OLD, NEW) == tuple(calls.read_table("root.shop", name)[1] for name in ("machines", "products"))
        assert ["the table shop.products overwritten"] == merge("--path", "root.shop.products", "--overwrite")
        assert OLD == calls.read_table("root.shop", "products")[1]
