"""Decides which series of a published database share a column, and what the columns are called (docs/analyse.md).

Analysts use the names in their scripts. So a column keeps its name, whichever series are added later.
"""

from collections import Counter
from collections.abc import Collection, Container, Iterable, Mapping
from itertools import chain, count

from iotdb_cluster.columns.blocks import ColumnKey
from iotdb_cluster.types.mixed_numbers import common_type
from iotdb_cluster.types.paths import name_of
from iotdb_cluster.types.schema import DataType

RESERVED_NAMES = ("device", "time", "date")


def shared_columns(
    keys: Iterable[ColumnKey], published: Collection[ColumnKey], apart: Container[ColumnKey]
) -> dict[ColumnKey, list[DataType]]:
    """Return the columns of a published database in their order, each with the types of the series that it holds.

    A `ColumnKey` is a measurement's name and a data type. `keys` has those of the series, and `published` those of the
    columns in the last run of `publish`. Numeric series of one name share a column, unless their key is in `apart`, or
    they were published in separate columns before.
    """
    published_types = _numbers_by_name(published)
    columns: dict[ColumnKey, list[DataType]] = {}
    sharing: list[ColumnKey] = []
    for name, data_type in sorted(keys):
        before = published_types.get(name, [])
        has_own_column = len(before) > 1 and data_type in before and data_type is not DataType.DOUBLE
        if has_own_column or (name, data_type) in apart or common_type([data_type]) is None:
            columns[name, data_type] = [data_type]
        else:
            sharing.append((name, data_type))
    for name, types in _numbers_by_name(sharing).items():
        # Beside columns that stay apart, the column of doubles takes all other types.
        has_doubles = DataType.DOUBLE in published_types.get(name, []) and len(published_types[name]) > 1
        common = common_type([*types, DataType.DOUBLE] if has_doubles else types)
        assert common is not None, "only numbers share a column"
        columns[name, common] = types
    return dict(sorted(columns.items()))


def column_names(columns: Mapping[ColumnKey, Collection[DataType]], published: Mapping[ColumnKey, str]) -> list[str]:
    """Return the name of each column, keeping the names that were published before.

    A new name gets its type as a suffix if another column has the same name. Case does not count, because Spark and
    DuckDB ignore it.
    """
    taken = set(RESERVED_NAMES)
    kept: dict[ColumnKey, str] = {}
    for key, name in _inherited_names(columns, published).items():
        if name.lower() not in taken:
            kept[key] = free_name(name, taken)
    users = Counter([*RESERVED_NAMES, *(name_of(node).lower() for node, _ in columns)])
    kept_names = set(taken)
    taken.update(users)
    names = []
    for node, data_type in columns:
        name = name_of(node)
        if (node, data_type) in kept:
            names.append(kept[node, data_type])
        elif users[name.lower()] > 1 or name.lower() in kept_names:
            names.append(free_name(f"{name}_{data_type.name}", taken))
        else:
            names.append(name)
    return names


def free_name(wanted: str, taken: set[str]) -> str:
    """Return `wanted`, or its first free numbered variant, and add the result to the lower-case names in `taken`."""
    choices = chain([wanted], (f"{wanted}_{number}" for number in count(2)))
    name = next(each for each in choices if each.lower() not in taken)
    taken.add(name.lower())
    return name


def _inherited_names(columns: Collection[ColumnKey], published: Mapping[ColumnKey, str]) -> dict[ColumnKey, str]:
    """Return the name under which each column was published before. New columns are left out.

    If a measurement had only one numeric column, that name is kept even if the column's type has changed.
    """
    names = {key: published[key] for key in columns if key in published}
    present_types = _numbers_by_name(columns)
    for node, (old, *others) in _numbers_by_name(published).items():
        if not others and (node, old) not in names and node in present_types:
            names[node, max(present_types[node])] = published[node, old]
    return names


def _numbers_by_name(keys: Iterable[ColumnKey]) -> dict[str, list[DataType]]:
    types: dict[str, list[DataType]] = {}
    for name, data_type in keys:
        if common_type([data_type]) is not None:
            types.setdefault(name, []).append(data_type)
    return types
