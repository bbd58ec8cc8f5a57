"""Leaves out the values of MQTT messages that collide, by the gateway's rules, and reports their messages as bad.

Unlike in the gateway, this happens before the write. So it also covers a dry run, and the values that end up in a
second series. The subscriber retries a write until it succeeds, so a value can be remembered before it is stored.
"""

from collections.abc import Sequence
from dataclasses import replace

import numpy as np

from iotdb_cluster.apps.line_protocol.latest_lines import LatestLines, LineAdmission, without_values
from iotdb_cluster.apps.line_protocol.overwrites import LostValue, StoredRows, find_collisions, rests_of
from iotdb_cluster.apps.line_protocol.parser import Batch
from iotdb_cluster.apps.line_protocol.values import add_reason
from iotdb_cluster.apps.mqtt.remarks import Remarks
from iotdb_cluster.types.messages.overwrites import advice_on_close_times
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.precision import Precision


class CollisionFilter:
    """Compares the values of each batch with each other, and with the latest value of their series."""

    def __init__(self, precision: Precision) -> None:
        self._precision = precision
        self._latest = LatestLines()

    def filtered(self, batch: Batch, remarks: Remarks) -> Batch:
        """Return the batch without the values that collide. It must have `times_ns`."""
        # A message may have many rows, so its position would not tell which of them has lost a value.
        by_row, places = replace(batch, line_numbers=range(len(batch.rows))), np.arange(len(batch.rows))
        admission = LineAdmission(self._latest, "", self._precision)
        rows = admission.admit(batch.rows, by_row, places)
        admission.stored.append(StoredRows(rows, by_row, places))
        admission.finish()
        for row, name, reason in admission.refusals:
            add_reason(remarks.refused, batch.line_numbers[row], name_of(name), reason)
        if not rests_of(batch, self._precision).any():
            return replace(batch, rows=rows)
        lost = find_collisions(admission.stored, self._precision, first_lines=(0,)).lost
        for value in lost:
            advice = advice_on_close_times(self._precision, value.rest_ns, value.kept_rest_ns)
            reason = f"it collides with a value with a later time, which is kept. {advice}"
            add_reason(remarks.refused, batch.line_numbers[value.line], name_of(value.name), reason)
        return replace(batch, rows=without_values(rows, _with_same_times(lost, batch)))


def _with_same_times(lost: Sequence[LostValue], batch: Batch) -> list[tuple[int, str]]:
    """List the row and the name of each lost value, and of the values with exactly its time that it has corrected.

    If a corrected value were written, it could replace the kept one.
    """
    if not lost:
        return []
    assert batch.times_ns is not None, "the decoder keeps the exact timestamps"
    keys = list(zip(batch.rows.devices, batch.times_ns.tolist(), strict=True))
    names_at: dict[tuple[str, int], set[str]] = {}
    for value in lost:
        names_at.setdefault(keys[value.line], set()).add(value.name)
    return [
        (row, field.name)
        for row, key in enumerate(keys)
        if key in names_at
        for field in batch.rows.shapes[batch.rows.shape_of[row]]
        if field and field.name in names_at[key]
    ]
