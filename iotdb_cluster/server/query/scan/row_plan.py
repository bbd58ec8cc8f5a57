"""Plans the scans that read some series, and decides which parts of a condition they test."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.server.query.predicates import (
    AllOf,
    AnyOf,
    Never,
    Predicate,
    ValueTest,
    tested_positions,
    with_positions,
)
from iotdb_cluster.server.query.scan.scan_conditions import conjuncts, scan_condition
from iotdb_cluster.server.query.scan.scan_packing import packed
from iotdb_cluster.server.query.selection import KnownSeries
from iotdb_cluster.storage.timeseries.read.scan_columns import cells_of
from iotdb_cluster.types.devices import SCAN_MAX_TESTS, Condition, DeviceScan, MeasurementTest, RowChoice
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.paths import split_series
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME


@dataclass(frozen=True, slots=True, eq=False)
class SharedScan:
    """A scan of some devices of one data group, for all times."""

    group: GroupId
    scan: DeviceScan
    keys: Sequence[Sequence[ColumnKey]]
    """The columns that are needed of each device."""
    width: int
    """The number of cells in a row of a page."""


class RowPlan:
    """The scans for the rows that meet a condition on the `known` series, with the columns at the `wanted` positions.

    The scan of a device tests the parts of the condition that need only that device. The condition has no NOT, so a
    row that loses the values of a device still fails it.
    """

    def __init__(self, known: Sequence[KnownSeries], condition: Predicate | None, wanted: Sequence[int]) -> None:
        self._known = known
        scanned = scan_condition(condition, known)
        self.spans = scanned.spans
        """The ascending time ranges in which rows can pass."""
        tested = tested_positions(condition)
        self._of_device = self._by_device([*wanted, *sorted(tested.difference(wanted))])
        self.tests_while_reading = scanned.is_whole and (len(self._of_device) == 1 or not scanned.values)
        """True if the scans test all values, so that they return no rows that fail because of a value."""
        is_exact = self.tests_while_reading and len(self.spans) <= 1
        self.searches: list[list[DeviceScan]] = []
        """Scans that find the times at which rows can pass. Such a time has a row in one scan of each inner list."""
        conditions = self._plan_tests(condition) if scanned.values or not scanned.is_whole else {}
        self.scans: list[SharedScan] = []
        """The scans that read the rows, sorted by data group."""
        order = self._plan_scans(self._by_device(wanted) if is_exact and tested else self._of_device, conditions)
        self.residual = None if is_exact else with_positions(condition, order)
        """The condition that the joined rows must still be tested with."""
        places = {position: place for place, position in enumerate(order)}
        self.places = [places[position] for position in wanted]
        """The places of the wanted series among the columns of all scans."""

    def search_for_values(self) -> DeviceScan:
        """Return a scan without columns that finds at least the rows in which one of the series has a value."""
        names = sorted({self._key(position)[0] for own in self._of_device.values() for position in own})
        has_value = (tuple(map(MeasurementTest, names)),)
        return _search(list(self._of_device), has_value if len(names) <= SCAN_MAX_TESTS else ())

    def _key(self, position: int) -> ColumnKey:
        series = self._known[position]
        return split_series(series.path)[1], series.data_type

    def _by_device(self, positions: Iterable[int]) -> dict[str, list[int]]:
        of_device: dict[str, list[int]] = {}
        for position in positions:
            of_device.setdefault(split_series(self._known[position].path)[0], []).append(position)
        return of_device

    def _plan_tests(self, condition: Predicate | None) -> dict[str, Condition]:
        """Return the condition that the rows of each tested device must meet, and fill `searches`."""
        terms: dict[str, list[Predicate]] = {}
        for term in conjuncts(condition):
            devices = self._by_device(tested_positions(term))
            if len(devices) == 1 and scan_condition(term, self._known).is_whole:
                terms.setdefault(next(iter(devices)), []).append(term)
            elif tests := _alternatives(term):
                alternatives: dict[str, list[Predicate]] = {}
                for test in tests:
                    alternatives.setdefault(split_series(self._known[test.position].path)[0], []).append(test)
                conditions = {device: self._values(AnyOf(tuple(own))) for device, own in alternatives.items()}
                if all(conditions.values()):
                    self.searches.append(_searches(conditions))
        conditions = {device: self._values(AllOf(tuple(own))) for device, own in terms.items()}
        self.searches += [[scan] for scan in _searches(conditions)]
        return conditions

    def _values(self, condition: Predicate) -> Condition:
        return scan_condition(condition, self._known).values

    def _plan_scans(self, of_device: Mapping[str, Sequence[int]], conditions: Mapping[str, Condition]) -> list[int]:
        """Fill `scans`, and return the positions of their series, in the order of their columns."""
        keys = {device: list(map(self._key, own)) for device, own in of_device.items()}
        alike: dict[tuple[GroupId, str], dict[frozenset[ColumnKey], list[str]]] = {}
        for device, own in of_device.items():
            # Python takes the constants 1 and true as equal, but a scan does not.
            kinds = alike.setdefault((self._known[own[0]].group, repr(conditions.get(device))), {})
            kinds.setdefault(frozenset(keys[device]), []).append(device)
        for (group, _), kinds in sorted(alike.items()):
            for devices in packed(kinds):
                columns = {key for device in devices for key in keys[device]}
                names = frozenset([name for name, _ in columns])
                tests = conditions.get(devices[0], ())
                rows = RowChoice.ALL if tests else RowChoice.WITH_VALUES
                scan = DeviceScan(devices, names, LEAST_TIME, GREATEST_TIME, rows, condition=tests)
                width = 1 + sum([cells_of(data_type) for _, data_type in columns])
                self.scans.append(SharedScan(group, scan, [keys[device] for device in devices], width))
        return [position for shared in self.scans for device in shared.scan.devices for position in of_device[device]]


def _alternatives(term: Predicate) -> list[ValueTest] | None:
    """Return tests of values of which one holds wherever a term is true, or None if it can be true without any."""
    match term:
        case ValueTest():
            return [term]
        case Never():
            return []
        case AllOf(terms):
            return min((tests for tests in map(_alternatives, terms) if tests is not None), key=len, default=None)
        case AnyOf(terms):
            of_terms = list(map(_alternatives, terms))
            return None if None in of_terms else [test for tests in of_terms for test in tests or ()]
    return None


def _searches(conditions: Mapping[str, Condition]) -> list[DeviceScan]:
    """Return scans that find the rows in which a device meets its condition. Equal conditions share a scan."""
    alike: dict[str, list[str]] = {}
    for device, condition in conditions.items():
        alike.setdefault(repr(condition), []).append(device)
    return [_search(devices, conditions[devices[0]]) for devices in alike.values()]


def _search(devices: Sequence[str], condition: Condition) -> DeviceScan:
    return DeviceScan(devices, frozenset(), LEAST_TIME, GREATEST_TIME, RowChoice.ALL, condition=condition)
