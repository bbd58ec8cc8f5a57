"""The schema knows the memory of its series, says where they are, and deletes them without a list."""

import json
import tracemalloc
from contextlib import nullcontext
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.storage.timeseries.schema import file
from iotdb_cluster.storage.timeseries.schema.crowds import crowds
from iotdb_cluster.storage.timeseries.schema.file import decode_schema, encode_changes, frozen_schema
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing, listed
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


WIDE = fields(*[f"f{number}" for number in range(30)])


def arrivals(device_count, *, is_shuffled, is_one_by_one):
    """Each device gets the same fields: all in one row, or one in each round, as if it reported only changes."""
    orders = {
        f"{DATABASE}.d{number}": Random(number * is_shuffled).sample(WIDE, len(WIDE)) for number in range(device_count)
    }
    if not is_one_by_one:
        return [(device, tuple(order)) for device, order in orders.items()]
    return [(device, (order[turn],)) for turn in range(len(WIDE)) for device, order in orders.items()]


@pytest.mark.parametrize("is_one_by_one", [False, True])
def test_the_order_in_which_fields_arrive_costs_at_most_twice_the_memory(is_one_by_one):
    in_order = tree_of(arrivals(40, is_shuffled=False, is_one_by_one=is_one_by_one))
    shuffled = tree_of(arrivals(40, is_shuffled=True, is_one_by_one=is_one_by_one))
    for tree in (shuffled, decode_schema(encode_changes(frozen_schema(shuffled)), "schema")):
        assert 1 == len({device.template for device in tree.devices.values()})
        assert tree.size_bytes <= 2 * in_order.size_bytes


@pytest.mark.parametrize("is_one_by_one", [False, True])
@pytest.mark.parametrize("options", [{}, {"in_runs": True}, {"in_runs": True, "joins_devices": True}])
def test_devices_that_share_a_template_are_listed_in_their_own_order(is_one_by_one, options):
    creations = arrivals(4, is_shuffled=True, is_one_by_one=is_one_by_one)
    tree = tree_of(creations)
    tree.remove_series(Pattern.parse(f"{DATABASE}.*.f7"))
    tree.change_properties(f"{DATABASE}.d1.f3", (("note", "x"),))
    tree.change_properties(f"{DATABASE}.d1.f3", ())
    expected = [series_path(device, each.name) for device, own in creations for each in own if each.name != "f7"]
    listing = Listing(f"{DATABASE}.**", False, Kind.SERIES, in_creation_order=True, **options)
    for each in (tree, decode_schema(encode_changes(frozen_schema(tree)), "schema")):
        paths = []
        for row in listed(each, nullcontext(), DATABASE, listing):
            of_run = [series_path(device, one.name) for device in (row.path, *row.more_devices) for one in row.run]
            paths += of_run or [row.path]
        assert expected == paths


@pytest.mark.parametrize(("series", "devices"), [(0, 0), (1, 1), (4, 1_000), (50, 2_500)])
def test_a_long_run_of_series_is_encoded_in_small_pieces_that_make_one_line_of_json(series, devices):
    measurements = fields(*[f"s{number}" for number in range(series)], props=(("note", "ü" * 1_000),))
    change = file.series_change(DATABASE, 7, measurements, [f"{DATABASE}.d{number}" for number in range(devices)])
    assert json.dumps(change, separators=(",", ":")).encode() + b"\n" == encode_changes([change])
    assert max(map(len, file._line_pieces(change))) < 30_000
