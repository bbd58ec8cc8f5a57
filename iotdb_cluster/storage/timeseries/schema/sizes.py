"""Estimates the memory that series take.

Devices with the same series share one template, so a series costs between a few bytes and a kilobyte. That is why the
limit on series counts bytes. The figures were measured with `tracemalloc` on 64-bit CPython.
"""

from collections.abc import Iterable, Sequence

from iotdb_cluster.types.schema import Measurement

_DEVICE_BYTES = 500
"""Two thirds of this are in the schema. The indexes of the data files take the rest."""
_BRANCH_BYTES = 500
_TEMPLATE_BYTES = 1_400
_TEMPLATE_ENTRY_BYTES = 50
_MEASUREMENT_BYTES = 140
_PROPERTY_BYTES = 150
_SERIES_BYTES = 8
_POSITION_BYTES = 8


def device_bytes(path: str, created: Sequence[int]) -> int:
    """A device without its template. Series that were created together need no number for each."""
    return (
        _DEVICE_BYTES
        + len(path)
        + (len(created) * _SERIES_BYTES if type(created) is range else added_series_bytes(len(created)))
    )


def added_series_bytes(count: int) -> int:
    """What a device that exists grows by, without its template."""
    return count * (_SERIES_BYTES + _POSITION_BYTES)


def branch_bytes(path: str) -> int:
    return _BRANCH_BYTES + len(path)


def template_bytes(count: int) -> int:
    """A template of so many measurements, without these."""
    return _TEMPLATE_BYTES + count * _TEMPLATE_ENTRY_BYTES


def measurement_bytes(measurements: Iterable[Measurement]) -> int:
    size = 0
    for measurement in measurements:
        size += _MEASUREMENT_BYTES + len(measurement.name)
        for key, value in measurement.props:
            size += _PROPERTY_BYTES + len(key) + len(value)
    return size
