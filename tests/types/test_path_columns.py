"""Many paths are taken apart at once as each would be by itself."""

from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.server.query.scan.devices import ReadGrants
from iotdb_cluster.types.path_columns import depths_of, nodes_at, paths_at, sort_keys_of
from iotdb_cluster.types.paths import node_of, nodes_of

NODES = st.text("a-.`' \u2028", min_size=1, max_size=3).map(node_of)
PATHS = st.lists(st.lists(NODES, max_size=4).map(lambda nodes: ".".join(["root", *nodes])), max_size=8)


@given(PATHS, st.integers(0, 4))
def test_the_columns_have_the_nodes_of_each_path(paths, level):
    split = list(map(nodes_of, paths))
    assert [len(nodes) - 1 for nodes in split] == depths_of(paths)
    assert ["".join(nodes[level : level + 1]) for nodes in split] == nodes_at(paths, level)
    assert [".".join(nodes[: level + 1]) for nodes in split] == paths_at(paths, level)
    assert sorted(split) == [nodes for _, nodes in sorted(zip(sort_keys_of(paths), split, strict=True))]


@given(PATHS, st.data())
def test_the_grants_of_many_devices_are_those_of_each(devices, data):
    places = [".".join([*nodes_of(path), "s"][: data.draw(st.integers(2, 6))]) for path in devices[::2]]
    grants = ReadGrants(places)
    readable, readable_of = grants.of_devices(devices)
    assert list(map(grants.of_device, devices)) == [readable[number] for number in readable_of]
