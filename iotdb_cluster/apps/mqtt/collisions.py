"""Moves the rows of MQTT messages that collide to free timestamps, before they are written.

The subscriber retries a write until it succeeds, so a value can be remembered before it is stored.
"""

from collections.abc import Callable
from dataclasses import replace

import numpy as np

from iotdb_cluster.apps.line_protocol.latest_lines import MEMORY_MAX_BYTES, moves_of, reason_of_refusal, rests_of
from iotdb_cluster.apps.line_protocol.parser import Batch
from iotdb_cluster.apps.line_protocol.values import add_reason
from iotdb_cluster.apps.mqtt.remarks import About, Remarks
from iotdb_cluster.client.tables.mixed_writes import MixedWrite, resolved_rows
from iotdb_cluster.collisions.latest_values import LatestValues
from iotdb_cluster.collisions.resolving import Rule, resolve_with
from iotdb_cluster.collisions.stored_points import StoredPoints
from iotdb_cluster.types.paths import name_of

_SAME_TIME = (
    "its values have the time of other ones, so they move to free timestamps. If a key tells different sensors apart, "
    "pass --device-key or --measurement-key"
)


class CollisionResolver:
    """Compares the values of each batch with each other, and with the latest values of their series."""

    def __init__(self) -> None:
        self._memory = LatestValues(MEMORY_MAX_BYTES)

    def resolved(self, batch: Batch, rule: Rule, fill: Callable[[StoredPoints], object], remarks: Remarks) -> Batch:
        """Return the batch with free timestamps, and without the values that find none. It must have `times_ns`."""
        write = MixedWrite(batch.rows, rests_of(batch, rule.precision))
        resolution = resolve_with(write, rule, self._memory, fill)
        resolution.remember()
        rows = resolved_rows(batch.rows, resolution)
        self._memory.remember(write if rows is batch.rows else MixedWrite(rows, write.rests_ns))
        for row, name, *_ in resolution.refused:
            reason = reason_of_refusal(rule.precision, write.rests_ns.item(row))
            add_reason(remarks.refused, batch.line_numbers[row], name_of(name), reason)
        if resolution.moved_rows and not write.has_rests:
            for row in np.flatnonzero(rows.times != write.times).tolist():
                remarks.note(batch.line_numbers[row], About.SAME_TIME, rows.devices[row], _SAME_TIME)
        remarks.moved += moves_of(resolution, rule.precision)
        return replace(batch, rows=rows)
