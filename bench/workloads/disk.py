"""The disk space for the same readings, in the shapes that the recipes of the guide give them."""

import sys
from collections.abc import Callable
from contextlib import chdir, closing
from functools import partial
from pathlib import Path
from typing import NamedTuple
from unittest.mock import patch

import numpy as np
import pyarrow as pa
from numpy.typing import NDArray

from bench.run import Run
from bench.systems import small_node
from bench.systems.cluster import Cluster
from bench.systems.system import wait_for
from iotdb_cluster.cli.local import background_node
from iotdb_cluster.storage.logstore.disk import RealDisk
from iotdb_cluster.storage.timeseries.parquet.catalog import load_manifest

DAY_MS = 86_400_000
ROWS_A_DAY = 8_640
STEP = 0.5
"""The standard deviation of a step of a walk. At two decimals, a point then holds 0.96 bytes of information."""
SERIES = 20
DAYS = 8
"""With fewer days, sparse series would share their bands, which they do not in a plant's ordered partitions."""
INTERVAL_MS = DAY_MS // ROWS_A_DAY
BEGIN_MS = 2**14 * DAY_MS
"""Spans come from halving all time, so no border between two of them falls into the first days from here on."""
LATER_MS = BEGIN_MS + 2**12 * DAY_MS
"""A span is ordered only if its database has a later point."""
TIMEOUT_S = 3_600

Values = NDArray[np.float64]
"""By series and point."""


def _two_decimals(readings: Values) -> Values:
    return readings.round(2)


def _scaled_register(readings: Values) -> Values:
    """Multiply an integer by a scale, as Telegraf does. 2301 becomes 230.10000000000002."""
    return (100 * readings).round() * 0.1


def _single_precision(readings: Values) -> Values:
    """Widen a 32-bit float, as Telegraf does. 21.3 becomes 21.299999237060547."""
    return readings.astype(np.float32).astype(np.float64)


def _rounded_single_precision(readings: Values) -> Values:
    return _single_precision(_two_decimals(readings))


def _all_digits(readings: Values) -> Values:
    return readings


class Recipe(NamedTuple):
    """How readings reach a node."""

    as_sent: Callable[[Values], Values]
    fields: int = 10
    """The series of each device."""
    delays_ms: range = range(1)
    """Each point is later than the start of its interval by a random one of these."""
    data_type: str = "DOUBLE"


_MODBUS = Recipe(_scaled_register)
# With the guide's interval, Telegraf rounds the timestamps of the source to seconds.
_OPC_UA = Recipe(_rounded_single_precision, fields=SERIES, delays_ms=range(0, INTERVAL_MS, 1_000))
_UNROUNDED_OPC_UA = _OPC_UA._replace(as_sent=_single_precision)

RECIPES = {
    "line protocol, files or Python: two decimals": Recipe(_two_decimals),
    "MQTT: two decimals, one value in a message": Recipe(_two_decimals, fields=1, delays_ms=range(300)),
    "Modbus: a register times 0.1": _MODBUS,
    "Modbus: the same in FLOAT series": _MODBUS._replace(data_type="FLOAT"),
    "OPC UA: 32-bit floats with two decimals": _OPC_UA,
    "OPC UA: two decimals in FLOAT series": _OPC_UA._replace(data_type="FLOAT"),
    "OPC UA: 32-bit floats with all digits": _UNROUNDED_OPC_UA,
    "OPC UA: all digits in FLOAT series": _UNROUNDED_OPC_UA._replace(data_type="FLOAT"),
    "computed values with all digits": Recipe(_all_digits),
}


def disk(run: Run) -> None:
    """The bytes a point of each recipe in the guide, after the node has ordered its history."""
    days = run.scaled(DAYS, least=DAYS)
    names = {f"root.recipe{number}": name for number, name in enumerate(RECIPES) if run.only in name}
    for cluster in run.clusters:
        _restart_as_small_node(cluster)
        sums = {database: _load(cluster, database, RECIPES[name], days) for database, name in names.items()}
        for database in names:
            wait_for(partial(_is_ordered, cluster, database), f"{database} is ordered and summarized", TIMEOUT_S)
        cluster.wait_until_idle()
        for database, name in names.items():
            size_bytes = sum(file.stat().st_size for file in _files_of(cluster, database))
            run.add(f"{name}, bytes a point", cluster, size_bytes / (SERIES * days * ROWS_A_DAY))
            cluster.query_ms(f"SELECT sum(*) FROM {database}.* WHERE time < {LATER_MS}", sums[database])


def _load(cluster: Cluster, database: str, recipe: Recipe, days: int) -> Values:
    """Write a random walk to each series, a day at a time. Returns the sums that the series must have."""
    devices = [f"{database}.d{number:03}" for number in range(SERIES // recipe.fields)]
    fields = [f"s{number:03}" for number in range(recipe.fields)]
    for device in devices:
        definitions = ", ".join(f"{field} {recipe.data_type}" for field in fields)
        cluster.session.execute(f"CREATE ALIGNED TIMESERIES {device}({definitions})")

    random = np.random.default_rng(1)
    values = recipe.as_sent(50 + random.normal(0, STEP, (SERIES, days * ROWS_A_DAY)).cumsum(axis=1))
    times = BEGIN_MS + INTERVAL_MS * np.arange(days * ROWS_A_DAY) + random.choice(recipe.delays_ms, values.shape)
    for day in range(days):
        points = slice(day * ROWS_A_DAY, (day + 1) * ROWS_A_DAY)
        for number, device in enumerate(devices):
            series = slice(number * recipe.fields, (number + 1) * recipe.fields)
            cluster.session.insert_tablet(device, _rows(fields, times[series, points], values[series, points]))
    cluster.session.execute("FLUSH")
    cluster.session.insert_row(devices[0], LATER_MS, fields[:1], [0.0])
    cluster.session.execute("FLUSH")

    stored = _single_precision(values) if recipe.data_type == "FLOAT" else values
    return stored.sum(axis=1)


def _rows(fields: list[str], times: NDArray[np.int64], values: Values) -> pa.Table:
    """Join the points of one device by their timestamps."""
    row_times = np.unique(times)
    cells = np.full((len(fields), len(row_times)), np.nan)
    np.put_along_axis(cells, row_times.searchsorted(times), values, axis=1)
    columns = {field: pa.array(column, mask=np.isnan(column)) for field, column in zip(fields, cells, strict=True)}
    return pa.table({"time": row_times, **columns})


def _restart_as_small_node(cluster: Cluster) -> None:
    def command_for(_module: str, *arguments: str) -> list[str]:
        return [sys.executable, "-m", small_node.__name__, *arguments]

    with chdir(cluster.source_directory), patch.object(background_node, "command_for", command_for):
        cluster.restart()


def _is_ordered(cluster: Cluster, database: str) -> bool:
    """Tell whether the walks are all in tiles, and have a summary."""
    directory = cluster.local.nodes[0].directory
    (store,) = [path.parent for path in directory.glob(f"data/*/{database}")]
    if not any(store.glob(f"summaries/{database}/*")):
        return False
    with closing(RealDisk(directory, read_only=True)) as node_disk:
        manifest = load_manifest(node_disk, f"data/{store.name}")
    assert manifest is not None, "the group has flushed"
    return all(file.is_tile for file in manifest.files if file.database == database and file.min_time < LATER_MS)


def _files_of(cluster: Cluster, database: str) -> list[Path]:
    """List the data files and the summaries of a database on one node."""
    return [path for path in cluster.local.nodes[0].directory.glob(f"data/**/{database}/*") if path.is_file()]
