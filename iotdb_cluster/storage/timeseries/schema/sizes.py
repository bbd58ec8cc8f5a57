"""Estimates the memory that the schema of series takes.

Devices with the same series share one template, so a series costs between a few bytes and a kilobyte. That is why the
limit on series counts bytes. The figures were measured with `tracemalloc` on 64-bit CPython.
"""

import json
from collections.abc import Iterable, Sequence

from iotdb_cluster.types.schema import Measurement

_DEVICE_BYTES = 500
"""The estimated memory of one device. Two thirds are in the schema, and the rest in the indexes of data files."""
_BRANCH_BYTES = 500
_TEMPLATE_BYTES = 1_400
_TEMPLATE_ENTRY_BYTES = 50
_MEASUREMENT_BYTES = 140
_PROPERTY_BYTES = 150
_SERIES_BYTES = 8
_POSITION_BYTES = 8
_SHORT_TEXT = 256
_COPIES_OF_LONG_TEXT = 4
"""How often a long name or attribute counts.

A flush or a start holds the schema file in memory up to three times. That file is small beside the objects of ordinary
series, but it has each long text in full.
"""


def device_bytes(path: str, created: Sequence[int]) -> int:
    """Return the estimated memory of a device, without its template (the set of measurements that it shares).

    The series cost less if `created` is a `range`, as when they were created together and in the template's order,
    because they then need no creation number each.
    """
    if type(created) is range:
        return _DEVICE_BYTES + _text_bytes(path) + len(created) * _SERIES_BYTES
    return grown_device_bytes(path, len(created))


def grown_device_bytes(path: str, count: int) -> int:
    """Return `device_bytes` for a device whose `count` series were not created together."""
    return _DEVICE_BYTES + _text_bytes(path) + count * (_SERIES_BYTES + _POSITION_BYTES)


def branch_bytes(path: str) -> int:
    return _BRANCH_BYTES + _text_bytes(path)


def template_bytes(count: int) -> int:
    """Return the estimated memory of a template with `count` measurements, not counting the measurements themselves."""
    return _TEMPLATE_BYTES + count * _TEMPLATE_ENTRY_BYTES


def measurement_bytes(measurements: Iterable[Measurement]) -> int:
    size = 0
    for measurement in measurements:
        size += _MEASUREMENT_BYTES + _text_bytes(measurement.name)
        for key, value in measurement.props:
            size += _PROPERTY_BYTES + _text_bytes(key) + _text_bytes(value)
    return size


def _text_bytes(text: str) -> int:
    """Estimate the memory that the characters of a name or a property need."""
    if len(text) > _SHORT_TEXT:
        return _COPIES_OF_LONG_TEXT * len(json.dumps(text))
    return len(text) if text.isascii() else 2 * len(text)
