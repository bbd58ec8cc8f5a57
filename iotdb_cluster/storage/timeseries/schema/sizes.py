"""Estimates the memory that the schema of series takes.

Devices with the same series share one template, so a series costs between a few bytes and a kilobyte. That is why the
limit on series counts bytes. The figures were measured with `tracemalloc` on 64-bit CPython.
"""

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


def device_bytes(path: str, created: Sequence[int]) -> int:
    """Return the estimated memory of a device, without its template (the set of measurements that it shares).

    The series cost less if `created` is a `range`, as when they were created together and in the template's order,
    because they then need no creation number each.
    """
    return (
        _DEVICE_BYTES
        + len(path)
        + (len(created) * _SERIES_BYTES if type(created) is range else added_series_bytes(len(created)))
    )


def added_series_bytes(count: int) -> int:
    """Return the memory by which `count` more series enlarge an existing device, not counting its template."""
    return count * (_SERIES_BYTES + _POSITION_BYTES)


def branch_bytes(path: str) -> int:
    return _BRANCH_BYTES + len(path)


def template_bytes(count: int) -> int:
    """Return the estimated memory of a template with `count` measurements, not counting the measurements themselves."""
    return _TEMPLATE_BYTES + count * _TEMPLATE_ENTRY_BYTES


def measurement_bytes(measurements: Iterable[Measurement]) -> int:
    size = 0
    for measurement in measurements:
        size += _MEASUREMENT_BYTES + len(measurement.name)
        for key, value in measurement.props:
            size += _PROPERTY_BYTES + len(key) + len(value)
    return size
