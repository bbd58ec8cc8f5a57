"""A node that gets more work than it can do."""

import itertools
import multiprocessing
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import partial

import numpy as np
import pyarrow as pa

from bench.answers import check
from bench.run import Run
from bench.systems.cluster import Cluster, EarlierRelease
from bench.systems.system import Protocol
from bench.writers import BEGIN_MS
from iotdb_cluster.client.connections.statuses import had_no_effect
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import OutcomeUnknown, RequestError
from iotdb_cluster.server.node.configuration.memory_defaults import lowered_defaults
from iotdb_cluster.system.machine_memory import Memory

FEW, MANY = 2, 32
"""The numbers of connections."""
BURSTS = 7.5
"""The load of many connections lasts so many times `--seconds`. By default that is longer than a client's timeout."""
DEVICES, SERIES, ROWS = 2_000, 4, 50
WIDE_QUERY = "SELECT stddev(*) FROM root.wide.* ALIGN BY DEVICE"
SLOW_QUERY = "SELECT count(s) FROM root.slow.d GROUP BY ([0, {}), 1ms) HAVING count(s) > 0"
"""It costs CPU time in proportion to its windows, so it stays slow however well devices are read."""
SLOW_CPU_S, TRIED_WINDOWS = 6, 30_000_000
INSERT_ROWS = 2_500
TABLETS, TABLET_ROWS, TABLET_COLUMNS = 20, 500_000, 10
SMALL_MACHINE = Memory(total_mb=2_048, available_mb=2_048)
ROW_PAUSE_S = 0.05

Work = Callable[[Session], None]


def overload(run: Run) -> None:
    """Wide queries, slow queries and long INSERTs from 32 connections beside single rows, and twenty large tablets.

    Each statement is repeated for 30 seconds. A wide query computes the standard deviations of 8,000 series, a slow one
    takes several seconds alone, and a long INSERT has 2,500 rows. Each tablet has 44 MB, and goes to a node with the
    settings for a machine of 2 GB.
    """
    cases = {
        "wide queries": _wide_queries,
        "slow queries": _slow_queries,
        "long INSERTs": _long_inserts,
        "tablets": _tablets,
    }
    for cluster in run.clusters:
        for name, measure in cases.items():
            if run.only in name:
                measure(run, cluster)


def _wide_queries(run: Run, cluster: Cluster) -> None:
    port = cluster.port(Protocol.CURRENT, "wide")
    values = np.random.default_rng(1).random((SERIES, run.scaled(DEVICES), ROWS))
    devices = [f"root.wide.d{number:04}" for number in range(values.shape[1])]
    columns = {"device": np.repeat(devices, ROWS), "time": np.tile(BEGIN_MS + np.arange(ROWS), len(devices))}
    columns |= {f"s{number}": series.ravel() for number, series in enumerate(values)}
    cluster.session.insert_table(pa.table(columns))
    expected = values.std(axis=2, ddof=1).T

    def query(session: Session) -> None:
        with session.query(WIDE_QUERY) as result:
            check(result.to_arrow(), expected, WIDE_QUERY)

    query(cluster.session)
    few_rate = _rate_under_load(run, cluster, "wide queries", query, port, FEW)
    many_rate = _rate_under_load(run, cluster, "wide queries", query, port, MANY)
    run.add(f"wide queries, rate with {MANY} connections against {FEW}", cluster, many_rate / few_rate)


def _slow_queries(run: Run, cluster: Cluster) -> None:
    """One query alone takes almost a third of a client's timeout."""
    port = cluster.port(Protocol.CURRENT, "slow")
    cluster.session.insert_row("root.slow.d", 0, ["s"], [1.5])
    tried_ms = cluster.query_ms(SLOW_QUERY.format(run.scaled(TRIED_WINDOWS)), [1])
    assert tried_ms, "each release answers it"
    sql = SLOW_QUERY.format(int(run.scaled(TRIED_WINDOWS) * run.scale * 1000 * SLOW_CPU_S / tried_ms))

    def query(session: Session) -> None:
        with session.query(sql) as result:
            check(result.to_arrow(), [1], sql)

    _rate_under_load(run, cluster, "slow queries", query, port, MANY)


