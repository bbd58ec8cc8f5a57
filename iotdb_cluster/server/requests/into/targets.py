"""Finds the target series of each column of a SELECT INTO. The error messages are those of Apache IoTDB."""

import re
from collections.abc import Mapping, Sequence
from typing import NamedTuple, NoReturn

from iotdb_cluster.server.query.functions.options import ExpressionRefused
from iotdb_cluster.server.query.plan.scope_binder import patterns_below
from iotdb_cluster.server.query.plan.scopes import BoundQuery, Scope
from iotdb_cluster.sql.expressions import Call, Expression, paths_in, text_of
from iotdb_cluster.sql.tree import REST, IntoDevice, Query
from iotdb_cluster.types.paths import ROOT, WILDCARD, name_of, node_of, nodes_of, series_path, split_series
from iotdb_cluster.types.patterns import ANY_NODES, is_wildcard
from iotdb_cluster.types.schema import Properties

_LEVEL = re.compile(r"\$\{([0-9]{1,4})\}")
"""Matches a placeholder such as `${2}`, which stands for the source's node at level 2. `root` is level 0."""


class Copy(NamedTuple):
    """A result column of a SELECT INTO, and the target series to which it is copied.

    `source` describes the column for the client. With ALIGN BY DEVICE, only the rows that begin with `row_label` count.
    """

    source: tuple[str, ...]
    row_label: str | None
    place: int
    device: str
    measurement: str
    aligned: bool = False
    reads: tuple[str, ...] = ()
    """The series on which the column depends."""
    selected: tuple[str, ...] = ()
    """The series whose values the column shows: `reads` without the series that only the conditions use."""
    is_count: bool = False
    props: Properties = ()
    """Additional properties for the target series, if it has to be created."""

    @property
    def path(self) -> str:
        """The path of the target series."""
        return series_path(self.device, self.measurement)


def copies_of(bound: BoundQuery) -> list[Copy]:
    """Return each result column of a SELECT INTO with its target series. Raises if two columns have the same target."""
    check_target_names(bound.query)
    found = columns_of(bound)
    if len({(copy.device, copy.measurement) for copy in found}) < len(found):
        _refuse("target paths in into clause should be different.")
    return found


def columns_of(bound: BoundQuery) -> list[Copy]:
    """Return the target of each column of a SELECT INTO. Unlike in `copies_of`, several may have the same target."""
    if not bound.scopes:
        return []
    into = bound.query.into
    places = {column.label: place for place, column in enumerate(bound.distinct)}
    aliases = {item.alias: text_of(item.expression) for item in bound.query.items if item.alias is not None}
    columns = [(column.label, places[column.label]) for column in bound.columns]
    if not bound.query.by_device:
        return _of(bound.scopes[0], into, columns, aliases)
    if len(into) == 1 and _varies(into[0]):
        into *= len(bound.scopes)
    if len(into) != len(bound.scopes):
        _refuse("the number of source devices and the number of intoItems should be the same.")
    without_device = columns[1:]
    return [
        copy
        for scope, target in zip(bound.scopes, into, strict=True)
        for copy in _of(scope, [target], without_device, aliases)
    ]


def check_target_names(query: Query) -> None:
    """Refuse a target that the statement calls `time`, because its author probably wants to set the timestamps."""
    names = [name for into in query.into for name in into.measurements]
    aliases = [item.alias for item in query.items if item.alias is not None] if REST in names else []
    if name := next((name for name in (*names, *aliases) if name.lower() in ("time", "timestamp")), None):
        _refuse(
            f"{name} cannot be a target, because each result keeps the timestamp of its row. To copy the values, leave "
            f"{name} out of SELECT and INTO. To store the column as a series, give it another name"
        )


def has_one_template(query: Query) -> bool:
    """Tell whether INTO has a single measurement name with a placeholder, which then serves for all columns."""
    names = [name for into in query.into for name in into.measurements]
    return len(names) == 1 and _is_template(names[0])


def is_one_to_one(query: Query) -> bool:
    """Return True only if different source devices always get different targets, in a query with one INTO item.

    The check is cautious: for example, it returns False for every target with a `${N}` placeholder.
    """
    (into,) = query.into
    if into.nodes[-1] != REST or any(map(_LEVEL.search, (*into.nodes, *into.measurements))):
        return False
    patterns = [
        each
        for item in query.items
        for path in paths_in(item.expression)
        for each in patterns_below(path, query.prefixes)
    ]
    replaced = {nodes_of(pattern)[: len(into.nodes) - 1] for pattern in patterns}
    return len(replaced) == 1 and not any(map(is_wildcard, replaced.pop()))


