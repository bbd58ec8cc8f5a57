"""The tag keys of the levels of device paths: an immutable value, and the changes that it takes.

Collectors identify a device by tags, such as `press,line=a,site=ulm`. Its path only has the values:
`root.plant.press.a.ulm`. Here, `root.plant.press` has the keys `line` and `site`. If several key sets of the same size
are proposed for a path, the first one is kept, so two tags never share a level.

An entry without keys, such as `root.plant`, marks a database whose retention policies have databases of their own.
Databases of earlier releases lack it.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from hashlib import blake2b

from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, read_all, text
from iotdb_cluster.types.paths import is_prefix, name_of, node_of, nodes_of, split_series
from iotdb_cluster.types.schema import TAG, TimeseriesSchema
from iotdb_cluster.types.tag_paths import split_keyed_name

PathKeys = tuple[str, tuple[str, ...]]
"""A path, and the tag key of each level below it."""


@dataclass(frozen=True)
class TagKeys:
    """The tag keys of all paths that have some, sorted."""

    entries: tuple[PathKeys, ...] = ()

    def after(self, new: PathKeys) -> "TagKeys":
        """Add the keys of a path, unless it already has a set of this size."""
        path, keys = new
        if any(path == known and len(keys) == len(others) for known, others in self.entries):
            return self
        return replace(self, entries=tuple(sorted((*self.entries, new))))

    def below(self, path: str) -> tuple[PathKeys, ...]:
        """The entries with keys of a path and of all paths below it."""
        return tuple(entry for entry in self.entries if entry[1] and is_prefix(path, entry[0]))

    @cached_property
    def owners(self) -> Mapping[tuple[str, int], tuple[str, ...]]:
        """The keys by their path and their number."""
        return {(path, len(keys)): keys for path, keys in self.entries}

    @cached_property
    def version(self) -> int:
        """A positive number that differs for other keys, and is the same on all nodes."""
        return int.from_bytes(blake2b(self.encode(), digest_size=7).digest()) + 1

    def with_tags(self, schema: TimeseriesSchema) -> TimeseriesSchema:
        """A series with the tags that the levels of its path stand for. Its own tags take precedence.

        These tags are not stored with the series, so that similar devices still share their measurements.
        """
        device = split_series(schema.path)[0]
        keys = self.keys_of(device)
        if not keys:
            return schema
        tags = {TAG + key: name_of(value) for key, value in zip(keys, nodes_of(device)[3:], strict=True)}
        return replace(schema, props=tuple(sorted((tags | dict(schema.props)).items())))

    def keys_of(self, device: str) -> tuple[str, ...]:
        """The keys of the tags for which the last nodes of a device's path stand."""
        nodes = nodes_of(device) if self.entries else ()
        values = nodes[3:]
        if not values:
            return ()
        database, name = ".".join(nodes[:2]), name_of(nodes[2])
        keys = self.owners.get((f"{database}.{nodes[2]}", len(values)))
        if keys is None and (keyed := split_keyed_name(name, len(values))):
            # A measurement with a comma is never an owner.
            is_of_lines = "," in keyed[0] or (f"{database}.{node_of(keyed[0])}", len(values)) in self.owners
            keys = keyed[1] if is_of_lines else None
        return keys or ()

    def table_of(self, device: str) -> str | None:
        """The path of a device without its tag values, such as `root.plant.press`. None if it has no tags."""
        keys = self.keys_of(device)
        return ".".join(nodes_of(device)[: -len(keys)]) if keys else None

    def without(self, path: str) -> "TagKeys":
        return replace(self, entries=tuple(entry for entry in self.entries if not is_prefix(path, entry[0])))

    def encode(self) -> bytes:
        """Encode the keys for a snapshot."""
        return each(self.entries, encode_path_keys)

    @classmethod
    def decode(cls, data: bytes) -> "TagKeys":
        """Raises `MalformedInput`."""
        return cls(read_all(lambda reader: reader.each(lambda: read_path_keys(reader), 8), "tag keys", data))


def encode_path_keys(entry: PathKeys) -> bytes:
    """The body of a TAG_KEYS entry: `str path | i32 n | str[n] keys`."""
    return text(entry[0]) + each(entry[1], text)


def read_path_keys(reader: PayloadReader) -> PathKeys:
    return reader.text(), reader.each(reader.text, 4)
