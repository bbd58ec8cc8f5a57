"""Describes which series move where: the raw series, and then the results of each tier of continuous queries."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.types.paths import is_prefix, name_of, nodes_of, path_above, split_series
from iotdb_cluster.types.patterns import BELOW
from iotdb_cluster.types.schema import (
    ALIAS,
    ATTRIBUTE,
    SOURCE,
    STRING_TYPES,
    TAG,
    DataType,
    LogicalType,
    TimeseriesSchema,
)
from iotdb_cluster.types.ttl_rules import rule_for
from iotdb_cluster.types.widening import ROUNDING_WATCH, can_widen

PENDING_ALIAS = "pending_alias"
"""The property that keeps the alias for a new series, while the old series in the same device still has it."""

COPIED_BEFORE = "copied_before"
"""The property that marks a new series of results while its raw points are copied (`copied_results.py`)."""


def sql_type(schema: TimeseriesSchema) -> DataType | LogicalType:
    return schema.logical_type or schema.data_type


@dataclass(frozen=True)
class SeriesPair:
    """A series under its old and its new path. At least one of the two exists.

    A pair without an old series needs no copy. It is planned because an earlier run may have deleted that series, and
    left its results behind.
    """

    old_path: str
    new_path: str
    old: TimeseriesSchema | None
    new: TimeseriesSchema | None
    more_props: tuple[tuple[str, str], ...] = ()
    """Properties that the copy gets in addition to those of the old series, or in their place."""

    @property
    def old_device(self) -> str:
        return split_series(self.old_path)[0]

    @property
    def new_device(self) -> str:
        return split_series(self.new_path)[0]

    @property
    def before(self) -> TimeseriesSchema:
        """The old series, or what it presumably was."""
        schema = self.old or self.new
        assert schema is not None
        return replace(schema, path=self.old_path)

    @cached_property
    def after(self) -> TimeseriesSchema:
        """The new series when the rename is over. An existing one keeps its own labels, and gets the missing ones."""
        props = dict(self.before.props) | dict(self.more_props)
        props.pop(ROUNDING_WATCH, None)
        props.pop(COPIED_BEFORE, None)
        if props.get(ALIAS) == name_of(split_series(self.new_path)[1]):
            del props[ALIAS]
        if self.new is None:
            return replace(self.before, path=self.new_path, props=tuple(sorted(props.items())))
        own = dict(self.new.props)
        if PENDING_ALIAS in own:
            own.setdefault(ALIAS, own.pop(PENDING_ALIAS))
        labels = {key: value for key, value in props.items() if is_label(key)}
        data_type = self.before.data_type if self.needs_widening else self.new.data_type
        return replace(self.new, data_type=data_type, props=tuple(sorted((labels | own).items())))

    @property
    def meanwhile(self) -> TimeseriesSchema:
        """The new series while the old one exists. Two series of one device cannot have the same alias."""
        props, alias = dict(self.after.props), dict(self.before.props).get(ALIAS)
        if self.old_device == self.new_device and alias is not None and props.get(ALIAS) == alias:
            props[PENDING_ALIAS] = props.pop(ALIAS)
        return replace(self.after, props=tuple(sorted(props.items())))

    @property
    def needs_widening(self) -> bool:
        """True if the existing new series has a narrower type than the old one."""
        return self.new is not None and can_widen(sql_type(self.new), sql_type(self.before))

    @property
    def has_fitting_types(self) -> bool:
        old, new = sql_type(self.before), sql_type(self.after)
        return old is new or can_widen(old, new) or {old, new} <= STRING_TYPES

    def reversed(self) -> SeriesPair:
        return SeriesPair(self.new_path, self.old_path, self.new, self.old)

    def with_new(self, new: TimeseriesSchema | None) -> SeriesPair:
        return replace(self, new=new)

    def with_source(self, source: str) -> SeriesPair:
        """Return the pair of results, in which a copy names `source` as its input series if the old one names any."""
        return replace(self, more_props=((SOURCE, source),)) if SOURCE in dict(self.before.props) else self


def is_label(key: str) -> bool:
    return key == ALIAS or key.startswith((TAG, ATTRIBUTE))


@dataclass(frozen=True)
class Stage:
    """Series that are copied, compared and deleted together: the raw series, or the results of one query."""

    pairs: tuple[SeriesPair, ...]
    """The pairs whose old series exists."""
    roots: tuple[str, ...]
    """A few paths at and below which lie exactly the old series. Each is in one database."""
    query: str = ""
    """The continuous query that has written the series. Empty for the raw series."""

    @cached_property
    def device_pairs(self) -> list[tuple[str, str]]:
        return sorted({(pair.old_device, pair.new_device) for pair in self.pairs})

    @property
    def old_text(self) -> str:
        """The narrowest path that has all old series, for messages."""
        return _text_above([pair.old_path for pair in self.pairs])

    @property
    def new_text(self) -> str:
        return _text_above([pair.new_path for pair in self.pairs])

    @cached_property
    def _root_set(self) -> frozenset[str]:
        return frozenset(self.roots)

    def root_above(self, device: str) -> str | None:
        """Return the root that has all series of an old device, or None if only some of them move."""
        return next((path for path in paths_down_to(device) if path in self._root_set), None)

    def new_rule(self, old_device: str, new_device: str, rules: Collection[str]) -> str:
        """Return the TTL rule (a device or a pattern) that is to a new device what its rule in `rules` is to the old.

        If the old rule also covers devices that stay, the new one covers only the counterpart of the root.
        """
        rule_path = rule_for(old_device, rules).removesuffix(BELOW)
        above = max(rule_path, self.root_above(old_device) or old_device, key=len)
        below = old_device[len(above) :]
        return new_device.removesuffix(below) + BELOW if below and new_device.endswith(below) else new_device


def _text_above(series: Sequence[str]) -> str:
    return current_path_text(series[0] if len(series) == 1 else path_above(series))


def paths_down_to(path: str) -> list[str]:
    """Return the paths from the first level below `root` down to `path`."""
    nodes = nodes_of(path)
    return [".".join(nodes[:length]) for length in range(2, len(nodes) + 1)]


def roots_of(moved: Collection[str], above: str, existing: Iterable[str]) -> list[str]:
    """Return the widest paths at or below `above` that have all `moved` series, and no other of the `existing` ones."""
    mixed = {path for series in existing if series not in moved for path in paths_down_to(series)}

    def root_of(series: str) -> str:
        return next((path for path in paths_down_to(series) if is_prefix(above, path) and path not in mixed), series)

    return sorted(set(map(root_of, moved)))


def renamed(paths: Sequence[str], new_paths: Mapping[str, str]) -> list[str]:
    return [new_paths.get(path, path) for path in paths]
