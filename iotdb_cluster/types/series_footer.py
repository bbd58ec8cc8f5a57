"""What the Parquet files of `export` and `publish` say about their series, besides their columns.

Other readers ignore this metadata. The footer's entry is JSON, and a file with nothing to say has none:

    {"tag_keys": [["root.plant.press", ["line"]]], "types": [[{"force": "INT32"}, ["root.plant.press.a"]]]}
"""

import json
from dataclasses import dataclass, field
from typing import Any, Self

from iotdb_cluster.types.schema import DataType, LogicalType

MEASUREMENT, TAG = b"measurement", b"tag"
"""The keys under which the metadata of a column in a published Parquet file names its measurement or tag.

The column's own name is not enough, because it may have a suffix that depends on the other columns.
"""

_KEY = b"iotdb_series"
_TYPES: dict[str, DataType | LogicalType] = {**DataType.__members__, **LogicalType.__members__}


class DamagedFooter(ValueError):
    """The series metadata of a Parquet file cannot be decoded. The message continues a sentence about the file."""


@dataclass(slots=True)
class SeriesFooter:
    """The tag keys and series types in the footer of a Parquet file. All paths and names have their stored form."""

    tag_keys: set[tuple[str, tuple[str, ...]]] = field(default_factory=set)
    """Paths, each with the tag keys of the levels below it."""
    types: dict[tuple[str, str], DataType | LogicalType] = field(default_factory=dict)
    """The types of the series whose column suggests another type, by device and measurement."""

    def add(self, other: Self) -> None:
        self.tag_keys |= other.tag_keys
        self.types |= other.types

    def metadata(self) -> dict[bytes, bytes]:
        """Encode the footer. It is not compressed, so devices with the same types share an entry."""
        if not self.tag_keys and not self.types:
            return {}
        of_device: dict[str, list[tuple[str, str]]] = {}
        for (device, measurement), kind in sorted(self.types.items()):
            of_device.setdefault(device, []).append((measurement, kind.name))
        alike: dict[tuple[tuple[str, str], ...], list[str]] = {}
        for device, types in of_device.items():
            alike.setdefault(tuple(types), []).append(device)
        entries = [[dict(types), devices] for types, devices in alike.items()]
        return {_KEY: json.dumps({"tag_keys": sorted(self.tag_keys), "types": entries}).encode()}

    @classmethod
    def of(cls, file: Any) -> Self:
        """Read the tag keys and series types from a Parquet file's `FileMetaData`. Raises `DamagedFooter`."""
        metadata = file.metadata
        footer = cls()
        if not metadata or _KEY not in metadata:
            return footer
        try:
            content = json.loads(metadata[_KEY])
            footer.tag_keys = {(_text(path), tuple(map(_text, keys))) for path, keys in content["tag_keys"] if keys}
            # A short entry can stand for billions of series, but a true one names only series with a value.
            if sum(len(types) * len(devices) for types, devices in content["types"]) > file.num_rows * file.num_columns:
                raise ValueError("more series than values")
            for types, devices in content["types"]:
                for measurement, name in types.items():
                    footer.types |= {(_text(device), _text(measurement)): _TYPES[name] for device in devices}
        except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
            raise DamagedFooter(f"its metadata {_KEY.decode()} is damaged: {error!r}") from error
        return footer


def _text(value: str) -> str:
    """Raise an error unless a value of JSON is a string that UTF-8 can hold."""
    return value.encode().decode()
