"""Listings of the schema agree with a plain list of paths, and look only at what is taken."""

from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from itertools import islice
from unittest.mock import patch

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from iotdb_cluster.server.query.remote.listing_bytes import (
    decode_device_runs,
    decode_listing,
    decode_rows,
    encode_device_runs,
    encode_listing,
    encode_rows,
)
from iotdb_cluster.sql.rules import CURRENT
from iotdb_cluster.storage.timeseries.schema import device_runs
from iotdb_cluster.storage.timeseries.schema import listing as listings
from iotdb_cluster.storage.timeseries.schema.device_runs import matching_runs
from iotdb_cluster.storage.timeseries.schema.listing import Kind, Listing, children_in_hash_order, listed, total
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.types.hash_order import in_hash_order, tree_order
from iotdb_cluster.types.paths import nodes_of, split_series
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.schema import DataType, Measurement
from tests.counting import calls_in

DATABASE = "root.a"
NAMES = ["a", "ab", "a-", "b", "`a.b`"]
PATHS = st.lists(st.sampled_from(NAMES), min_size=1, max_size=4).map(lambda nodes: ".".join([DATABASE, *nodes]))
PATTERNS = st.lists(st.sampled_from([*NAMES, "*", "**", "a*"]), max_size=4).map(
    lambda nodes: ".".join(["root", *nodes])
)


def tree_after(steps):
    """Each step creates a series, or deletes all at and below a path. Returns the series in the order of creation."""
    tree, series = SchemaTree(), []
    tree.add_database(DATABASE)
    for creates, path in steps:
        device, name = split_series(path)
        if not creates:
            tree.remove_series(Pattern.parse(path))
            series = [each for each in series if not Pattern.parse(path).matches(each)]
        elif new := tree.missing(DATABASE, device, [Measurement(name, DataType.INT32)]):
            tree.add_series(DATABASE, device, new)
            series.append(path)
    return tree, series


def rows(tree, listing):
    return listed(tree, nullcontext(), DATABASE, listing)


def joined_paths(tree, listing):
    found = rows(tree, replace(listing, in_runs=True, joins_devices=True))
    return [f"{device}.{each.name}" for row in found for device in (row.path, *row.more_devices) for each in row.run]


def columns(tree, pattern, *, below=False):
    return matching_runs(
        tree, nullcontext(), DATABASE, Pattern.of_statement(pattern, matches_below=below), lambda: None
    )


def check_columns(tree, pattern, *, below=False):
    """The columns have the series of the walk, in both of its orders, also when they come from another node."""
    found = decode_device_runs(encode_device_runs(columns(tree, pattern, below=below)))
    for by_path, own in ((False, found), (True, found.by_path())):
        expected = [row.path for row in rows(tree, Listing(pattern, below, Kind.SERIES, by_path=by_path))]
        entries = zip(own.devices, own.run_of, strict=True)
        assert expected == [f"{device}.{each.name}" for device, run in entries for each in own.runs[run]]
        names = {}
        for device, name in map(split_series, expected):
            names.setdefault(device, []).append(name)
        devices, run_lists, list_of = own.by_device()
        joined = [[each.name for run in run_lists[at] for each in own.runs[run]] for at in list_of]
        assert list(names.items()) == list(zip(devices, joined, strict=True))


def totals(found, level):
    counts = Counter()
    for path, count in found:
        if len(nodes_of(path)) > level:
            counts[nodes_of(path)[: level + 1]] += count
    return counts


@given(st.lists(st.tuples(st.integers(0, 4), PATHS), max_size=40), PATTERNS, st.booleans(), st.integers(0, 4))
@example([(1, "root.a.b"), (1, "root.a.ab.a")], "root.a.b", False, 2).via("a series beside a device")
def test_a_listing_has_what_the_pattern_matches(steps, pattern, below, level):
    tree, series = tree_after(steps)
    matches = replace(CURRENT, matches_below=below).matcher(pattern)
    nodes = {".".join(nodes_of(path)[:length]) for path in series for length in range(2, 7)}
    devices = list(dict.fromkeys(split_series(path)[0] for path in series))
    for kind, paths in ((Kind.SERIES, series), (Kind.DEVICE, devices), (Kind.INTERNAL, nodes)):
        listing, wanted = Listing(pattern, below, kind), list(filter(matches, paths))
        found = [row.path for row in rows(tree, listing)]
        summed = totals([(row.path, row.matches) for row in rows(tree, replace(listing, summed_level=level))], level)
        if kind is Kind.INTERNAL:
            assert sorted(wanted) == sorted(found)
            assert totals([(path, 1) for path in wanted], level).keys() == summed.keys()
        else:
            assert wanted == found
            assert totals([(path, 1) for path in wanted], level) == summed
    in_tree_order = [row.path for row in rows(tree, Listing(pattern, below, Kind.SERIES, in_creation_order=False))]
    assert list(filter(matches, [series[at] for at in tree_order(series)])) == in_tree_order
    for order in ({}, {"in_creation_order": False}, {"by_path": True}):
        listing = Listing(pattern, below, Kind.SERIES, **order)
        runs = decode_rows(encode_rows(rows(tree, replace(listing, in_runs=True))))
        assert [row.schema for row in rows(tree, listing)] == [
            row.schema for run in runs for row in run.single_series()
        ]
        assert [row.path for row in rows(tree, listing)] == joined_paths(tree, listing)
    check_columns(tree, pattern, below=below)
    tree.remove_database(DATABASE)
    assert {} == tree.branches


