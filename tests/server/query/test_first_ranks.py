"""`top_k` and a sort with a limit choose their rows without sorting all of them. A full sort must agree."""

import asyncio
import math
from random import Random

import numpy as np
import pytest

from iotdb_cluster.columns.frames import Column
from iotdb_cluster.server.query.functions.series_functions import Series, top_or_bottom
from iotdb_cluster.server.query.operators.sort import SortColumn, materialize
from iotdb_cluster.server.query.operators.streams import in_memory
from iotdb_cluster.server.query.rows import Rows
from iotdb_cluster.sql.expressions import Call
from iotdb_cluster.types.schema import DataType
from tests.random_sql.oracle import rank
from tests.server.query.guards import Unguarded

NUMBERS = (-math.inf, -1.0, -0.0, 0.0, 2.5, math.inf, math.nan, math.nan)


@pytest.mark.parametrize("choices", [NUMBERS, (math.nan,), (b"", b"a", b"b"), (False, True), (-(2**63), 0, 2**63 - 1)])
@pytest.mark.parametrize("name", ["top_k", "bottom_k"])
def test_the_k_best_are_the_first_of_a_stable_sort(choices, name):
    random = Random(0)
    for _ in range(60):
        values, count = random.choices(choices, k=random.randrange(12)), random.randint(1, 8)
        nan_is_greatest = random.random() < 0.5
        numbers = [place for place, value in enumerate(values) if nan_is_greatest or not rank(value)[0]]
        order = sorted(numbers or range(len(values)), key=lambda place: rank(values[place]), reverse=name == "top_k")
        array = np.array(values, object if isinstance(choices[0], bytes) else type(choices[0]))
        series = Series(np.arange(len(values)), array, nan_is_greatest)
        places, _ = top_or_bottom(Call(name, (), (("k", str(count)),), name), series)
        assert sorted(order[:count]) == places.tolist()


@pytest.mark.parametrize("nulls_first", [False, True])
@pytest.mark.parametrize("descending", [False, True])
def test_a_limit_leaves_the_first_rows_of_the_whole_sort(descending, nulls_first):
    random = Random(0)

    def sorted_times(rows, limit):
        stream = in_memory(rows, (DataType.DOUBLE,))
        keys = [SortColumn(0, descending, nulls_first), SortColumn(None, descending=True)]
        return asyncio.run(materialize(stream, Unguarded(), keys, limit).next_rows()).times.tolist()

    for limit in range(1, 12):
        valid = np.array([random.random() < 0.9 for _ in range(30)]) if limit % 2 else None
        rows = Rows(np.arange(30), (Column(np.array(random.choices(NUMBERS, k=30)), valid),))
        assert sorted_times(rows, None)[:limit] == sorted_times(rows, limit)
