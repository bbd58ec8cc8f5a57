"""Random queries in IoTDB's SQL over many devices. Those that cost most for their cells show what to mend next."""

import sys
from random import Random
from typing import NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from bench.run import Run
from bench.systems.cluster import Cluster
from bench.workloads.forms import END_MS, MINUTE_MS, ROWS, fleet_values, write_fleet
from bench.writers import BEGIN_MS

QUERIES, LISTED = 80, 10
SEED = 1
LEAST_CELLS = 200_000
"""A query that needs fewer cells counts as one of so many, because each query has a fixed cost."""
COMPARED_DEVICE = "root.p.d0007"

EXPRESSIONS = ("{a}", "{a}", "{a} * 1.8 + 32", "{a} - {b}", "abs({a})", "CASE WHEN {a} > 50 THEN {b} END")
OF_SERIES = ("diff({a})", "top_k({a}, 'k'='3')", "M4({a}, 'windowSize'='240')", "derivative({a})")
FUNCTIONS = ("avg", "count", "max_value", "last_value", "sum", "stddev", "mode", "time_duration")
MERGING_FUNCTIONS = ("avg", "count", "max_value", "stddev", "last_value")
CONDITIONS = ("{a} > 90", "{a} > {b}", "{a} > 40 AND {b} < 20", "{a} + {b} > 200", "{a} < 0 OR {b} > 120")
ROW_GROUPS = ("SESSION(5m)", "COUNT({a}, 30)", "CONDITION({a} > 70, KEEP >= 2)", "VARIATION({a}, 20)")
ORDERS = ("time DESC", "time", "device DESC")


class DrawnQuery(NamedTuple):
    text: str
    """It has a placeholder for FROM."""
    cells_per_device: int
    """The points of its series in its time range."""
    is_comparable: bool
    """True if the rows of a device are the same when it is asked alone."""


def drawn(run: Run) -> None:
    """Random queries over a day of 1,000 devices, and the ten that cost most for the cells that they read or return.

    It draws 80 queries for the data of `forms`. A query counts as at least 200,000 cells.
    """
    every = fleet_values(run)
    for cluster in run.clusters:
        write_fleet(cluster, every)
        random = Random(SEED)
        costs = []
        for query in [_draw(random) for _ in range(run.scaled(QUERIES, 20))]:
            took_ms, answer = _measured(cluster, query)
            cells = max(LEAST_CELLS, query.cells_per_device * every.shape[1] + answer.num_rows * answer.num_columns)
            costs.append((took_ms * 1e6 / cells, took_ms, query.text.format("root.p.*")))
        costs.sort(reverse=True)
        for cost, took_ms, sql in costs[:LISTED]:
            print(f"{cost:7.0f} ms for a million cells, {took_ms:5.0f} ms in all: {sql}", file=sys.stderr)
        for name, share in (("median", 50), ("ninth decile", 90), ("costliest", 100)):
            figure = float(np.percentile([cost for cost, _, _ in costs], share))
            run.add(f"random queries, {name}, CPU ms for a million cells", cluster, figure)


def _measured(cluster: Cluster, query: DrawnQuery) -> tuple[float, pa.Table]:
    """The CPU time and the answer. One device is compared with its own query, which reads series by series."""
    before_s = cluster.cpu_s()
    answer = cluster.session.query(query.text.format("root.p.*")).to_arrow()
    took_ms = 1000 * (cluster.cpu_s() - before_s)
    if query.is_comparable:
        expected = cluster.session.query(query.text.format(COMPARED_DEVICE)).to_arrow()
        own = answer.filter(pc.equal(answer["Device"], COMPARED_DEVICE))
        for name in set(expected.column_names) - {"Device"}:
            found, right = (table[name].to_numpy().astype(np.float64) for table in (own, expected))
            np.testing.assert_allclose(found, right, rtol=1e-9, atol=1e-9, err_msg=query.text, strict=True)
    return took_ms, answer


def _draw(random: Random) -> DrawnQuery:
    def sometimes(share: float, *choices: str) -> str:
        return random.choice(choices) if random.random() < share else ""

    form = random.choice(["rows", "rows", "devices", "devices", "devices", "columns", "level"])
    by_device = form in ("rows", "devices")
    minutes = random.choice([10, 60, ROWS])
    first = END_MS - minutes * MINUTE_MS
    length = max(2, minutes // random.choice([4, 24]))
    windows = f"([{first}, {END_MS}), {length}m{sometimes(0.3, f', {length // 2}m')})"
    if form == "rows":
        item = random.choice(EXPRESSIONS + OF_SERIES)
    elif by_device:
        item = f"{random.choice(FUNCTIONS)}({random.choice(EXPRESSIONS)})"
    else:
        item = random.choice(MERGING_FUNCTIONS) + "({a})"
    times = f"time >= {first}" if first > BEGIN_MS else ""
    where = " AND ".join(f"({term})" for term in (times, sometimes(0.5 * by_device, *CONDITIONS)) if term)
    groups = [sometimes(0.7 * (form != "rows"), windows, *[sometimes(0.5, *ROW_GROUPS)] * by_device)]
    groups += ["LEVEL = 1"] * (form == "level")
    order = sometimes(0.4 * by_device, *ORDERS, item + " DESC")
    limit = sometimes(0.8 if order else 0.1, "LIMIT 10", "LIMIT 1000")
    words = [
        f"SELECT {item} FROM {{{{}}}}",
        where and f"WHERE {where}",
        "GROUP BY " + ", ".join(filter(None, groups)) if any(groups) else "",
        sometimes(0.2, "FILL(PREVIOUS)", "FILL(LINEAR)"),
        order and f"ORDER BY {order}",
        limit,
        "ALIGN BY DEVICE" * by_device,
    ]
    text = " ".join(filter(None, words))
    a, b = (f"s{number}" for number in random.sample(range(10), 2))
    return DrawnQuery(text.format(a=a, b=b), minutes * (1 + ("{b}" in text)), by_device and not limit and not order)
