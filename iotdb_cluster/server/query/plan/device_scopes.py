"""The devices of ALIGN BY DEVICE, arranged for batches (docs/internals/reads.md, "Batches of devices").

Devices whose series and expressions differ only in the device's path form a *class*, and share one scope.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.columns.values import Values, object_array
from iotdb_cluster.server.query.context import QueryContext
from iotdb_cluster.server.query.functions.calendar import Calendar
from iotdb_cluster.server.query.functions.windows import BLOCK_CELLS, BLOCK_WINDOWS
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.server.query.scan.device_classes import DeviceClasses
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.slot_checks import owner_of
from iotdb_cluster.sql.tree import Query, SortBy, TimeGroups, VariationGroups
from iotdb_cluster.types.identity import META_GROUP


@dataclass(frozen=True, slots=True)
class DeviceScopes:
    """The devices that have a selected series, in the order of their rows."""

    devices: Values
    labels: Values
    """The names of the devices as they appear in the column `Device`."""
    class_of: Positions
    samples: Mapping[int, Scope]
    """The scope (series and expressions) of each class of similar devices, by the number of the class.

    It names the series of one device, and stands for the same measurements of all others.
    """
    scope_of: Callable[[int], Scope]
    """A function that returns the scope with the series of the device at a position."""


def can_batch(finder: RouteFinder, bound: BoundQuery) -> bool:
    """Tell whether the devices of an ALIGN BY DEVICE query can be computed many at a time.

    The results of each device must need only the rows of that device, and its time windows must fit into memory. The
    query must not have the FILL of IoTDB 0.10.

    A batch computes all windows of its devices. So time-weighted aggregates are not batched if LIMIT or OFFSET may make
    some windows unnecessary: the points in those windows could cause a warning, or refuse the query. Nor are they
    with GROUP BY VARIATION, where each device has windows of its own.
    """
    if not bound.query.by_device or bound.query.fill_at:
        return False
    if any(scope.device is None for scope in bound.scopes):
        return False
    has_own_windows = isinstance(bound.query.grouping, VariationGroups)
    if (has_own_windows or _may_skip_rows(bound.query)) and any(scope.weighted for scope in bound.scopes):
        return False
    return _fits_batch(bound, finder.context)


def _may_skip_rows(query: Query) -> bool:
    """Tell whether LIMIT or OFFSET can leave rows uncomputed. A sort over all devices needs every row."""
    sorts_all_devices = bool(query.order) and query.order[0].by is not SortBy.DEVICE
    return (query.limit is not None or query.offset > 0) and not sorts_all_devices


def _fits_batch(bound: BoundQuery, context: QueryContext) -> bool:
    grouping = bound.query.grouping
    if not isinstance(grouping, TimeGroups):
        return True
    width = max([len(scope.aggregates) for scope in bound.scopes], default=1)
    calendar = Calendar(grouping, context.zone, context.precision)
    # A day that a zone has skipped is counted, but has no window.
    has_windows = any(calendar.grids(range(min(2, calendar.count))))
    return has_windows and calendar.count <= min(BLOCK_WINDOWS, BLOCK_CELLS // width)


def device_scopes(finder: RouteFinder, bound: BoundQuery, ordered: Sequence[Scope]) -> DeviceScopes | None:
    """Arrange the devices of a query for batches, or return None if each scope is computed by itself.

    `ordered` has the scopes in the order of their rows.
    """
    if not bound.query.by_device:
        return None
    if bound.classes is not None:
        return _of_samples(finder, bound, bound.classes)
    return _of_all(ordered) if len(ordered) > 1 and can_batch(finder, bound) else None


def _of_all(scopes: Sequence[Scope]) -> DeviceScopes:
    numbers: dict[Hashable, int] = {}
    class_of = [numbers.setdefault(scope.shape, len(numbers)) for scope in scopes]
    return DeviceScopes(
        devices=np.array([scope.device for scope in scopes], object),
        labels=object_array([scope.labels[0].encode("utf-8", "surrogateescape") for scope in scopes]),
        class_of=np.array(class_of),
        samples=dict(zip(class_of, scopes, strict=True)),
        scope_of=scopes.__getitem__,
    )


def _of_samples(finder: RouteFinder, bound: BoundQuery, classes: DeviceClasses) -> DeviceScopes:
    by_device = {scope.device: scope for scope in bound.scopes}
    samples = {number: by_device[device] for number, device in enumerate(classes.samples) if device in by_device}
    (order,) = np.isin(classes.class_of, list(samples)).nonzero()
    keys = bound.query.order
    if keys and keys[0].by is SortBy.DEVICE:
        order = order[np.argsort(classes.labels[order], kind="stable")[:: -1 if keys[0].descending else 1]]
    devices = classes.device_array[order]
    class_of = classes.class_of[order]
    state = finder.node.cluster.ready_state()

    def scope_of(position: int) -> Scope:
        device = devices[position]
        return samples[class_of[position]].of_device(device, owner_of(state, device) or META_GROUP)

    return DeviceScopes(devices, classes.labels[order], class_of, samples, scope_of)
