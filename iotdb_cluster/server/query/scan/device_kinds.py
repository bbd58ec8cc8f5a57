"""Lists devices with their kinds, and tells cheaply whether such a list is still current.

The *kind* of a device is its set of measurements with their types, together with its tag keys.
"""

from collections.abc import Sequence
from hashlib import blake2b
from itertools import compress
from typing import NamedTuple

import numpy as np

from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.columns.device_pages import Devices
from iotdb_cluster.columns.numbering import numbered, numbered_rows
from iotdb_cluster.columns.runs import Positions
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.pending import gather
from iotdb_cluster.server.query.scan.devices import ReadGrants
from iotdb_cluster.server.query.scan.listings import ListingReader
from iotdb_cluster.server.query.scan.routes import Lookup, RouteFinder, Routes, parse_pattern
from iotdb_cluster.server.query.scan.slot_checks import check_known, check_readable, databases_met, owner_of
from iotdb_cluster.types.devices import DeviceKind
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.path_columns import depths_of, paths_at
from iotdb_cluster.types.patterns import BELOW, Pattern

TABLE_LEVEL = 2
"""The level of `press` in `root.plant.press.a.ulm`. The levels below it may be the values of tags."""

_UNREADABLE = -1
_VERSION_BYTES = 7
"""The length of a version hash. With 7 bytes, the version is a positive i64."""


class SchemaVersions(NamedTuple):
    """Two hashes of everything that `list_devices` depends on, except aliases. They show whether a list is outdated."""

    common: int
    """The hash that is equal on all nodes.

    It also changes with the series of other databases in the same data groups.
    """
    own: int
    """The hash that ignores other databases in the data groups of this node, but not in those of other nodes.

    So it changes less often than `common`, and may differ between nodes. It also changes with the tables without time
    and the views of the matching databases.
    """


async def list_devices(finder: RouteFinder, pattern: str, grants: ReadGrants | None) -> Devices:
    """List the devices with readable series that match a pattern, each with its kind.

    The kind of a device is its measurements, types and tag keys, and includes only these series.
    """
    tag_keys = (await finder.sync_meta()).tag_keys
    found = await ListingReader(finder).device_runs(pattern, matches_below=False)
    paths, run_lists, list_of = found.by_device()
    keys, keys_of = tag_keys_of(paths, tag_keys)
    readable, readable_of = ([None], np.zeros_like(list_of)) if grants is None else grants.of_devices(paths)
    kinds: dict[DeviceKind, int] = {}

    def kind_number(position: int) -> int:
        names = readable[readable_of[position]]
        every = [measurement for run in run_lists[list_of[position]] for measurement in found.runs[run]]
        measurements = sorted((each.name, each.sql_type) for each in every if names is None or each.name in names)
        kind = DeviceKind(tuple(measurements), keys[keys_of[position]])
        return kinds.setdefault(kind, len(kinds)) if measurements else _UNREADABLE

    samples, sample_of = numbered_rows(list_of, keys_of, readable_of)
    kind_of = np.fromiter(map(kind_number, samples.tolist()), np.int32)[sample_of]
    is_listed = kind_of != _UNREADABLE
    return Devices(tuple(compress(paths, is_listed.tolist())), tuple(kinds), kind_of[is_listed])


def tag_keys_of(devices: Sequence[str], tag_keys: TagKeys) -> tuple[list[tuple[str, ...]], Positions]:
    """Return the different lists of tag keys that some devices have, and the position of each device's list."""
    if not tag_keys.entries:
        return [()], np.zeros(len(devices), np.int64)
    # The keys of a device depend only on its path down to the level of the table, and on its depth.
    _, table_of = numbered(paths_at(devices, TABLE_LEVEL))
    samples, sample_of = numbered_rows(table_of, np.array(depths_of(devices), np.int64))
    keys, numbers = numbered([tag_keys.keys_of(devices[position]) for position in samples.tolist()])
    return keys, numbers[sample_of]


async def schema_versions(finder: RouteFinder, pattern: str, grants: ReadGrants | None) -> SchemaVersions:
    wide = Pattern.of_statement(pattern).wide

    async def attempt() -> SchemaVersions:
        await finder.sync_meta()
        routes = await finder.fresh_routes(Lookup((wide,)))
        state, groups = routes.state, sorted(routes.slots)
        versions = await gather([_version_of_group(finder, routes, group) for group in groups])
        databases = [(path, state.incarnation_of(path)) for path in databases_met(state, parse_pattern(wide))]
        own_versions = [
            version if member is None else member.store.schema.version_of(path)
            for member, version in zip(map(finder.members.find, groups), versions, strict=True)
            for path, _ in databases
        ]
        own_versions += filter(None, [state.relations.of(path).changed_at for path, _ in databases])

        def hash_with(numbers: Sequence[int]) -> int:
            places = None if grants is None else sorted(grants.places)
            facts = databases, groups, numbers, state.tag_keys.version, places
            return int.from_bytes(blake2b(repr(facts).encode(), digest_size=_VERSION_BYTES).digest())

        return SchemaVersions(hash_with(versions), hash_with(own_versions))

    return await finder.retry_while_moving(attempt)


async def version_after_page(finder: RouteFinder, device: str, grants: ReadGrants | None) -> int | None:
    """Return the hash that shows schema changes (`SchemaVersions.own`) for the database of a device that was just read.

    Returns None if that might need a request to another node, or if the device has no database.
    """
    state = finder.node.cluster.ready_state()
    database = state.database_of(device)
    group = owner_of(state, device)
    if database is None or group is None or state.slot_map.is_spread(database) or finder.members.find(group) is None:
        return None
    return (await schema_versions(finder, database + BELOW, grants)).own


async def local_schema_stamp(finder: RouteFinder, patterns: Sequence[str]) -> object | None:
    """Return a value that changes with the matches of some patterns, their properties, and their data groups.

    Returns None unless this node has all these groups, because the version that other nodes report leaves out aliases
    and tags.
    """
    lookup = Lookup(tuple(dict.fromkeys(Pattern.of_statement(pattern).wide for pattern in patterns)))

    async def attempt() -> object | None:
        await finder.sync_meta()
        routes = await finder.fresh_routes(lookup)
        versions = []
        for group in sorted(routes.slots):
            member = finder.members.find(group)
            if member is None:
                return None
            versions.append((await _version_of_group(finder, routes, group), member.store.schema.identity))
        state = routes.state
        return versions, state.table, state.databases, state.tag_keys.version

    return await finder.retry_while_moving(attempt)


async def _version_of_group(finder: RouteFinder, routes: Routes, group: GroupId) -> int:
    member, slots, context = finder.members.find(group), routes.slots[group], finder.context
    if member is not None:
        await check_readable(finder.node, member, slots, context.deadline, is_strong=context.is_strong)
        check_known(member, slots, routes.state.slot_map.slot_count)
        return member.store.schema.version
    version = (await finder.ask_for_series(routes, group, [], slots)).schema_version
    if version is None:
        raise MalformedInput(f"a member of the data group of header {group} has named no version of its schema")
    return version
