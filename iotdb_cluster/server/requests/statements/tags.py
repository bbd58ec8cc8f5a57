"""Changes the tags, attributes and alias of a series. The error messages are those of Apache IoTDB."""

import shlex
from collections.abc import Mapping
from dataclasses import replace

from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.sql.statements import Alteration, AlterTimeseries
from iotdb_cluster.types.paths import node_of, nodes_of, split_series
from iotdb_cluster.types.schema import ATTRIBUTE, TAG, Properties, TimeseriesSchema


def altered(series: TimeseriesSchema, statement: AlterTimeseries, path_tags: Mapping[str, str]) -> Properties:
    """The properties of a series after ALTER TIMESERIES. Raises `MetadataRefused`.

    `path_tags` are the tags that the levels of its path stand for. They cannot be changed.
    """
    found = dict(series.props)
    if path_tags:
        statement = _without_path_tags(series, statement, path_tags)
    if statement.action is Alteration.ADD:
        for added, _ in statement.labels:
            if added in found:
                kind, label = added.split(":", 1)
                raise MetadataRefused(f"TimeSeries [{series.path}] already has the {kind} [{label}].")
    if statement.action in (Alteration.ADD, Alteration.UPSERT):
        found |= dict(statement.labels)
        return tuple(sorted(found.items()))
    for name, new in statement.labels:
        key = _key_of(name, found)
        if key is None:
            if statement.action is Alteration.DROP:
                continue
            raise MetadataRefused(f"TimeSeries [{series.path}] does not have tag/attribute [{name}].")
        value = found[key]
        match statement.action:
            case Alteration.SET:
                found[key] = new
            case Alteration.DROP:
                del found[key]
            case Alteration.RENAME:
                if _key_of(new, found) is not None:
                    raise MetadataRefused(f"TimeSeries [{series.path}] already has a tag/attribute named [{new}].")
                del found[key]
                found[key.removesuffix(name) + new] = value
    return tuple(sorted(found.items()))


def check_path_tags(path: str, labels: Properties, path_tags: Mapping[str, str]) -> None:
    """Raise `MetadataRefused` if some properties would give a tag of a series' path a second value."""
    for key, value in labels:
        if key.startswith(TAG) and path_tags.get(key.removeprefix(TAG), value) != value:
            raise _refusal_of_value(path, key.removeprefix(TAG), value, path_tags)


def _without_path_tags(
    series: TimeseriesSchema, statement: AlterTimeseries, path_tags: Mapping[str, str]
) -> AlterTimeseries:
    """Refuse a statement that changes a tag of the path, and remove the labels that only repeat one.

    Earlier releases could store such a tag beside the path. DROP still removes that second value.
    """
    stored = dict(series.props)
    labels = []
    for name, new in statement.labels:
        match statement.action:
            case Alteration.ADD | Alteration.UPSERT:
                is_of_path = name.startswith(TAG) and name.removeprefix(TAG) in path_tags
                check_path_tags(series.path, ((name, new),), path_tags)
                if is_of_path and statement.action is Alteration.ADD:
                    raise MetadataRefused(f"TimeSeries [{series.path}] already has the tag [{name.removeprefix(TAG)}].")
            case Alteration.SET:
                is_of_path = name in path_tags and _key_of(name, stored) != ATTRIBUTE + name
                check_path_tags(series.path, ((TAG + name, new),) if is_of_path else (), path_tags)
            case Alteration.DROP | Alteration.RENAME:
                is_of_path = False
                if name in path_tags and _key_of(name, stored) is None:
                    raise _refusal_of_key(series.path, name)
                if new in path_tags:
                    raise _refusal_of_key(series.path, new)
        # A second value that is stored already gets the value of the path.
        if not is_of_path or TAG + name.removeprefix(TAG) in stored:
            labels.append((name, new))
    return replace(statement, labels=tuple(labels))


def _refusal_of_value(path: str, key: str, value: str, path_tags: Mapping[str, str]) -> MetadataRefused:
    device = nodes_of(split_series(path)[0])
    *above, level = device[: len(device) - len(path_tags) + list(path_tags).index(key) + 1]
    old, new = (shlex.quote(current_path_text(".".join([*above, node]))) for node in (level, node_of(value)))
    return MetadataRefused(
        f"{_of_path(path, key)}. To change its value, switch the collector, and run: iotdb-cluster rename {old} {new}"
    )


def _refusal_of_key(path: str, key: str) -> MetadataRefused:
    return MetadataRefused(
        f"{_of_path(path, key)}. `iotdb-cluster rename` changes its value. To rename or remove the tag, see "
        '"Turn a tag into a field" in docs/corrections.md'
    )


def _of_path(path: str, key: str) -> str:
    return f"the tag {key} of {current_path_text(path)} is a level of its path, so no statement can change it"


def _key_of(name: str, props: dict[str, str]) -> str | None:
    """Return the property key of the tag or attribute with this name, or None if there is neither."""
    return next((prefix + name for prefix in (TAG, ATTRIBUTE) if prefix + name in props), None)
