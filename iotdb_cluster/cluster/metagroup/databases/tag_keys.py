"""Records which tag each level of a device path stands for: an immutable value, and the log entries that change it.

Collectors identify a device by tags, such as `press,line=a,site=ulm`. Its path only has the values:
`root.plant.press.a.ulm`. Here, `root.plant.press` has the keys `line` and `site`. If several key sets of the same size
are proposed for a path, the first one is kept, so two tags never share a level.

An entry without keys, such as `root.plant`, marks a database whose retention policies have databases of their own.
Databases of earlier releases lack it.

An *entry* is a path with its list of keys, and a *claim* is a proposed entry. A writer adds an entry with each new
measurement of line protocol, such as `press`. So the entries count against the limit on series. An entry outlives its
series, because results, grants and backups rely on it. Only DROP UNUSED TAG KEYS and DROP DATABASE free it.
"""

from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from hashlib import blake2b
from itertools import starmap
from operator import itemgetter
from typing import Annotated

from iotdb_cluster.protocol.payloads.reader import PayloadReader, each, i32, read_all, text
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.types.entries import EntryKind, Payload
from iotdb_cluster.types.paths import is_prefix, name_of, node_of, nodes_of, split_series
from iotdb_cluster.types.schema import TAG, TimeseriesSchema
from iotdb_cluster.types.tag_paths import split_keyed_name

PathKeys = tuple[str, tuple[str, ...]]
"""A path, and the tag key of each level below it."""

_ENTRY_BYTES = 400
_KEY_BYTES = 60


def entry_bytes(entry: PathKeys) -> int:
    """Return the estimated memory of one path with its tag keys, including its encoding and its item in `owners`."""
    path, keys = entry
    return _ENTRY_BYTES + _KEY_BYTES * len(keys) + 2 * (len(path) + sum(map(len, keys)))


@dataclass(frozen=True)
class KeysRecord:
    path: Annotated[str, 1]
    keys: Annotated[tuple[str, ...], 2]


@dataclass(frozen=True)
class TagKeyChanges:
    """The body of a TAG_KEY_CHANGES entry, which adds and removes lists of tag keys."""

    claimed: Annotated[tuple[KeysRecord, ...], 1] = ()
    freed: Annotated[tuple[KeysRecord, ...], 2] = ()

    @classmethod
    def of(cls, *, claimed: Iterable[PathKeys] = (), freed: Iterable[PathKeys] = ()) -> TagKeyChanges:
        return cls(tuple(starmap(KeysRecord, claimed)), tuple(starmap(KeysRecord, freed)))

    def payload(self) -> Payload:
        return Payload(EntryKind.TAG_KEY_CHANGES, encode_record(self))


