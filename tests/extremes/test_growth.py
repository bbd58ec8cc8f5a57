"""Ten times the size of a request takes at most about ten times the memory, and a query stays near its limit.

The node, the gateway and the SQL port run in this process, so that their allocations can be counted. The count has the
bytes of Python, NumPy and Arrow, but not those of DuckDB. `python -m bench extremes` measures real processes.
"""

import itertools
import tracemalloc
from contextlib import contextmanager
from dataclasses import replace
from urllib.parse import urlsplit

import pyarrow as pa
import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.types.helpers.sizes import MIB
from tests.apps.gateway.rig import gateway
from tests.apps.standard_sql.port.rig import sql_port
from tests.extremes.cases import CASES, FACTOR
from tests.extremes.clients import FINISHED, LOOPBACK, Ending, Target, outcome_of, thrift_statement
from tests.nodes.rig import one_node

SIZE_DIVISOR = 50
"""Counting is slow, so the sizes are this much smaller than the usual ones."""
GROWTH_MAX = 1.5 * FACTOR
SLACK_BYTES = 2 * MIB
"""What the node's other threads may allocate meanwhile."""
QUERY_LIMIT_MB = 32
QUERY_MAX_BYTES = 4 * QUERY_LIMIT_MB * MIB
"""The count includes the response, both in the node and in the client."""

_numbers = itertools.count()
_pools = []
"""Arrow's buffers must not outlive the pool that has counted them."""


def run_in_this_process(arguments):
    result = CliRunner().invoke(app, arguments)
    if isinstance(result.exception, ClusterError):
        return 1, result.exception.message
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    return result.exit_code, result.stderr


@pytest.fixture(scope="module")
def target(tmp_path_factory):
    with (
        one_node(tmp_path_factory.mktemp("node"), query_memory_limit_mb=QUERY_LIMIT_MB) as node,
        sql_port(node) as port,
        gateway(
            [node.client_address], key=node.gateway_key, pg_address=(LOOPBACK, port.number), write_timeout_ms=60_000
        ) as http,
    ):
        files = tmp_path_factory.mktemp("files")
        yield Target(node.client_address[1], urlsplit(http.url).port, port.number, files, run_in_this_process)


@contextmanager
def counted_bytes():
    """Yield a function that returns the peak of the bytes that were allocated in the context."""
    usual_pool = pa.default_memory_pool()
    _pools.append(pool := pa.proxy_memory_pool(usual_pool))
    pa.set_memory_pool(pool)
    tracemalloc.start()
    try:
        yield lambda: tracemalloc.get_traced_memory()[1] + pool.max_memory()
    finally:
        tracemalloc.stop()
        pa.set_memory_pool(usual_pool)


def send(target, case, size, seed):
    """Return the outcome of a request, and its peak of bytes."""
    database = f"db{next(_numbers)}"
    request = case.prepare(target, size, database, seed)
    with counted_bytes() as peak_bytes:
        return outcome_of(request, target), peak_bytes()


def check_growth(target, case, seed):
    size = max(1, case.usual // SIZE_DIVISOR)
    # The first request of a kind imports modules and fills caches.
    assert FINISHED == outcome_of(case.prepare(target, size, f"db{next(_numbers)}", seed), target)
    outcome, usual_bytes = send(target, case, size, seed)
    assert FINISHED == outcome
    outcome, tenfold_bytes = send(target, case, FACTOR * size, seed)
    assert outcome.ending in (Ending.FINISHED, Ending.REFUSED), outcome.message
    assert tenfold_bytes <= GROWTH_MAX * usual_bytes + SLACK_BYTES
    assert FINISHED == outcome_of(thrift_statement("DROP DATABASE root.**"), target)


@pytest.mark.slow
@pytest.mark.parametrize(
    "name",
    [
        "records: devices with own columns",
        "string records: columns",
        "records of 2020: rows",
        "tablets: length of strings",
        "tablet of 2020: columns",
        "new series: tags",
        "INSERT: rows with gaps",
        "lines: sparse columns",
        "compressed lines: length of one string",
        "REST tablet: rows with gaps",
        "REST records: devices",
        "import of CSV: columns",
        "import of JSON: devices with own columns",
        "import of Parquet: rows with gaps",
        "import of lines: sparse columns",
        "SQL: aligned devices",
        "SQL: deleted columns",
        "REST query as CSV: columns",
        "Grafana: devices",
        "standard SQL: conditions",
    ],
)
def test_some_requests_of_each_entrance_grow_no_faster_than_their_job(target, name):
    check_growth(target, CASES[name], seed=1)


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("follower", ["reads", "query", "pipe"])
def test_a_delete_costs_its_ranges_plus_its_series(target, follower):
    """The product of the two shows only at a larger size than that of the other tests."""
    case = CASES[f"DELETE by value and {follower}: sparse columns"]
    check_growth(target, replace(case, usual=30 * SIZE_DIVISOR), seed=1)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["SQL: computed columns", "SQL: aggregated strings", "SQL: branches"])
def test_a_query_that_computes_much_stays_near_its_memory_limit(target, name):
    outcome, peak_bytes = send(target, CASES[name], 2 * CASES[name].usual, seed=1)
    assert FINISHED == outcome
    assert peak_bytes <= QUERY_MAX_BYTES


@pytest.mark.long
@pytest.mark.search
@pytest.mark.parametrize("name", CASES)
def test_no_request_grows_faster_than_its_job(target, pytestconfig, name):
    check_growth(target, CASES[name], pytestconfig.getoption("shuffle") or 2)