FLEET_STEPS = st.lists(
    st.tuples(st.sampled_from(["", ".h1", ".h2", ".d1"]), st.integers(0, 9), st.integers(1, 6), st.sampled_from("stu")),
    max_size=8,
)


@given(FLEET_STEPS, st.sampled_from(["root.**", "root.**.s", "root.*.*.t", "root.**.d1.*", "root.a.*.d*.s"]))
def test_similar_devices_are_listed_together_in_the_same_order(steps, pattern):
    """Each step gives some neighbouring devices more series. Small limits bring the cases of large trees."""
    tree, series = tree_after(
        (True, f"{DATABASE}{hall}.d{number}.{name}")
        for hall, first, count, least in steps
        for number in range(first, first + count)
        for name in (least, "u")
    )
    with patch.object(device_runs, "_NODES_AT_ONCE", 3):
        check_columns(tree, pattern)
    with patch.multiple(listings, HASH_ORDER_MAX=4, _CHILDREN_AT_ONCE=5, _JOINED_SERIES=5):
        for order in ({}, {"in_creation_order": False}, {"by_path": True}):
            listing = Listing(pattern, False, Kind.SERIES, **order)
            in_runs = replace(listing, in_runs=True)
            with patch.object(
                listings._Walk, "_similar", lambda walk, node, children: [([each], None) for each in children]
            ):
                one_by_one = list(rows(tree, in_runs))
            assert one_by_one == list(rows(tree, in_runs))
            assert [row.path for run in one_by_one for row in run.single_series()] == joined_paths(tree, listing)
            assert sum(map(CURRENT.matcher(pattern), series)) == total(rows(tree, replace(listing, summed_level=0)))


def test_the_work_for_columns_does_not_grow_with_the_devices_or_their_parents():
    def work(count):
        tree, _ = tree_after((True, f"{DATABASE}.m{at}.s{at % 7}.{name}") for at in range(count) for name in "st")
        assert count == len(columns(tree, "root.**.s").devices)
        return calls_in(lambda: columns(tree, "root.**.s").by_path().by_device())

    assert work(20) == work(2_000)


@pytest.mark.parametrize("in_creation_order", [False, True])
def test_one_row_stands_for_the_similar_devices_of_a_hall(in_creation_order):
    paths = [f"{DATABASE}.h{hall}.d{number}.{name}" for hall in range(3) for number in range(50) for name in "st"]
    tree, _ = tree_after((True, path) for path in paths)
    listing = Listing("root.**.s", False, Kind.SERIES, in_creation_order, in_runs=True, joins_devices=True)
    assert [50, 50, 50] == [row.matches for row in rows(tree, listing)]


@given(st.sets(st.text(min_size=1, max_size=20), max_size=8), st.sampled_from(["d", "\U0001f321\udc80", "long" * 63]))
def test_many_children_have_the_same_order_as_few(names, prefix):
    names |= {f"{prefix}{number}" for number in range(40)}
    found = children_in_hash_order(DATABASE, [f"{DATABASE}.{name}" for name in names])
    assert [f"{DATABASE}.{name}" for name in in_hash_order(names)] == found


@pytest.mark.parametrize("kind", Kind)
@pytest.mark.parametrize("summed_level", [None, 0, 3])
def test_listings_and_rows_reach_another_node_unchanged(kind, summed_level):
    tree, _ = tree_after([(True, "root.a.b.c"), (True, "root.a.b.d.e")])
    listing = Listing("root.**", False, kind, False, summed_level, 7)
    assert listing == decode_listing(encode_listing(listing))
    assert [row[1:] for row in rows(tree, listing)] == [
        row[1:] for row in decode_rows(encode_rows(rows(tree, listing)))
    ]


@pytest.mark.parametrize(
    "listing",
    [
        Listing("root.**", False, Kind.SERIES, in_creation_order=False),
        Listing("root", True, Kind.SERIES),
        Listing("root.**", False, Kind.DEVICE),
        Listing("root.**", False, Kind.SERIES, summed_level=0),
        Listing("root.a.**", False, Kind.DEVICE, summed_level=0),
        Listing("root.a.d7.*", False, Kind.SERIES),
        Listing("root.*", False, Kind.INTERNAL),
    ],
    ids=str,
)
def test_the_first_rows_and_counts_cost_the_same_for_many_devices(listing):
    def work(devices):
        tree, measurements = tree_after([])[0], tuple(Measurement(f"s{each}", DataType.INT32) for each in range(10))
        for number in range(devices):
            tree.add_series(DATABASE, f"{DATABASE}.d{number}", measurements)
        next(rows(tree, listing))
        return calls_in(lambda: list(islice(rows(tree, listing), 10)))

    assert work(1_100) == work(5_000)
