"""Changes the tags, attributes and alias of a series. The error messages are those of Apache IoTDB."""

from iotdb_cluster.errors import MetadataRefused
from iotdb_cluster.sql.statements import Alteration, AlterTimeseries
from iotdb_cluster.types.schema import ATTRIBUTE, TAG, Properties, TimeseriesSchema


def altered(series: TimeseriesSchema, statement: AlterTimeseries) -> Properties:
    """The properties of a series after ALTER TIMESERIES. Raises `MetadataRefused`."""
    found = dict(series.props)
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


def _key_of(name: str, props: dict[str, str]) -> str | None:
    """Return the property key of the tag or attribute with this name, or None if there is neither."""
    return next((prefix + name for prefix in (TAG, ATTRIBUTE) if prefix + name in props), None)
