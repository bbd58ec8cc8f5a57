"""Finds values in MQTT messages that overwrite each other, because they have the same time.

Values whose times differ below the cluster's unit are the job of `collisions`.
"""

from collections import Counter
from collections.abc import Iterator, Sequence

import numpy as np

from iotdb_cluster.apps.line_protocol.parser import Batch
from iotdb_cluster.apps.mqtt.remarks import About, Remarks
from iotdb_cluster.apps.mqtt.values import Point, points_of
from iotdb_cluster.types.paths import name_of

_ADVICE = "If a key tells them apart, pass --device-key or --measurement-key; otherwise send finer times"

_Key = tuple[str, int]
"""The device and the time of a row."""


class OverwriteCheck:
    """Reports values that overwrite each other, within a batch of messages or between a batch and the one before it."""

    def __init__(self) -> None:
        self._earlier: list[tuple[Batch, list[_Key]]] = []

    def check(self, batches: Sequence[Batch], remarks: Remarks) -> None:
        earlier = self._earlier
        current = [(each, list(zip(each.rows.devices, each.rows.times.tolist(), strict=True))) for each in batches]
        self._earlier = current or earlier
        counts = Counter([key for _, keys in (*earlier, *current) for key in keys])
        shared = {key for key, count in counts.items() if count > 1}
        if not shared:
            return
        last = {each[1:4]: each._replace(position=-1) for each in _points_at(earlier, shared)}
        for point in _points_at(current, shared):
            before = last.get(point[1:4], point)
            last[point[1:4]] = point
            if before.value == point.value:
                continue
            name = name_of(point.name)
            if before.position == point.position:
                reason = f"it has several values of '{name}' for one time, and only the last one stays. {_ADVICE}"
                remarks.refuse(point.position, reason)
            else:
                # This may be a correction, so the message is not bad.
                text = f"'{name}' replaces the value of an earlier message with the same time. {_ADVICE}"
                remarks.note(point.position, About.SAME_TIME, point.device, text)


def _points_at(batches: list[tuple[Batch, list[_Key]]], wanted: set[_Key]) -> Iterator[Point]:
    for batch, keys in batches:
        if rows := [row for row, key in enumerate(keys) if key in wanted]:
            yield from points_of(batch.rows.take(np.array(rows)), [batch.line_numbers[row] for row in rows])
