"""`python -m bench.iotdb --port 6667`: this database beside an Apache IoTDB that runs on this machine.

Start Apache IoTDB on an empty folder first. Both get the calls of today's official clients. The queries need the
official client for Python: `pip install apache-iotdb`. Writes JSON to a file and to standard output.
"""

import argparse
import sys
from collections.abc import Sequence
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
from iotdb.Session import Session
from iotdb.utils.IoTDBConstants import TSDataType
from iotdb.utils.NumpyTablet import NumpyTablet

from bench.command import add_output_options, measure_and_write
from bench.load import BASE_MS, FLEET_COLUMNS, FLEET_ROWS
from bench.peers import DEVICES, HOUR_MS, ROUNDS, STEP_MS, STEPS_A_DAY, beside, median_ms, running_cluster, to_leaders

NAMES = [f"s{number}" for number in range(FLEET_COLUMNS)]
_MINUTES = f"GROUP BY ([{BASE_MS}, {BASE_MS + HOUR_MS}), 1m)"
_HOURS = f"GROUP BY ([{BASE_MS}, {BASE_MS + 24 * HOUR_MS}), 1h)"
_MAXIMA = ", ".join(f"max_value({name})" for name in NAMES[:5])
_EIGHT = ", ".join(f"root.day.d{device}" for device in range(8))
QUERIES = {
    "last value of 100 series": "SELECT LAST s0 FROM root.day.*",
    "max a minute, 1 series, 1 h": f"SELECT max_value(s0) FROM root.day.d0 {_MINUTES}",
    "max a minute, 5 fields of 8 devices, 1 h": f"SELECT {_MAXIMA} FROM {_EIGHT} {_MINUTES}",
    "mean an hour of 100 series": f"SELECT avg(s0) FROM root.day.* {_HOURS}",
    "rows of 1 device where a field > 90": "SELECT * FROM root.day.d0 WHERE s0 > 90",
    "mean an hour of 1,000 series": f"SELECT avg(*) FROM root.day.* {_HOURS}",
}


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure and write the figures."""
    parser = argparse.ArgumentParser(prog="python -m bench.iotdb", description=__doc__)
    parser.add_argument("--port", type=int, default=6667, help="where Apache IoTDB listens on 127.0.0.1")
    parser.add_argument("--seconds", type=float, default=10.0, help="length of each burst")
    add_output_options(parser, "bench/iotdb.json")
    options = parser.parse_args(arguments)
    measure_and_write(options, lambda folder: _measure(folder, options.port, options.seconds))
    return 0


def _measure(folder: Path, port: int, seconds: float) -> dict[str, Any]:
    with ExitStack() as running:
        theirs = _session(port, running)
        one, three = (running_cluster(folder / f"nodes{count}", count, running) for count in (1, 3))
        sessions = {"1 node": _session(one.nodes[0].client_port, running), "Apache IoTDB": theirs}
        results = {
            "peer": str(_ask(theirs, "SHOW VERSION").iloc[0, 0]),
            "rounds": ROUNDS,
            "seconds": seconds,
            "queries_ms": _queries(sessions),
        }
        cases = {"insertTablet": {"1 node": one}, "insertRecords": {"1 node": one, "3 nodes": three}}
        for method, clusters in cases.items():
            systems = {name: to_leaders(method, cluster) for name, cluster in clusters.items()}
            systems["Apache IoTDB"] = partial(_order, method, port)
            for clients in (1, 4):
                results[f"{method}_{clients}"] = beside(systems, clients, seconds, FLEET_ROWS)
        return results


def _order(method: str, port: int, number: int) -> dict[str, Any]:
    return {"kind": method, "port": port, "device": f"root.g{number}.d{number}"}


def _session(port: int, running: ExitStack) -> Session:
    session = Session("127.0.0.1", port, enable_redirection=False)
    session.open()
    return running.enter_context(closing(session))


def _queries(sessions: dict[str, Session]) -> dict[str, dict[str, float]]:
    """Milliseconds until a DataFrame is there. The data is a day of 100 devices with 10 fields at 10 s, in files."""
    times = (BASE_MS + STEP_MS * np.arange(STEPS_A_DAY)).astype(">i8")
    values = np.random.default_rng(5).normal(50, 20, (FLEET_COLUMNS, STEPS_A_DAY)).round(2).astype(">f8")
    types = [TSDataType.DOUBLE] * FLEET_COLUMNS
    for session in sessions.values():
        for device in range(DEVICES):
            session.insert_tablet(NumpyTablet(f"root.day.d{device}", NAMES, types, [*values], times))
        session.execute_non_query_statement("FLUSH")
    found = {}
    for what, query in QUERIES.items():
        print(f"measuring: {what}", file=sys.stderr, flush=True)
        shapes = {name: _ask(session, query).shape for name, session in sessions.items()}
        if len(set(shapes.values())) > 1:
            raise RuntimeError(f"the answers to {query} have different numbers of rows and columns: {shapes}")
        found[what] = {name: median_ms(partial(_ask, session, query)) for name, session in sessions.items()}
    return found


def _ask(session: Session, query: str) -> Any:
    with session.execute_query_statement(query) as result:
        return result.todf()


if __name__ == "__main__":
    sys.exit(main())
