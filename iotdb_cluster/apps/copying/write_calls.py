"""Divides the series and the rows that a command copies into requests of a size that every node accepts."""

from collections.abc import Iterable, Iterator
from itertools import batched, groupby, islice
from operator import itemgetter

from iotdb_cluster.columns.blocks import DeviceRows
from iotdb_cluster.columns.sparse_rows import block_in_form_of
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.helpers.sizes import CALL_BYTES
from iotdb_cluster.types.plans import BlockPlan, CreateSeriesPlan
from iotdb_cluster.types.schema import Measurement
from iotdb_cluster.types.widening import as_copy
from iotdb_cluster.types.write_limits import ROW_FIELDS_MAX

SERIES_PER_CALL = 1_000


def series_calls(database: str, series: Iterable[tuple[str, Measurement]]) -> Iterator[list[bytes]]:
    """Yield the encoded plans that create the given series, with up to `SERIES_PER_CALL` series in each list."""
    left = ((device, as_copy(measurement)) for device, measurement in series)
    while some := list(islice(left, SERIES_PER_CALL)):
        yield [
            encode_plan(CreateSeriesPlan(database, (device,), tuple(measurement for _, measurement in own)))
            for device, own in groupby(some, itemgetter(0))
        ]


def block_calls(database: str, rows: DeviceRows) -> Iterator[tuple[DeviceRows, bytes]]:
    """Divide rows into pieces that each fit into a request, and yield each piece with its encoded plan.

    A single row is divided only if it has more fields than a node accepts, so its plan may exceed `CALL_BYTES`.
    """
    if len(rows.columns) > ROW_FIELDS_MAX:
        for keys in batched(rows.columns, ROW_FIELDS_MAX, strict=False):
            if (part := rows.only(keys)).points:
                yield from block_calls(database, part.with_values())
        return
    plan = encode_plan(BlockPlan(database, block_in_form_of(rows)))
    if len(plan) <= CALL_BYTES or len(rows) == 1:
        yield rows, plan
        return
    # Rows differ in size, so aim at nine tenths of a request.
    step = max(1, len(rows) * CALL_BYTES * 9 // (10 * len(plan)))
    for low in range(0, len(rows), step):
        yield from block_calls(database, rows.slice(low, min(low + step, len(rows))).with_values())