@dataclass(frozen=True)
class TagKeys:
    """For each path, the names of the tags that the levels below it stand for, sorted by path.

    For example, `root.plant.press` with the keys `line` and `site` gives `root.plant.press.a.ulm` the tags `line=a` and
    `site=ulm`.
    """

    entries: tuple[PathKeys, ...] = ()

    def after(self, claim: PathKeys) -> TagKeys:
        return self.after_claims([claim])

    def after_claims(self, claims: Iterable[PathKeys]) -> TagKeys:
        """Return a copy with the proposed lists of tag keys added, except where the path has a list of that length."""
        new: dict[tuple[str, int], PathKeys] = {}
        for path, keys in claims:
            if not self.has(path, len(keys)):
                new.setdefault((path, len(keys)), (path, keys))
        if not new:
            return self
        added = sorted(new.values())
        places = [bisect_left(self.entries, entry) for entry in added]
        grown = TagKeys(_with_inserted(self.entries, places, added))
        # Many measurements arrive in steps, and writers ask for the version after each. So the copy inherits the work.
        known, inherited = vars(self), vars(grown)
        if "size_bytes" in known:
            inherited["size_bytes"] = self.size_bytes + sum(map(entry_bytes, added))
        if "_encoded_entries" in known:
            inherited["_encoded_entries"] = _with_inserted(self._encoded_entries, places, map(encode_path_keys, added))
        return grown

    def added_to(self, earlier: TagKeys, claims: Sequence[PathKeys]) -> list[PathKeys] | None:
        """Return the proposed lists of tag keys (`claims`) that this value contains, if they are all that was added.

        Return None if `earlier` with these lists added differs from this value.
        """
        added = [claim for claim in dict.fromkeys(claims) if claim in self._between(claim[0], claim[0] + "\0")]
        return added if earlier.after_claims(added) == self else None

    def after_changes(self, changes: TagKeyChanges) -> TagKeys:
        freed = {(record.path, record.keys) for record in changes.freed}
        left = TagKeys(tuple(entry for entry in self.entries if entry not in freed)) if freed else self
        return left.after_claims((record.path, record.keys) for record in changes.claimed)

    def has(self, path: str, count: int) -> bool:
        """Return True if a path has a list of exactly `count` tag keys."""
        return any(len(keys) == count for _, keys in self._between(path, path + "\0"))

    def below(self, path: str) -> tuple[PathKeys, ...]:
        """Return the (path, tag keys) pairs of `path` and of all paths below it, except those without keys."""
        # "/" is the character after ".".
        entries = (*self._between(path, path + "\0"), *self._between(f"{path}.", f"{path}/"))
        return tuple(entry for entry in entries if entry[1])

    def _between(self, first: str, end: str) -> tuple[PathKeys, ...]:
        path_of = itemgetter(0)
        return self.entries[bisect_left(self.entries, first, key=path_of) : bisect_left(self.entries, end, key=path_of)]

    @cached_property
    def size_bytes(self) -> int:
        return sum(map(entry_bytes, self.entries))

    @cached_property
    def owners(self) -> Mapping[tuple[str, int], tuple[str, ...]]:
        """Each list of tag keys, by its path and its length."""
        return {(path, len(keys)): keys for path, keys in self.entries}

    @cached_property
    def version(self) -> int:
        """A positive hash of all tag keys. It changes when they do, and is the same on all nodes."""
        return int.from_bytes(blake2b(self.encode(), digest_size=7).digest()) + 1

    def with_tags(self, schema: TimeseriesSchema) -> TimeseriesSchema:
        """Return a series' schema with the tags added that the levels of its path stand for.

        A tag that is stored with the series takes precedence. The tags from the path are not stored, so that devices
        which differ only in their tag values can still share one list of measurements.
        """
        tags = {TAG + key: value for key, value in self.tags_of(split_series(schema.path)[0]).items()}
        return replace(schema, props=tuple(sorted((tags | dict(schema.props)).items()))) if tags else schema

    def tags_of(self, device: str) -> dict[str, str]:
        """Return the tags that the last levels of a device's path stand for, in the order of these levels."""
        keys = self.keys_of(device)
        return dict(zip(keys, map(name_of, nodes_of(device)[3:]), strict=True)) if keys else {}

    def keys_of(self, device: str) -> tuple[str, ...]:
        """Return the tag keys whose values are the last levels of a device's path, or an empty tuple.

        For example, `root.plant.press.a.ulm` may have the keys `line` and `site`.
        """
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

    def entries_for(self, devices: Iterable[str]) -> set[PathKeys]:
        """Return the (path, tag keys) pairs that another cluster needs to derive the same tags for these devices."""
        entries: set[PathKeys] = set()
        for device in filter(self.keys_of, devices):
            root, database, measurement, *values = nodes_of(device)
            path = f"{root}.{database}.{measurement}"
            if (path, len(values)) not in self.owners and (
                keyed := split_keyed_name(name_of(measurement), len(values))
            ):
                # A name with keys counts as such only beside the owner of its plain path.
                path = f"{root}.{database}.{node_of(keyed[0])}"
            if keys := self.owners.get((path, len(values))):
                entries.add((path, keys))
        return entries

    def table_of(self, device: str) -> str | None:
        """The path of a device without its tag values, such as `root.plant.press`. None if it has no tags."""
        keys = self.keys_of(device)
        return ".".join(nodes_of(device)[: -len(keys)]) if keys else None

    def without(self, path: str) -> TagKeys:
        return replace(self, entries=tuple(entry for entry in self.entries if not is_prefix(path, entry[0])))

    def encode(self) -> bytes:
        """Encode the keys for a snapshot."""
        return i32(len(self.entries)) + b"".join(self._encoded_entries)

    @cached_property
    def _encoded_entries(self) -> tuple[bytes, ...]:
        return tuple([encode_path_keys(entry) for entry in self.entries])

    @classmethod
    def decode(cls, data: bytes) -> TagKeys:
        """Decode the tag keys from a snapshot. Raises `MalformedInput`."""
        return cls(read_all(lambda reader: reader.each(lambda: read_path_keys(reader), 8), "tag keys", data))


def _with_inserted[T](items: tuple[T, ...], places: Sequence[int], new: Iterable[T]) -> tuple[T, ...]:
    """Return a copy with each new item in front of the item at its place. The places ascend."""
    merged: list[T] = []
    low = 0
    for place, item in zip(places, new, strict=True):
        merged += items[low:place]
        merged.append(item)
        low = place
    merged += items[low:]
    return tuple(merged)


@dataclass(frozen=True, order=True)
class KeyConflict:
    """A path whose levels stand for different tag keys at the source and at the target of a copy."""

    path: str
    source_keys: tuple[str, ...]
    target_keys: tuple[str, ...]


def key_conflicts(source: Iterable[PathKeys], target: Iterable[PathKeys], devices: Iterable[str]) -> list[KeyConflict]:
    """Return the paths whose tag keys differ between `source` and `target`, and that apply to any of `devices`.

    After a copy, these devices would have other tags at the target. All paths, including those in `source`, must be
    given as they are at the target.
    """
    owners = {(path, len(keys)): keys for path, keys in target}
    conflicts: dict[tuple[str, int], KeyConflict] = {}
    for path, keys in source:
        target_keys = owners.get((path, len(keys)), keys)
        if target_keys != keys:
            conflicts[path, len(keys)] = KeyConflict(path, keys, target_keys)
    if not conflicts:
        return []
    counts = {count for _, count in conflicts}
    used = {(".".join(nodes[:-count]), count) for nodes in map(nodes_of, devices) for count in counts}
    return sorted(conflicts[place] for place in used & conflicts.keys())


def encode_path_keys(entry: PathKeys) -> bytes:
    """The body of a TAG_KEYS entry: `str path | i32 n | str[n] keys`."""
    return text(entry[0]) + each(entry[1], text)


def read_path_keys(reader: PayloadReader) -> PathKeys:
    return reader.text(), reader.each(reader.text, 4)
