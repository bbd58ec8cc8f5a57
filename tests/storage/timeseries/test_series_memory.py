"""The schema knows the memory of its series, says where they are, and deletes them without a list."""

import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.storage.timeseries.schema.crowds import crowds
from iotdb_cluster.storage.timeseries.schema.file import decode_schema, encode_changes, frozen_schema
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.paths import ROOT, is_prefix, series_path, split_series
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.schema import DataType, Measurement

DATABASE = "root.w"
NAMES = ["a", "b", "c"]


def fields(*names, props=()):
    return tuple(Measurement(name, DataType.DOUBLE, props=props) for name in names)


FIVE = fields(*"vwxyz")

COLLECTORS = {
    "last tag": lambda number: (f"{DATABASE}.part.a.s{number:032}", FIVE),
    "first tag": lambda number: (f"{DATABASE}.part.s{number:032}.a", FIVE),
    "names of fields": lambda number: (f"{DATABASE}.part.a", fields(f"force_{number}")),
    "tags of series": lambda number: (f"{DATABASE}.part.d{number}", fields(*"vw", props=(("id", f"{number:032}"),))),
}


def tree_of(creations):
    tree = SchemaTree()
    tree.add_database(DATABASE)
    for device, measurements in creations:
        tree.add_series(DATABASE, device, measurements)
    return tree


def all_series(tree):
    return {series_path(path, name) for path, device in tree.devices.items() for name in device.template.measurements}


@pytest.mark.parametrize("collector", COLLECTORS)
def test_the_estimate_is_near_what_python_allocates(collector):
    tracemalloc.start()
    try:
        tree = tree_of(map(COLLECTORS[collector], range(300)))
        allocated_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert allocated_bytes / 2 < tree.size_bytes < allocated_bytes * 3


@pytest.mark.parametrize(
    ("collector", "path", "level"),
    [("last tag", "root.w.part.a", 4), ("first tag", "root.w.part", 3), ("names of fields", "root.w.part", 4)],
)
def test_the_path_and_the_level_of_an_id_are_found_beside_a_fleet_with_more_series(collector, path, level):
    wide = fields(*[f"s{number}" for number in range(200)])
    fleet = [(f"{DATABASE}.fleet.d{number}", wide) for number in range(15)]
    tree = tree_of([*fleet, *map(COLLECTORS[collector], range(400))])
    largest = max(crowds(tree), key=lambda crowd: crowd.size_bytes)
    assert (path, level) == (largest.path, largest.level)


def paths_of(names, most):
    return st.lists(st.sampled_from(names), max_size=most).map(lambda nodes: ".".join([DATABASE, *nodes]))


STEPS = st.one_of(
    st.tuples(st.just("create"), paths_of(NAMES, 2), st.sets(st.sampled_from([*NAMES, "x", "y"]), min_size=1)),
    st.tuples(st.just("tag"), paths_of([*NAMES, "x"], 3), st.text(max_size=3)),
    st.tuples(st.just("delete"), paths_of([*NAMES, "x", "*"], 3), st.none() | paths_of(NAMES, 2)),
)


@given(st.lists(STEPS, max_size=25))
def test_a_deletion_removes_its_matches_and_gives_their_memory_back(steps):
    tree = tree_of([])
    for action, path, argument in steps:
        if action == "create" and (new := tree.missing(DATABASE, path, fields(*sorted(argument)))):
            tree.add_series(DATABASE, path, new)
        elif action == "tag" and tree.find(path):
            tree.change_properties(path, (("note", argument),))
        elif action == "delete":
            check_deletion(tree, Pattern.parse(path), argument and frozenset({bucket_of(argument)}))
        for above, branch in tree.branches.items():
            below = [device for path, device in tree.devices.items() if path != above and is_prefix(above, path)]
            assert (len(below), sum(len(device.created) for device in below)) == (branch.devices, branch.series)
    assert all_series(tree) == all_series(decode_schema(encode_changes(frozen_schema(tree)), "schema"))

    root = tree.branches.get(ROOT)
    tree.remove_database(DATABASE)
    assert ({}, {}, 0) == (tree.devices, tree.branches, root.size_bytes if root else 0)


def check_deletion(tree, pattern, buckets):
    before = all_series(tree)
    matches = set(filter(pattern.matches, before))
    assert bool(matches) == tree.has_match(pattern)
    gone = {path for path in matches if not buckets or bucket_of(split_series(path)[0]) in buckets}
    assert bool(gone) == tree.remove_series(pattern, buckets)
    assert before - gone == all_series(tree)
