"""Names series as line protocol does: by measurement, tags and field. It is the counterpart of `DevicePaths`."""

import re

from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import name_of, nodes_of, series_path
from iotdb_cluster.types.tag_paths import split_keyed_name

_NOT_IN_NAME = re.compile(r'[\r\n]|\\(?:[,= "]|\Z)|\A[\t\0]')
"""What a name in line protocol cannot contain.

Names have no escape for a line break or a backslash, and parsers differ on a backslash before a special character.
"""
_RESERVED_KEYS = ("time", "_field", "_measurement")
"""InfluxDB drops fields and tags with these keys."""


def cannot_hold(path: str, problem: str) -> CommandRefused:
    return CommandRefused(f"line protocol cannot hold {path_text(path)}: {problem}")


class LineNames:
    """Chooses the measurements, tags and field keys of one file.

    It refuses series that InfluxDB would mix up or drop.
    """

    def __init__(self, tag_keys: TagKeys) -> None:
        self._tag_keys = tag_keys
        self.database = ""
        """The name of the file's database, which is the node below `root`. Empty until the first device is named."""
        self.renamed: tuple[str, str] | None = None
        """The first device that an import would give another path, and its measurement."""
        self._heads: dict[str, tuple[str, str]] = {}
        """For each device: its measurement in line protocol, and the start of its lines (with the tags)."""
        self._devices: dict[tuple[str, str], str] = {}
        """The first device that has used each pair of a line's start (measurement and tags) and a field.

        It detects collisions.
        """
        self._fields: dict[tuple[str, str], tuple[str, str]] = {}
        """By measurement and field: the type, and the first series that has it."""

    def head_of(self, device: str) -> str:
        """Return the start of a device's lines: its measurement and its tags. Raises `CommandRefused`."""
        return self._named(device)[1]

    def field_of(self, device: str, node: str, field_type: str) -> str:
        """Return the escaped field key of a series.

        Raises `CommandRefused` if the series would collide with another one, or if the field has another type elsewhere
        in the measurement.
        """
        series = series_path(device, node)
        measurement, head = self._named(device)
        other = self._devices.setdefault((head, node), device)
        if other != device:
            raise cannot_hold(series, f"the lines of {path_text(other)} begin with {head}, too. Leave one of them out")
        first_type, first_series = self._fields.setdefault((measurement, node), (field_type, series))
        if first_type != field_type:
            raise cannot_hold(
                series,
                f"it has {field_type}s, and {path_text(first_series)} has {first_type}s in the same field. "
                "Widen one of them with ALTER TIMESERIES, or rename it in a query with AS and ALIGN BY DEVICE",
            )
        return _key(name_of(node), series)

    def _named(self, device: str) -> tuple[str, str]:
        if device not in self._heads:
            self._check_database(device)
            measurement, tags = self._measurement_and_tags(device)
            if measurement.lstrip().startswith("#"):
                raise cannot_hold(device, "a line that begins with # is a comment. Export it as Parquet")
            parts = [_escaped(measurement, ", ", device)]
            parts += [f"{_key(key, device)}={_escaped(value, ',= ', device)}" for key, value in tags]
            self._heads[device] = measurement, ",".join(parts)
        return self._heads[device]

    def _check_database(self, device: str) -> None:
        database = name_of(nodes_of(device)[1])
        if not database.isprintable():
            raise cannot_hold(device, "the name of its database has a control character. Export it as Parquet")
        self.database = self.database or database
        if database != self.database:
            raise cannot_hold(device, f"a file has one database, here {self.database}. Export each to its own file")

    def _measurement_and_tags(self, device: str) -> tuple[str, list[tuple[str, str]]]:
        _, database, *names = map(name_of, nodes_of(device))
        keys = self._tag_keys.keys_of(device)
        if keys:
            keyed = split_keyed_name(names[0], len(keys))
            measurement = keyed[0] if keyed and keyed[1] == keys else names[0]
            return measurement, sorted(zip(keys, names[1:], strict=True))
        measurement = ".".join(names) or database
        if len(names) == 1:
            # A backslash marks the path of fields whose plain path was taken: see `reserved_name`.
            return measurement.removesuffix("\\") or measurement, []
        self.renamed = self.renamed or (device, measurement)
        return measurement, []


def _key(name: str, path: str) -> str:
    if name in _RESERVED_KEYS:
        raise cannot_hold(path, f"the key {name} is reserved. Leave it out, or export it as Parquet")
    return _escaped(name, ",= ", path)


def _escaped(name: str, special: str, path: str) -> str:
    if found := _NOT_IN_NAME.search(name):
        raise cannot_hold(path, f"a name cannot have {found[0]!r} there. Leave it out, or export it as Parquet")
    for character in special:
        name = name.replace(character, f"\\{character}")
    return name