def _long_inserts(run: Run, cluster: Cluster) -> None:
    rows = ", ".join(f"({BEGIN_MS + row}, {row}.5, 1.5, 2.5, 3.5)" for row in range(run.scaled(INSERT_ROWS)))
    devices = itertools.count()

    def insert(session: Session) -> None:
        session.execute(f"INSERT INTO root.wide.n{next(devices)}.unit(time, s0, s1, s2, s3) VALUES {rows}")

    _rate_under_load(run, cluster, "long INSERTs", insert, cluster.port(Protocol.CURRENT, "wide"), MANY)


def _rate_under_load(run: Run, cluster: Cluster, name: str, work: Work, port: int, connections: int) -> float:
    """Add the figures of some connections that repeat `work`. Returns how many requests finish in a second."""
    seconds = run.seconds * (BURSTS if connections == MANY else 2)
    # The single rows have their own process, so that the other clients do not delay them.
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as writer:
        writer.submit(_longest_row_ms, port, 0).result()
        longest_ms = writer.submit(_longest_row_ms, port, seconds)
        begun_at_s = time.monotonic()
        with ThreadPoolExecutor(connections) as clients:
            counts = clients.map(partial(_repeat, work, port), [begun_at_s + seconds] * connections)
            outcomes = sum(counts, Counter[str]())
        rate = outcomes["finished"] / (time.monotonic() - begun_at_s)
    case = f"{name}, {connections} connections"
    run.add(f"{case}, finished a second", cluster, rate)
    if connections == MANY:
        run.add(f"{case}, refused", cluster, outcomes["refused"])
        run.add(f"{case}, outcome unknown", cluster, outcomes["unknown"])
        run.add(f"{case}, longest wait of a single row, ms", cluster, longest_ms.result())
    return rate


def _session(port: int) -> Session:
    """It has the default timeout."""
    return Session([("127.0.0.1", port)], dialect="current")


def _repeat(work: Work, port: int, until_s: float) -> Counter[str]:
    session = _session(port)
    outcomes = Counter([_outcome(work, session)])
    while time.monotonic() < until_s:
        outcomes[_outcome(work, session)] += 1
    session.close()
    return outcomes


def _outcome(work: Work, session: Session) -> str:
    try:
        work(session)
    except OutcomeUnknown:
        return "unknown"
    except RequestError as error:
        if not had_no_effect(error):
            raise
        return "refused"
    return "finished"


def _longest_row_ms(port: int, seconds: float) -> float:
    until_s = time.monotonic() + seconds
    waits_s: list[float] = []
    with _session(port) as session:
        while not waits_s or time.monotonic() < until_s:
            begun_at_s = time.monotonic()
            session.insert_row("root.wide.single.row", BEGIN_MS + len(waits_s), ["s"], [1.5])
            waits_s.append(time.monotonic() - begun_at_s)
            time.sleep(ROW_PAUSE_S)
    return 1000 * max(waits_s)


def _tablets(run: Run, cluster: Cluster) -> None:
    """Each client sends its tablet until it is written."""
    settings = lowered_defaults(SMALL_MACHINE, ())
    if isinstance(cluster, EarlierRelease):
        del settings["request_memory_limit_mb"]
    cluster.restart(empty=True, **settings)
    port = cluster.port(Protocol.CURRENT, "tablets")
    times = BEGIN_MS + np.arange(run.scaled(TABLET_ROWS))
    values = np.random.default_rng(1).random(len(times))
    names = [f"s{number}" for number in range(TABLET_COLUMNS)]

    def write(number: int) -> None:
        def insert(session: Session) -> None:
            session.insert_tablet(
                f"root.tablets.d{number}", names, ["DOUBLE"] * len(names), times, [values] * len(names)
            )

        with _session(port) as session:
            while _outcome(insert, session) != "finished":
                pass

    begun_at_s = time.monotonic()
    with ThreadPoolExecutor(TABLETS) as clients:
        list(clients.map(write, range(TABLETS)))
    case = f"{TABLETS} tablets at once, settings for 2 GB"
    run.add(f"{case}, seconds", cluster, time.monotonic() - begun_at_s)
    run.add(f"{case}, peak MB", cluster, cluster.peak_mb())
    cluster.query_ms("SELECT count(s0) FROM root.tablets.*", [[len(times)] * TABLETS])