def target_patterns(query: Query) -> tuple[str, ...]:
    """Return patterns that match every series that a SELECT INTO can write, whichever source series it finds."""
    rest = [WILDCARD if item.alias is None else node_of(item.alias) for item in query.items]
    found: list[str] = []
    for into in query.into:
        nodes = [_LEVEL.sub(WILDCARD, node) for node in into.nodes if node != REST] or [ROOT]
        names = [
            name for each in into.measurements for name in (rest if each == REST else [_LEVEL.sub(WILDCARD, each)])
        ]
        devices = [nodes, [*nodes, ANY_NODES]] if into.nodes[-1] == REST else [nodes]
        for device in devices:
            found += [".".join([*device, name]) for name in names]
    return tuple(dict.fromkeys(found))


def _of(
    scope: Scope, into: Sequence[IntoDevice], columns: Sequence[tuple[str, int]], aliases: Mapping[str, str]
) -> list[Copy]:
    """Return each result column of one scope with its target series.

    A scope is one device with ALIGN BY DEVICE, and otherwise the whole query. A column for which the device has no
    series is left out.

    `columns` has the name and position of each column. The positions also count the scope's label columns, such as the
    device name, which come first. `aliases` has the expression of each alias.
    """
    targets = [(target, name) for target in into for name in target.measurements]
    if len(targets) == 1 and _is_template(targets[0][1]):
        targets *= len(columns)
    if len(targets) != len(columns):
        _refuse("the number of source columns and the number of target paths should be the same.")
    copies: list[Copy] = []
    tested = paths_in(scope.where, scope.having)
    for (label, place), (target, name) in zip(columns, targets, strict=True):
        output = scope.outputs[place - len(scope.labels)]
        if output is None:
            continue  # this device has no such series
        device, measurement = _target(target, name, _source(scope, output))
        if name == REST and label in aliases:
            measurement = node_of(label)
        row_label = scope.labels[0] if scope.labels else None
        column = aliases.get(label, label) if scope.labels else label
        selected = tuple(paths_in(output) or [series.path for series in scope.series])
        reads = tuple(dict.fromkeys([*selected, *tested]))
        is_count = isinstance(output, Call) and output.name in ("count", "count_time")
        source = (*scope.labels, column)
        copies.append(Copy(source, row_label, place, device, measurement, target.aligned, reads, selected, is_count))
    return copies


def _source(scope: Scope, output: Expression) -> tuple[tuple[str, ...], str | None]:
    """Return the device's nodes and the measurement that placeholders stand for in a column's target.

    A column that is computed from several series has no measurement.
    """
    if len(paths := paths_in(output)) == 1:
        device, measurement = split_series(paths[0])
        return nodes_of(device), measurement
    return nodes_of(split_series(scope.series[0].path)[0]) if scope.labels else (), None


def _target(into: IntoDevice, name: str, source: tuple[tuple[str, ...], str | None]) -> tuple[str, str]:
    above, measurement = source
    if (_is_template(name) and measurement is None) or (_varies(into) and not above):
        _refuse("placeholders can only be used for columns that are computed from one series.")
    nodes = (*above, measurement) if measurement is not None else above
    device = [_filled(node, nodes) for node in into.nodes if node != REST]
    if into.nodes[-1] == REST:
        device += above[len(device) :]
    return ".".join(device), str(measurement) if name == REST else _filled(name, nodes)


def _filled(template: str, nodes: Sequence[str]) -> str:
    """Replace each `${N}` in one node of a target path by the source's node at level N."""
    if not _is_template(template):
        return template

    def node(found: re.Match[str]) -> str:
        level = int(found[1])
        if level >= len(nodes):
            _refuse(f"the source has no node at level {level}.")
        return name_of(nodes[level])

    return node_of(_LEVEL.sub(node, template))


def _varies(into: IntoDevice) -> bool:
    """Return True if the target device has a placeholder, and so depends on the source."""
    return any(map(_is_template, into.nodes))


def _is_template(node: str) -> bool:
    return node == REST or _LEVEL.search(node) is not None


def _refuse(why: str) -> NoReturn:
    raise ExpressionRefused(f"select into: {why}")
