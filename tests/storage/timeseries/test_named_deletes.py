"""An entry that names the pattern of its statement deletes just the series that match when it is applied."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.read.database import Database
from iotdb_cluster.storage.timeseries.schema.named_series import stored_patterns
from iotdb_cluster.storage.timeseries.schema.templates import Templates
from iotdb_cluster.storage.timeseries.schema.tree import SchemaTree
from iotdb_cluster.storage.timeseries.store_history import RECENT_DELETIONS, recent_deletions
from iotdb_cluster.types.buckets import bucket_of, is_in
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.patterns import Pattern
from iotdb_cluster.types.plans import DeletePlan, DeleteTimeseriesPlan, NamedSeries
from iotdb_cluster.types.schema import ALIAS, DataType, Measurement
from tests.counting import calls_in

DATABASE = "root.plant"


def tree_of(paths, aliases=None):
    tree = SchemaTree()
    tree.add_database(DATABASE)
    for path in paths:
        device, name = split_series(path)
        props = ((ALIAS, aliases[path]),) if path in (aliases or {}) else ()
        tree.add_series(DATABASE, device, (Measurement(name, DataType.INT32, props=props),))
    return tree


def resolved(tree, pattern, *, matches_below=False, by_alias=True):
    return stored_patterns(tree, DATABASE, NamedSeries(pattern, matches_below, by_alias), None)


def hit_by(targets, paths):
    return {
        path
        for path in paths
        for target, buckets in targets
        if Pattern.parse(target).matches(path) and is_in(split_series(path)[0], buckets)
    }


devices = st.lists(st.sampled_from(["a", "ab", "b"]), max_size=3)
series = st.builds(lambda nodes, name: ".".join([DATABASE, *nodes, name]), devices, st.sampled_from(["s", "sa", "t"]))
patterns = st.builds(
    lambda top, nodes: ".".join([top, *nodes]),
    st.sampled_from([DATABASE, "root.*", "root.**", "root.other"]),
    st.lists(st.sampled_from(["a", "ab", "s", "t", "*", "**", "a*", "s*"]), min_size=1, max_size=4),
)


@given(st.lists(series, unique=True, max_size=12), patterns, st.booleans())
def test_the_stored_and_the_recorded_patterns_mean_just_the_named_series(paths, pattern, matches_below):
    named = set(filter(Pattern.of_statement(pattern, matches_below=matches_below).matches, paths))
    targets, exact = resolved(tree_of(paths), pattern, matches_below=matches_below)
    assert named == hit_by(targets, paths)
    assert named == {path for path in paths for each in exact if Pattern.of_statement(each).matches(path)}


@pytest.mark.parametrize(
    ("pattern", "target"),
    [("root.**", DATABASE), ("root.plant.*.s", "root.plant.*.s"), ("root.plant.d7.*", "root.plant.d7.*")],
)
def test_one_stored_pattern_stands_for_all_series_if_it_means_the_same(pattern, target):
    tree = tree_of(f"{DATABASE}.d{number}.{name}" for number in range(50) for name in "st")
    assert [(target, None)] == resolved(tree, pattern).targets


@pytest.mark.parametrize(("pattern", "calls_per_device"), [("*.s", 0.1), ("d1*.s", 50), ("**.s", 30)])
def test_finding_the_series_of_many_devices_holds_up_the_log_only_briefly(pattern, calls_per_device):
    tree = tree_of(f"{DATABASE}.d{number}.{name}" for number in range(2_000) for name in "st")
    assert calls_in(lambda: resolved(tree, f"{DATABASE}.{pattern}")) < 2_000 * calls_per_device


def test_an_alias_names_its_series_unless_another_one_has_that_name_or_the_plan_knows_no_aliases():
    paths = [f"{DATABASE}.{path}" for path in ("a.s", "a.t", "b.s", "b.heat")]
    tree = tree_of(paths, {paths[0]: "heat", paths[2]: "heat"})
    targets, exact = resolved(tree, f"{DATABASE}.*.heat")
    assert ({paths[0], paths[3]}, [f"{DATABASE}.*.heat", paths[0]]) == (hit_by(targets, paths), exact)
    assert {paths[3]} == hit_by(resolved(tree, f"{DATABASE}.*.heat", by_alias=False).targets, paths)


@pytest.mark.parametrize("pattern", ["root.plant.a.s", "root.plant.a.s.**", "root.plant.a.s.*"])
def test_a_series_and_the_device_at_its_path_are_told_apart(pattern):
    """Two data groups of a spread database may have created them, and a move brings them together."""
    paths = [f"{DATABASE}.a.s", f"{DATABASE}.a.t", f"{DATABASE}.a.s.inner"]
    assert bucket_of(f"{DATABASE}.a") != bucket_of(f"{DATABASE}.a.s")
    named = set(filter(Pattern.of_statement(pattern).matches, paths))
    assert named == hit_by(resolved(tree_of(paths), pattern).targets, paths)


def contents(tree):
    created = {
        path: sorted(zip(each.template.measurements, each.created, strict=True)) for path, each in tree.devices.items()
    }
    return created, tree.series_count, tree.size_bytes, sorted(tree.branches)


own_buckets = st.none() | devices.map(lambda nodes: frozenset({bucket_of(".".join([DATABASE, *nodes]))}))
nodes_or_series = st.builds(
    lambda nodes: ".".join([DATABASE, *nodes]), st.lists(st.sampled_from("ast"), min_size=1, max_size=2)
)
stored = nodes_or_series | st.sampled_from([f"{DATABASE}.*.s", f"{DATABASE}.a.*"])


@given(st.lists(nodes_or_series, unique=True), st.lists(st.tuples(stored.map(Pattern.parse), own_buckets)))
def test_removing_series_together_equals_removing_them_one_by_one(paths, targets):
    together, one_by_one = tree_of(paths), tree_of(paths)
    assert [target for target in targets if one_by_one.remove_series(*target)] == together.remove_each(targets)
    assert contents(one_by_one) == contents(together)


def test_the_series_of_a_wide_device_are_read_from_a_snapshot_so_that_no_lock_is_needed():
    tree = tree_of(f"{DATABASE}.d.s{number}" for number in range(300))
    device, found = tree.devices[f"{DATABASE}.d"], []
    expected = [device.series(f"s{number}") for number in range(300)]
    assert calls_in(lambda: found.append(device.series_named("*", or_alias=False))) < 10
    tree.remove_series(Pattern.parse(f"{DATABASE}.d.s7"))
    assert expected == list(found[0])


def test_deleting_many_series_looks_at_their_database_once(bench, monkeypatch):
    device, looks, has_points = "root.sg.d", [], Database.has_points
    bench.device(device, **{f"s{number}": DataType.DOUBLE for number in range(300)})
    monkeypatch.setattr(Database, "has_points", lambda *arguments: looks.append(1) or has_points(*arguments))
    bench.write(DeletePlan(5, f"{device}.*", named=NamedSeries(f"{device}.s2*", False, True)))
    bench.write(DeleteTimeseriesPlan(f"{device}.*", NamedSeries(f"{device}.s1*", False, True)))
    assert 2 == len(looks)


def test_many_series_of_a_device_are_removed_with_one_copy_of_the_others_also_at_a_start(bench, monkeypatch):
    device, names = "root.sg.d", [f"s{number}" for number in range(300)]
    bench.device(device, **dict.fromkeys(names, DataType.DOUBLE))
    bench.flush()
    copies, without = [], Templates.without
    monkeypatch.setattr(Templates, "without", lambda *arguments: copies.append(1) or without(*arguments))
    bench.write(DeleteTimeseriesPlan(f"{device}.*", NamedSeries(f"{device}.s1*", False, True)))
    assert 1 == len(copies)
    bench.flush()
    bench.reopen()
    left = {name for name in names if not name.startswith("s1")}
    assert (2, left) == (len(copies), set(bench.store.schema.known_series((device,)).kinds[0]))


def test_a_flush_reads_only_the_latest_of_many_deletions_for_other_replicas():
    manifest = SimpleNamespace(next_deletion=1, recent_deletions=(Deletion(1, f"{DATABASE}.old", 5),))
    deletions = [Deletion(number, f"{DATABASE}.d.s{number}", 5) for number in range(1, 10_001)]
    expected = [(each.number + 1, each.path) for each in deletions[-RECENT_DELETIONS:]]
    assert expected == [(each.number, each.path) for each in recent_deletions(manifest, deletions)]
    assert calls_in(lambda: recent_deletions(manifest, deletions)) < len(deletions)
