"""Random scans with clauses, and a judge for their answers that works on plain rows, one at a time."""

import math
import operator
from dataclasses import replace
from itertools import cycle

import numpy as np

from iotdb_cluster.columns.values import NUMBERS
from iotdb_cluster.types.devices import (
    LOW_BITS,
    Aggregation,
    MeasurementTest,
    Partial,
    PartialFunction,
    RowChoice,
    RowLimit,
)
from iotdb_cluster.types.filters import CompareOp
from iotdb_cluster.types.schema import DataType

OPERATORS = {
    CompareOp.EQ: operator.eq,
    CompareOp.NEQ: operator.ne,
    CompareOp.GT: operator.gt,
    CompareOp.GTEQ: operator.ge,
    CompareOp.LT: operator.lt,
    CompareOp.LTEQ: operator.le,
}
OF_ROWS = (PartialFunction.COUNT, PartialFunction.MIN_TIME, PartialFunction.MAX_TIME)
OF_ANY_TYPE = (*OF_ROWS, PartialFunction.LEAST, PartialFunction.GREATEST, PartialFunction.FIRST, PartialFunction.LAST)
FAMILIES = {bool: "boolean", int: "number", float: "number", bytes: "string"}


def with_random_clauses(random, scan, rows):
    """`rows` has the cells of each device and time, by measurement and type. Constants are taken from there."""
    cells = [cell for row in rows.values() for cell in row.items()] or [(("s", DataType.INT32), 0)]

    def test():
        (name, _), value = random.choice(cells)
        constant = random.choice([value, value, value, random.choice(cells)[1], 0.5, math.nan])
        return MeasurementTest(name, random.choice([None, *CompareOp]), constant)

    condition = tuple(tuple(test() for _ in range(random.randint(1, 3))) for _ in range(random.choice([0, 0, 1, 1, 2])))
    scan = replace(scan, rows=RowChoice.ALL, condition=condition)
    match random.choice(["rows", "newest", "limit", "limit", "aggregation", "aggregation", "aggregation"]):
        case "newest":
            return replace(scan, rows=RowChoice.NEWEST)
        case "limit":
            return replace(
                scan, limit=RowLimit(random.choice([1, 1, 2, 3, 9, 40, 2**62]), is_newest=random.random() < 0.5)
            )
        case "aggregation":
            keys = [key for key, _ in random.choices(cells, k=random.randrange(4))]
            return replace(scan, aggregation=_random_aggregation(random, len(scan.devices), keys))
    return scan


def _random_aggregation(random, device_count, keys):
    partials = [Partial(function) for function in random.sample(OF_ROWS, random.randrange(3))]
    for key in keys:
        functions = random.sample(OF_ANY_TYPE, random.randint(1, 2))
        if key[1] in (DataType.INT32, DataType.INT64) and random.random() < 0.5:
            functions += [PartialFunction.SUM_HIGH, PartialFunction.SUM_LOW]
        if key[1] in NUMBERS and random.random() < 0.5:
            functions.append(PartialFunction.SUM)
        partials += [Partial(function, key) for function in functions]
    if random.random() < 0.25:
        # These can stop early.
        time, value = random.choice(
            [(PartialFunction.MIN_TIME, PartialFunction.FIRST), (PartialFunction.MAX_TIME, PartialFunction.LAST)]
        )
        partials = [Partial(time), *[Partial(function, key) for key in keys for function in (time, value)]]
    groups = random.choices(range(random.choice([1, 3, 1_000])), k=device_count)
    width = random.choice([0, 0, 0, 1, 3, 4, 8, 100, 2**63 - 1])
    return Aggregation(groups, tuple(partials), width, origin=random.choice([0, 0, 0, -5, 2**62 + 1]))


def scans_of_values(scan):
    """The forms in which IoTDB's SQL would ask for the series of an aggregation: only rows with their values count."""
    partials = [each for each in scan.aggregation.partials if each.series] if scan.aggregation else []
    if scan.condition or not partials:
        return []
    ends = (PartialFunction.MIN_TIME, PartialFunction.FIRST), (PartialFunction.MAX_TIME, PartialFunction.LAST)
    keys = dict.fromkeys(each.series for each in partials)
    of_both_ends = [Partial(function, key) for key, end in zip(keys, cycle(ends)) for function in end]
    return [
        replace(scan, rows=RowChoice.WITH_VALUES, aggregation=replace(scan.aggregation, partials=tuple(own)))
        for own in (partials, of_both_ends)
    ]


