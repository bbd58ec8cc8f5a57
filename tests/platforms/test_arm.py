"""ARM and x86 read each other's stores, and give the same results and checksums."""

import sys

import numpy as np
import psycopg
import pyarrow as pa
import pytest

from iotdb_cluster import Session
from iotdb_cluster.errors import RequestError
from tests.platforms.machines import Machine, arm_python, configure_node
from tests.project.installing import PROJECT

pytestmark = [pytest.mark.process, pytest.mark.long]

ROWS = 5_000
QUERIES = (
    "SELECT * FROM {}",
    "SELECT count(*), first_value(*), last_value(*) FROM {}",
    "SELECT min_value(odd), max_value(odd), min_value(whole), max_value(whole) FROM {}",
    "SELECT sum(level), avg(level), count(odd) FROM {} GROUP BY ([0, 300000000), 6h)",
    "SELECT odd, note FROM {} WHERE odd > 0 AND note LIKE '%7%'",
    "SELECT CAST(level AS INT32), CAST(whole AS DOUBLE), CAST(odd AS TEXT), whole % 7 FROM {}",
)


@pytest.fixture(scope="module")
def arm(tmp_path_factory):
    return arm_python(tmp_path_factory.mktemp("arm") / "python")


def connect(settings):
    return Session(f"127.0.0.1:{settings['local_client_port']}", dialect="current", timeout_ms=120_000)


def write(settings, database):
    """The levels are eighths, so their sums do not depend on the order of additions."""
    random = np.random.default_rng(1)
    columns = {
        "time": np.arange(ROWS) * 60_000 + random.integers(0, 60, ROWS) * 1_000,
        "level": pa.array(random.integers(-8_000, 8_000, ROWS) / 8, mask=random.random(ROWS) < 0.1),
        "cents": random.normal(20, 5, ROWS).round(2).astype(np.float32),
        "register": random.integers(-30_000, 30_000, ROWS) * 0.1,
        "widened": random.normal(20, 5, ROWS).round(2).astype(np.float32).astype(np.float64),
        "computed": random.normal(20, 5, ROWS),
        "odd": pa.array(np.resize([2.0**63, -(2.0**63), np.nan, np.inf, -0.0, 5e-324, 1.7e308], ROWS)),
        "limit64": np.full(ROWS, 2.0**63),
        "whole": random.integers(-(2**63), 2**63, ROWS),
        "running": random.random(ROWS) < 0.5,
        "note": [f"Tür {row % 100}" for row in range(ROWS)],
    }
    for name in ("register", "widened"):
        columns[name][::1_000] = [np.nan, -0.0, np.inf, -np.inf, 1 / 3]
    with connect(settings) as session:
        session.insert_tablet(f"root.{database}.d", pa.table(columns))
        session.execute("FLUSH")


def results(settings, database):
    """Rows are compared as strings, because NaN differs from itself, and -0.0 equals 0.0."""
    with connect(settings) as session:
        rows = [repr(row) for query in QUERIES for row in session.query(query.format(f"root.{database}.d"))]
        with pytest.raises(RequestError, match="cannot cast to INT64"):
            session.query(f"SELECT CAST(limit64 AS INT64) FROM root.{database}.d").read()
    with psycopg.connect(host="127.0.0.1", port=settings["pg_port"], user="root", password="root") as connection:
        medians = f"SELECT note, percentile_cont(0.5) WITHIN GROUP (ORDER BY level) FROM {database}.d GROUP BY 1"
        return rows + sorted(connection.execute(medians))


def test_a_store_goes_from_x86_to_arm_and_back(arm, tmp_path):
    x86 = Machine([sys.executable], tmp_path)
    pi = Machine(arm, tmp_path)
    settings = configure_node(tmp_path)
    with x86.node():
        write(settings, "intel")
        expected = results(settings, "intel")
    assert len(expected) > 2 * ROWS
    with pi.node():
        assert expected == results(settings, "intel")
        write(settings, "arm")
    assert x86.cli("check", "data") == pi.cli("check", "data")
    with x86.node():
        assert expected == results(settings, "arm")


def test_arm_computes_the_checksums_that_replicas_compare(arm):
    files = ["tests/upgrade/test_period_bytes.py", "tests/upgrade/test_summary_bytes.py"]
    assert " passed" in Machine(arm, PROJECT).python("-m", "pytest", "-p", "no:cacheprovider", *files)


def test_arm_returns_the_values_of_data_files_bit_for_bit(arm):
    files = ["tests/upgrade/test_data_file_bytes.py", "tests/storage/timeseries/test_compact_encodings.py"]
    options = ["-p", "no:cacheprovider", "-k", "not other_tools"]
    assert " passed" in Machine(arm, PROJECT).python("-m", "pytest", *options, *files)
