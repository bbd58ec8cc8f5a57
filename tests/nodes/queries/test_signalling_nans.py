"""A signalling NaN behaves like any other NaN: twin databases that differ only in these bits give the same results.

The queries are generated from the tables of all functions, so a new function is covered as soon as it exists.
"""

import itertools
import re

import numpy as np
import pytest

from iotdb_cluster.apps.standard_sql.errors import PgError
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.server.query.functions.aggregates import AGGREGATES
from iotdb_cluster.server.query.functions.scalars import SCALARS
from tests.apps.standard_sql.engine.rig import opened

# The process of a node hides these warnings in `set_up_logging`. Here, the node runs in the process of the test.
pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:invalid value encountered in:RuntimeWarning")]

SIGNALLING = {"d": np.array([0x7FF0_0000_0000_0002, 0xFFF4_0000_0000_0000], np.uint64)}
SIGNALLING["f"] = np.array([0x7F80_0001, 0xFFA0_0000], np.uint32)
ROWS = {"a": 1_200, "b": 1_200, "short": 3}
STEP_MS = 12_000

ARGUMENTS = {
    "max_by": ["time, V", "V, d"],
    "min_by": ["time, V", "V, d"],
    "count_if": ["V > 10, keep >= 1"],
    "count_time": ["*"],
    "time_in_state": ["V > 10"],
    "in_range": ["V, 'lower'='0', 'upper'='10'"],
    "on_off": ["V, 'threshold'='10'"],
    "top_k": ["V, 'k'='3'"],
    "bottom_k": ["V, 'k'='3'"],
    "cast": ["V AS TEXT", "V AS DOUBLE", "V AS FLOAT", "V AS BOOLEAN"],
    "m4": ["V, 'windowSize'='7'"],
    "equal_size_bucket_agg_sample": [f"V, 'type'='{of}'" for of in ("min", "max", "extreme", "avg", "variance")],
    "equal_size_bucket_outlier_sample": [f"V, 'type'='{of}'" for of in ("avg", "stendis", "cos", "prenextdis")],
}
GROUPINGS = (
    "FROM DB.*",
    "FROM DB.* ALIGN BY DEVICE",
    "FROM DB.* GROUP BY LEVEL = 1",
    "FROM DB.* GROUP BY ([0, 14400000), 2h)",
    "FROM DB.a GROUP BY ([0, 1200000), 36s, 24s)",
)
CONDITIONS = ("V <= 5", "V < 11", "V = 5", "NOT (V > 5)", "V != 20", "V > 1000", "V IN (5, 6)")
STANDARD_SQL = (
    "SELECT min(V), max(V), count(DISTINCT V) FROM a",
    "SELECT min(V), max(V) FROM a",
    "SELECT date_trunc('hour', time), min(V), max(V) FROM a GROUP BY 1 ORDER BY 1",
    "SELECT time, least(V, 11), greatest(V, 11), power(1, V), power(V, 0), V::text FROM short ORDER BY 1",
    "SELECT time, V FROM a ORDER BY V, time LIMIT 3",
    "SELECT time FROM a WHERE V = (SELECT min(V) FROM a) ORDER BY 1",
    "SELECT count(*) FROM a JOIN short USING (V)",
    *[f"SELECT count(*) FROM a WHERE {condition}" for condition in (*CONDITIONS, "V = 'NaN'")],
)


def statements(name):
    def calls(functions):
        listed = [f"{function}({each})" for function in sorted(functions) for each in ARGUMENTS.get(function, ["V"])]
        return [re.sub(r"\bV\b", name, call) for call in listed]

    yield from (f"SELECT {call} {rest}" for call, rest in itertools.product(calls(AGGREGATES), GROUPINGS))
    scalars = set(SCALARS) - {"equal_size_bucket_random_sample"}
    yield from (f"SELECT {call} FROM DB.a WHERE time < {100 * STEP_MS}" for call in calls(scalars))
    yield from (f"SELECT {name} FROM DB.a WHERE {condition.replace('V', name)}" for condition in CONDITIONS)
    yield from (f"SELECT {name} FROM DB.* ORDER BY {name} {way} LIMIT 3 ALIGN BY DEVICE" for way in ("ASC", "DESC"))
    yield f"SELECT count({name}) FROM DB.a GROUP BY VARIATION({name}) LIMIT 40"


def write_twins(session, quiet, signalling):
    """numpy handles the last values of an array one by one, so NaN lies there and at the end of each hour."""
    random = np.random.default_rng(0)
    for device, count in ROWS.items():
        values = random.integers(10, 30, count).astype(np.float64)
        values[::300] = 5
        is_nan = (random.random(count) < 0.15) & (values > 5)
        is_nan[count - 2 :: -300] = True
        for database in (quiet, signalling):
            columns = {"d": np.where(is_nan, np.nan, values), "f": np.where(is_nan, np.nan, values).astype(np.float32)}
            for name, bits in SIGNALLING.items() if database == signalling else ():
                columns[name].view(bits.dtype)[is_nan] = np.resize(bits, is_nan.sum())
            times = np.arange(count) * STEP_MS
            session.insert_tablet(f"{database}.{device}", ["d", "f"], ["DOUBLE", "FLOAT"], times, [*columns.values()])


def result_of(ask, statement, database):
    """Return the rows as a string, in which NaN equals itself, or None if the function takes no such arguments."""
    try:
        return repr(list(ask(statement.replace("DB", database)))).replace(database, "DB")
    except RequestError, PgError:
        return None


@pytest.mark.parametrize("is_flushed", [False, True])
def test_twins_give_the_same_results(node, new_name, is_flushed):
    quiet, signalling = new_name(), new_name()
    differing, answered = [], 0
    with (
        Session([node.client_address], dialect="current") as current,
        Session([node.client_address], dialect="2020") as old,
        opened(node, quiet.removeprefix("root.")) as of_quiet,
        opened(node, signalling.removeprefix("root.")) as of_signalling,
    ):
        for database in (quiet, signalling):
            current.execute(f"CREATE DATABASE {database}")
        write_twins(current, quiet, signalling)
        if is_flushed:
            current.execute("FLUSH")
        for session, name in ((current, "d"), (old, "f"), (current, "f") if is_flushed else (old, "d")):
            for statement in statements(name):
                expected = result_of(session.query, statement, quiet)
                answered += expected is not None
                if expected != result_of(session.query, statement, signalling):
                    differing.append(statement)
        for sql in [each.replace("V", name) for each in STANDARD_SQL for name in SIGNALLING]:
            if result_of(of_quiet.rows, sql, quiet) != result_of(of_signalling.rows, sql, signalling):
                differing.append(sql)
            assert of_quiet.rows(sql)
    assert [] == differing
    assert answered > 500