def rows_in(devices, page):
    """The device, the time and the cells of each row of a page or block."""
    columns = [(key, each.values.tolist(), each.valid) for key, each in page.columns.items()]
    for row, device in enumerate(np.repeat(devices, page.counts).tolist()):
        cells = {key: values[row] for key, values, valid in columns if valid is None or valid[row]}
        yield device, int(page.times[row]), cells


def check_answer(scan, rows, answer):
    """`answer` has the results of `rows_in` for all pages."""
    passing = _passing_rows(scan, rows)
    if scan.aggregation is not None:
        _check_aggregates(scan, passing, answer)
        return
    if scan.rows is RowChoice.NEWEST:
        passing = {place: passing[place] for place in dict(sorted(passing)).items()}
    found = {(device, time): repr(sorted(cells.items())) for device, time, cells in answer}
    assert len(answer) == len(found), scan
    expected = {place: repr(sorted(_only(cells, scan.measurements).items())) for place, cells in passing.items()}
    if scan.limit is not None:
        needed = sorted([time for _, time in expected], reverse=scan.limit.is_newest)[: scan.limit.count]
        expected = {place: cells for place, cells in expected.items() if place[1] in needed or place in found}
    assert expected == found, scan


def _only(cells, names):
    return {key: value for key, value in cells.items() if names is None or key[0] in names}


def _passing_rows(scan, rows):
    passing = {}
    for (device, time), stored in rows.items():
        cells = _only(stored, scan.readable)
        passes = all(any(_holds(test, cells) for test in tests) for tests in scan.condition)
        if cells and passes and device in scan.devices and scan.first <= time <= scan.last:
            passing[device, time] = cells
    return passing


def _holds(test, cells):
    for value in _only(cells, [test.measurement]).values():
        if test.op is None:
            return True
        if FAMILIES[type(value)] == FAMILIES[type(test.constant)]:
            return OPERATORS[test.op](_rank(value), _rank(test.constant))
    return False


def _rank(value):
    """NaN is greater than every number."""
    return (1, 0) if isinstance(value, float) and math.isnan(value) else (0, value)


def _check_aggregates(scan, passing, answer):
    aggregation = scan.aggregation
    group_of = dict(zip(scan.devices, aggregation.groups, strict=True))

    def by_bin(rows):
        bins = {}
        for device, time, cells in rows:
            assert scan.first <= time <= scan.last, scan
            window = (time - aggregation.origin) // aggregation.width if aggregation.width else 0
            bins.setdefault((group_of[device], window), []).append((time, cells))
        return bins

    expected = by_bin((*place, cells) for place, cells in passing.items())
    found = by_bin(answer)
    assert found.keys() <= expected.keys(), scan
    assert scan.rows is RowChoice.WITH_VALUES or len(found) == len(expected), scan
    for place, rows in expected.items():
        for partial in aggregation.partials:
            key = partial.series
            points = [(time, cells.get(key)) for time, cells in rows if key is None or key in cells]
            results = [cells for _, cells in found.get(place, ()) if partial.column in cells]
            assert bool(points) == bool(results), (scan, place, partial)
            assert not points or _agrees(partial, points, results), (scan, place, partial, points, results)


def _agrees(partial, points, rows):
    """True if the rows of partial aggregates add up to the points."""
    times, values = zip(*points, strict=True)
    results = [cells[partial.column] for cells in rows]
    match partial.function:
        case PartialFunction.COUNT:
            return len(points) == sum(results)
        case PartialFunction.MIN_TIME:
            return min(times) == min(results)
        case PartialFunction.MAX_TIME:
            return max(times) == max(results)
        case PartialFunction.LEAST:
            return min(map(_rank, values)) == min(map(_rank, results))
        case PartialFunction.GREATEST:
            return max(map(_rank, values)) == max(map(_rank, results))
        case PartialFunction.FIRST | PartialFunction.LAST:
            edge = min(times) if partial.function is PartialFunction.FIRST else max(times)
            return any(_rank(value) in map(_rank, results) for time, value in points if time == edge)
        case PartialFunction.SUM:
            size = sum(abs(value) for value in values)
            if math.isfinite(size):
                return math.isclose(sum(values), sum(results), abs_tol=size * 1e-12)
            # Where a sum overflows depends on the order of its values.
            may_overflow = math.isinf(sum(abs(value) for value in values if math.isfinite(value)))
            return may_overflow or _rank(sum(values)) == _rank(sum(results))
    high = Partial(PartialFunction.SUM_HIGH, partial.series).column
    low = Partial(PartialFunction.SUM_LOW, partial.series).column
    return sum(values) == sum((cells[high] << LOW_BITS) + cells[low] for cells in rows)
