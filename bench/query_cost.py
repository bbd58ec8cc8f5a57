"""`python -m bench.query_cost`: the CPU time that a node spends on typical queries.

The data is a day of 100 devices with 10 fields, 8,640 rows each. With `--beside`, a node of another release answers the
same queries in turn, so that a busy machine affects both alike.
"""

import argparse
import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, chdir, contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

import numpy as np

from bench.command import add_output_options, measure_and_write
from iotdb_cluster.cli.local.cluster import LocalCluster
from iotdb_cluster.client.admin import ask_report
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError

DEVICES, FIELDS, ROWS = 100, 10, 8_640
START_MS, STEP_MS = 1_700_006_400_000, 10_000
END_MS = START_MS + ROWS * STEP_MS
HOURS = f"GROUP BY ([{START_MS}, {END_MS}), 1h)"
ROUNDS = 4


class Case(NamedTuple):
    """A query, how often a round sends it, and its number of rows. `{n}` counts the queries, `{d}` the devices."""

    name: str
    is_current: bool
    sql: str
    repeats: int
    rows: int


CASES = (
    Case("hourly means", True, f"SELECT avg(*) FROM root.fleet.* {HOURS}", 2, 24),
    Case("hourly means ALIGN BY DEVICE", True, f"SELECT avg(*) FROM root.fleet.* {HOURS} ALIGN BY DEVICE", 2, 2_400),
    Case("hourly means, 2020", False, f"SELECT avg(*) FROM root.fleet.* {HOURS}", 2, 24),
    Case("hourly means GROUP BY DEVICE", False, f"SELECT avg(*) FROM root.fleet.* {HOURS} GROUP BY DEVICE", 2, 2_400),
    Case("SELECT LAST", True, "SELECT LAST * FROM root.fleet.*", 2, 1_000),
    Case("last_value ALIGN BY DEVICE", True, "SELECT last_value(*) FROM root.fleet.* ALIGN BY DEVICE", 2, 100),
    Case("stddev of all series", True, "SELECT stddev(*) FROM root.fleet.*", 1, 1),
    Case("avg(* * 2) of all series", True, "SELECT avg(* * 2) FROM root.fleet.*", 1, 1),
    *[
        Case(f"{name}, {'current' if is_current else 2020}", is_current, sql, DEVICES, rows)
        for is_current in (False, True)
        for name, sql, rows in (
            ("small: repeated", f"SELECT s0 FROM root.fleet.d0 WHERE time >= {END_MS - 10 * STEP_MS}", 10),
            ("small: other times", "SELECT s0, s1 FROM root.fleet.d0 WHERE time > {n} LIMIT 10", 10),
            ("small: other devices", "SELECT s0, s1 FROM root.fleet.d{d} WHERE time > {n} AND s0 > 0 LIMIT 10", 10),
            ("small: never repeated", "SELECT s0, s1 FROM root.fleet.d{d} WHERE s0 > 0.{n} LIMIT 10", 10),
            ("small: aggregate", "SELECT max_value(s0), count(s1) FROM root.fleet.d{d} WHERE time > {n}", 1),
        )
    ],
)


class Node:
    """A node with the data, and a session for each dialect."""

    def __init__(self, pid: int, sessions: Sequence[Session]) -> None:
        self._clock = (~pid << 3) | 2  # The CPU clock of another process, as `clock_getcpuclockid` gives it on Linux.
        self._sessions = sessions
        self._sent = 0

    def cpu_ms(self, case: Case) -> float | None:
        """The CPU time for one query of a round. None if the node refuses it."""
        begin = 0.0
        for number in range(1 + case.repeats):
            if number == 1:  # The first query fills the caches that other cases have emptied.
                begin = time.clock_gettime(self._clock)
            self._sent += 1
            try:
                with self._sessions[case.is_current].query(
                    case.sql.format(n=self._sent, d=self._sent % DEVICES)
                ) as found:
                    rows = sum(len(page) for page in found.pages())
            except RequestError:
                return None
            if rows != case.rows:
                raise RuntimeError(f"{case.name}: {rows} rows where there should be {case.rows}")
        return (time.clock_gettime(self._clock) - begin) * 1000 / case.repeats


@contextmanager
def loaded_node(folder: Path, tree: Path) -> Iterator[Node]:
    """A node that runs the source in `tree`."""
    cluster = LocalCluster.open(folder, node_count=1, ask=ask_report)
    with ExitStack() as stack:
        stack.callback(cluster.stop)
        with chdir(tree), patch.dict(os.environ, PYTHONPATH=str(tree)):
            cluster.start()
        cluster.wait_until_ready()
        (node,) = cluster.nodes
        address = [(node.ip, node.client_port)]
        sessions = [
            stack.enter_context(Session(address, timeout_ms=120_000, todays_sql=each)) for each in (False, True)
        ]
        names, times = [f"s{number}" for number in range(FIELDS)], np.arange(START_MS, END_MS, STEP_MS)
        for device in range(DEVICES):
            columns = list(np.random.default_rng(device).normal(20, 2, (FIELDS, ROWS)).round(2))
            sessions[0].insert_tablet(f"root.fleet.d{device}", names, ["DOUBLE"] * FIELDS, times, columns)
        sessions[0].execute("flush")
        assert node.pid is not None, "it was started here"
        yield Node(node.pid, sessions)


def measure(folder: Path, beside: Path | None, only: str) -> dict[str, Any]:
    """The CPU time of each case in its best round. Other work on the machine can only add to it."""
    trees = {"this release": Path(__file__).parents[1]} | ({"beside": beside.resolve()} if beside else {})
    cases = [case for case in CASES if only in case.name]
    with ExitStack() as stack:
        nodes = {name: stack.enter_context(loaded_node(folder / name, tree)) for name, tree in trees.items()}
        rounds = [
            {(case, name): node.cpu_ms(case) for case in cases for name, node in nodes.items()} for _ in range(ROUNDS)
        ]

    def least(case: Case, name: str) -> float | None:
        return min((round(ms, 3) for each in rounds if (ms := each[case, name]) is not None), default=None)

    return {"cpu_ms": {case.name: {name: least(case, name) for name in trees} for case in cases}}


def main() -> None:
    """Measure and write the figures."""
    parser = argparse.ArgumentParser(prog="python -m bench.query_cost", description=__doc__)
    parser.add_argument("--beside", type=Path, help="a directory with the source of another release")
    parser.add_argument("--only", default="", help="only the cases whose names contain this")
    add_output_options(parser, "bench/query_cost.json")
    options = parser.parse_args()
    measure_and_write(options, lambda folder: measure(folder, options.beside, options.only))


if __name__ == "__main__":
    main()
