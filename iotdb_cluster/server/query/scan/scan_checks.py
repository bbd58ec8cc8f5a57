"""Checks a scan of devices that a client or another node has sent."""

from iotdb_cluster.columns.values import NUMBERS
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.devices import (
    SCAN_MAX_DEVICES,
    SCAN_MAX_PARTIALS,
    SCAN_MAX_TESTS,
    Aggregation,
    DeviceScan,
    Partial,
    PartialFunction,
    RowChoice,
)
from iotdb_cluster.types.helpers.name_caches import cache_of_names
from iotdb_cluster.types.paths import check_device
from iotdb_cluster.types.schema import DataType

_INTEGERS = (DataType.INT32, DataType.INT64)
_TYPES_OF = {PartialFunction.SUM: NUMBERS, PartialFunction.SUM_HIGH: _INTEGERS, PartialFunction.SUM_LOW: _INTEGERS}
_OF_ROWS = (PartialFunction.COUNT, PartialFunction.MIN_TIME, PartialFunction.MAX_TIME)


def check_scan(scan: DeviceScan) -> None:
    """Raise `ValueRefused` or `PathIllegal` for an invalid request."""
    _check_devices(tuple(scan.devices))
    test_count = sum(max(1, len(tests)) for tests in scan.condition)
    if test_count > SCAN_MAX_TESTS:
        raise ValueRefused(f"the condition of a scan has {test_count} tests: use at most {SCAN_MAX_TESTS}")
    if scan.condition and scan.rows is RowChoice.WITH_VALUES:
        raise ValueRefused("a scan with a condition chooses the rows WITH_VALUES: choose ALL or NEWEST")
    if scan.rows not in _row_choices_of(scan):
        raise ValueRefused(f"a scan with a limit or an aggregation chooses the rows {scan.rows.name}: choose ALL")
    if scan.limit is not None and scan.limit.count < 1:
        raise ValueRefused(f"a scan has the limit {scan.limit.count}: ask for at least one row")
    if scan.aggregation is not None:
        if scan.limit is not None or scan.resume is not None:
            raise ValueRefused("a scan with an aggregation has a limit or a time to resume at: leave that out")
        _check_aggregation(scan.aggregation, len(scan.devices))


def _row_choices_of(scan: DeviceScan) -> tuple[RowChoice, ...]:
    if scan.limit is not None:
        return (RowChoice.ALL,)
    if scan.aggregation is None:
        return tuple(RowChoice)
    partials = scan.aggregation.partials
    is_about_rows = not partials or any(partial.series is None for partial in partials)
    return (RowChoice.ALL,) if is_about_rows else (RowChoice.ALL, RowChoice.WITH_VALUES)


@cache_of_names(8)
def _check_devices(devices: tuple[str, ...]) -> None:
    """Check the number and the paths of a scan's devices. This is cached, because dashboards repeat their devices."""
    if not 0 < len(devices) <= SCAN_MAX_DEVICES:
        raise ValueRefused(f"a scan of {len(devices)} devices: ask for 1 to {SCAN_MAX_DEVICES} in one request")
    if len(set(devices)) < len(devices):
        raise ValueRefused("a scan names a device twice: name each once")
    for device in devices:
        check_device(device)


def _check_aggregation(aggregation: Aggregation, device_count: int) -> None:
    groups = list(aggregation.groups)
    if len(groups) != device_count or groups[0] < 0 or groups != sorted(groups):
        raise ValueRefused(f"the groups of a scan must be {device_count} ascending numbers from 0 on, one for a device")
    if aggregation.width < 0:
        raise ValueRefused(f"a scan has windows of the width {aggregation.width}: use 0 or more")
    if len(aggregation.partials) > SCAN_MAX_PARTIALS:
        raise ValueRefused(f"a scan has {len(aggregation.partials)} aggregates: use at most {SCAN_MAX_PARTIALS}")
    for partial in aggregation.partials:
        _check_partial(partial)


def _check_partial(partial: Partial) -> None:
    name = partial.function.name
    if partial.series is None:
        if partial.function not in _OF_ROWS:
            raise ValueRefused(f"a scan asks for {name} of rows: name a measurement")
    elif not partial.series[0]:
        raise ValueRefused(f"a scan asks for {name} of a measurement with an empty name: name a measurement")
    elif partial.series[1] not in _TYPES_OF.get(partial.function, DataType):
        raise ValueRefused(f"a scan asks for {name} of {partial.series[1].name} values: choose another function")
