"""Finds the devices that a deletion affects in a sorted list, mostly by a binary search."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from iotdb_cluster.columns.frames import Mask
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.types.buckets import BUCKETS, Buckets, bucket_of
from iotdb_cluster.types.helpers.name_caches import cache_of_names
from iotdb_cluster.types.paths import WILDCARD, nodes_of, split_series
from iotdb_cluster.types.patterns import BELOW, Pattern
from iotdb_cluster.types.ttl_rules import rule_for


class Target(NamedTuple):
    """The series of a deletion: those that match `path`, lie in `buckets`, and are not among the `exceptions`."""

    path: str
    buckets: Buckets | None
    exceptions: frozenset[str]


def affected_devices(devices: tuple[str, ...], target: Target) -> Iterator[tuple[Positions, str]]:
    """Yield the ascending positions of the devices that a deletion affects, with the measurement or `WILDCARD`.

    No array of positions is empty. One statement may leave a deletion for each of thousands of devices, so callers
    should spend time only on the devices at these positions.
    """
    for matching, measurement in _matching_devices(devices, target.path):
        affected = matching
        if target.buckets is not None:
            affected = affected[_are_in(buckets_of(devices)[affected], target.buckets)]
        if target.exceptions:
            affected = affected[~_are_excepted(devices, target.exceptions)[affected]]
        if len(affected):
            yield affected, measurement


def fixed_nodes(pattern: Pattern) -> tuple[str, ...]:
    """The nodes of a pattern before its first wildcard."""
    return pattern.nodes[: pattern.nodes.index(WILDCARD)] if pattern.has_wildcard else pattern.nodes


def _matching_devices(devices: tuple[str, ...], path: str) -> Iterator[tuple[Positions, str]]:
    """Yield the positions of the sorted devices that match the pattern `path`, with the measurement or `WILDCARD`.

    Only devices at and below the pattern's path before its first wildcard can match, and the parent of that path if the
    pattern has no wildcard, because it may then name a series. If nothing but one or two `*` follows that path, a
    binary search is enough, and no device is tested.
    """
    rest: tuple[str, ...] = ()
    # One statement may delete thousands of single series, whose paths need no parsing.
    if WILDCARD in path:
        pattern = Pattern.parse(path)
        fixed = fixed_nodes(pattern)
        path, rest = ".".join(fixed), pattern.nodes[len(fixed) :]
    below = _range_below(devices, path) if path else (0, len(devices))
    if rest not in ((), (WILDCARD,), (WILDCARD, WILDCARD)):
        if below[0] < below[1]:
            yield from _tested_devices(devices, pattern, *below)
        return
    found = [(below, WILDCARD)]
    if len(rest) < 2:
        found.append((_range_at(devices, path), WILDCARD))
    if not rest:
        # The path may name a series, too.
        device, measurement = split_series(path)
        found.append((_range_at(devices, device), measurement))
    for (low, high), measurement in found:
        if low < high:
            yield np.arange(low, high), measurement


@cache_of_names(64)
def _tested_devices(
    devices: tuple[str, ...], pattern: Pattern, low: int, high: int
) -> tuple[tuple[Positions, str], ...]:
    """Match each device from position `low` up to `high` against a pattern, and return the matches by measurement.

    The result is cached, because most files and blocks of a database have the same devices.
    """
    found = np.array([_measurement_of(pattern, device) for device in devices[low:high]], object)
    return tuple((low + np.flatnonzero(found == name), name) for name in sorted({*found} - {None}))


@cache_of_names(1 << 16)
def _measurement_of(pattern: Pattern, device: str) -> str | None:
    return pattern.measurement_of(nodes_of(device))


@cache_of_names(64)
def buckets_of(devices: tuple[str, ...]) -> NDArray[np.uint8]:
    """Return the bucket (hash partition) of each device.

    The result is cached, because most files of a database have the same devices.
    """
    return np.array([bucket_of(device) for device in devices], np.uint8)


def _are_in(of_devices: NDArray[np.uint8], buckets: Buckets) -> Mask:
    return np.array([bucket in buckets for bucket in range(BUCKETS)])[of_devices]


def _are_excepted(devices: Sequence[str], exceptions: frozenset[str]) -> Mask:
    if len(devices) < len(exceptions):
        return np.array([bool(rule_for(device, exceptions)) for device in devices], np.bool_)
    is_excepted = np.zeros(len(devices), np.bool_)
    for rule in exceptions:
        above = rule.removesuffix(BELOW)
        low, high = _range_at(devices, rule) if above == rule else _range_below(devices, above)
        is_excepted[low:high] = True
    return is_excepted


def _range_at(devices: Sequence[str], path: str) -> tuple[int, int]:
    return bisect_left(devices, path), bisect_right(devices, path)


def _range_below(devices: Sequence[str], path: str) -> tuple[int, int]:
    # "/" is the character after ".".
    return bisect_left(devices, f"{path}."), bisect_left(devices, f"{path}/")
