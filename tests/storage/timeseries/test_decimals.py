"""Decimals are stored as scaled integers, come back bit for bit, and no other tool takes the integers for values."""

import duckdb
import numpy as np
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.parquet.decimals import (
    DIGITS_MAX,
    Formula,
    Scaling,
    scalings_for,
    split,
    unscale,
    with_plain,
)
from iotdb_cluster.storage.timeseries.parquet.format import FileForm
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.schema import DataType
from tests.storage.timeseries.timeseries_model import tablet
from tests.upgrade.old_stores import old_store

F, D = DataType.FLOAT, DataType.DOUBLE
ODD = [np.nan, -np.nan, -0.0, np.inf, -np.inf, 1e30, 1e-30, 1 / 3, 2.0**53, -(2.0**63), 0.1 + 0.2]
ROWS = 20_000


def walk(rows=ROWS, digits=2):
    return (500 + np.random.default_rng(1).normal(0, 0.5, rows).cumsum()).round(digits)


def written(bench, values, data_type=D, name="v"):
    bench.device("root.sg.d", **{name: data_type})
    bench.write(tablet("root.sg.d", {name: (data_type, values)}, range(len(values))))
    bench.flush()
    bench.reopen()
    return bench


def values_of(bench, name="v"):
    reader = bench.store.reads.open_series(f"root.sg.d.{name}")
    _, values = reader.next_batch(10**6)
    reader.close()
    return values


def bytes_per_point(bench):
    return sum(bench.disk.size(path) for path in bench.data_paths) / ROWS


@pytest.mark.parametrize("dtype", [np.float32, np.float64])
@pytest.mark.parametrize("digits", range(DIGITS_MAX + 1))
@pytest.mark.parametrize("formula", Formula)
def test_any_bits_survive_any_scaling(dtype, digits, formula):
    random = np.random.default_rng(digits)
    any_bits = np.frombuffer(random.bytes(8_000), dtype)
    decimals = walk(1_000, digits)
    values = np.concatenate([any_bits, np.array(ODD, dtype), decimals.astype(dtype), decimals.astype(np.float32)])
    valid = random.random(len(values)) < 0.9
    scaled, plain = split(Column(values, valid), digits, formula)
    assert scaled.valid.any() and not (scaled.valid & plain.valid).any()
    found = with_plain(Column(unscale(scaled.values, digits, values.dtype, formula), scaled.valid), plain)
    assert valid.tolist() == found.valid.tolist()
    assert values[valid].tobytes() == found.values[valid].tobytes()


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        (walk(digits=0), 0),
        (walk(digits=3), 3),
        (walk().astype(np.float32), 2),
        (np.arange(128 * 100) / 100, 2),
        (np.where(np.arange(ROWS) % 100, walk(digits=1), walk(digits=6)), 1),
        (np.random.default_rng(1).random(ROWS), None),
        (np.random.default_rng(1).choice([0.25, 1_000.5], ROWS), None),
        (np.random.default_rng(1).choice(walk(200), ROWS), None),
        (np.repeat(walk(20), 1_000), None),
        (np.full(ROWS, np.nan), None),
    ],
    ids=["whole", "three", "float", "ramp", "a few longer", "noise", "two values", "200 values", "long runs", "NaN"],
)
def test_the_digits_are_those_that_most_values_need(values, expected):
    (scaling,) = scalings_for([Column(values)], list(Formula), [True])
    assert (None if expected is None else Scaling(expected, Formula.QUOTIENT)) == scaling


def test_each_of_many_columns_gets_the_scaling_that_it_would_get_alone():
    kinds = [
        (Column(walk(300, 1)), Scaling(1)),
        (Column(walk(300), np.zeros(300, np.bool_)), None),
        (Column(walk(300).astype(np.float32).astype(np.float64)), Scaling(2, Formula.WIDENED)),
        (Column(np.full(300, np.nan)), None),
        (Column(walk(300, 3), np.arange(300) > 100), Scaling(3)),
    ]
    columns, expected = zip(*kinds * 6, strict=True)
    assert list(expected) == scalings_for(columns, list(Formula), [False] * len(columns))


def test_few_values_are_scaled_if_their_column_has_no_dictionary():
    column = Column(np.random.default_rng(1).choice(walk(200), ROWS))
    assert [Scaling(2)] == scalings_for([column], list(Formula), [False])


def test_a_dictionary_with_many_entries_loses_to_scaling():
    """Its codes alone would be smaller than the differences."""
    random = np.random.default_rng(1)
    column = Column(random.choice(random.integers(0, 2_000, 300) / 100, 1_500))
    assert [Scaling(2)] == scalings_for([column], list(Formula), [True])


@pytest.mark.parametrize(("data_type", "dtype"), [(F, np.float32), (D, np.float64)])
def test_a_random_walk_with_odd_values_in_each_row_group_stays_small(bench_over, data_type, dtype):
    values = walk().astype(dtype)
    values[:: ROWS // len(ODD) + 1] = ODD
    bench = written(bench_over(rows_per_row_group=10_000), values, data_type)
    assert values.tobytes() == values_of(bench).tobytes()
    assert bytes_per_point(bench) < 1.5


def test_each_row_group_has_its_own_digits(bench_over):
    values = np.concatenate([np.random.default_rng(1).random(1_000), walk(1_000, 1), walk(1_000, 4)])
    bench = written(bench_over(rows_per_row_group=1_000), values)
    assert [("-", "1", "4")] == [index.digits for index in bench.indexes]
    assert values.tobytes() == values_of(bench).tobytes()


def test_files_of_format_4_are_scaled_only_when_they_are_merged():
    values = walk()
    bench = old_store("decimals-format4", StoreSettings(compact_at_tiers=2, hours_per_day=86_400))
    assert [(FileForm.PLAIN, None)] == [(index.form, index.hours) for index in bench.indexes]
    assert values.tobytes() == values_of(bench).tobytes()
    assert bench.store.jobs.begin_compaction(may_fold=True) is None
    bench.write(tablet("root.sg.d", {"v": (D, values)}, range(ROWS)))
    bench.flush()
    assert bench.compact()
    (index,) = bench.indexes
    assert FileForm.SCALED is index.form and index.hours is not None
    assert values.tobytes() == values_of(bench).tobytes()


def test_a_measurement_may_be_named_like_the_field_of_another(bench_over):
    bench = bench_over()
    columns = {"v": (D, walk(1_000)), "`v.scaled`": (DataType.TEXT, [b"x"] * 1_000), "`v.plain`": (D, walk(1_000, 1))}
    bench.device("root.sg.d", **{name: data_type for name, (data_type, _) in columns.items()})
    bench.write(tablet("root.sg.d", columns, range(1_000)))
    bench.flush()
    assert all(list(values) == values_of(bench, name).tolist() for name, (_, values) in columns.items())


def test_other_tools_see_a_struct_and_can_compute_the_values_from_it(bench_over, tmp_path):
    values = np.append(walk(), 1 / 3)
    bench = written(bench_over(RealDisk(tmp_path), rows_per_row_group=ROWS + 1, hours_per_day=86_400), values)
    path = tmp_path / bench.data_paths[0]
    assert bench.indexes[0].hours is not None
    assert b"2" == pq.read_metadata(path).metadata[b"iotdb_cluster.digits"]
    with duckdb.connect() as connection:
        with pytest.raises(duckdb.BinderException, match="STRUCT"):
            connection.execute(f"SELECT avg(v) FROM '{path}'")
        found = connection.execute(f"SELECT coalesce(v.scaled / 100, v.plain) FROM '{path}' ORDER BY time").fetchall()
    assert values.tolist() == [value for (value,) in found]
