"""Predicts the device paths that the gateway gives to measurements with tags, without changing the cluster.

A device path has the measurement and the values of its tags, but not their keys. So only one list of tag keys of each
length *owns* the levels below a measurement's path. Lines with other keys get another path.
"""

from collections.abc import Collection, Iterator, Sequence

from iotdb_cluster.apps.line_protocol.parser import Head
from iotdb_cluster.apps.line_protocol.paths import DEFAULT_POLICIES, DatabaseKeys
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys, TagKeys
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.path_parts import POLICY_SIGN, plain_measurement
from iotdb_cluster.types.paths import ROOT, check_device, name_of, node_of, nodes_of, series_path, stored_path


class CollectorPaths:
    """Chooses the device paths for the lines of one import.

    As at the gateway, the first list of tag keys of each length that is seen for a measurement gets the path with the
    measurement's plain name.
    """

    def __init__(self, session: InternalSession | None) -> None:
        """Start from the tag keys that `session` reports. Without a session, the cluster counts as empty."""
        self._session = session
        self._owners: dict[str, dict[tuple[str, int], tuple[str, ...]]] = {}
        self._stored_keys: dict[str, TagKeys] = {}

    def database_path(self, database: str, policy: str) -> str:
        """Return the path of the database that gets the lines of a retention policy.

        Raises `PathIllegal` for a name that no database can have.
        """
        path = f"{ROOT}.{node_of(database)}"
        check_device(path)
        if policy in DEFAULT_POLICIES:
            return path
        own = f"{ROOT}.{node_of(database + POLICY_SIGN + policy)}"
        check_device(own)
        return own if self._session is None or self._session.claim_tag_keys(path, (), 0).separatesPolicies else path

    def propose(self, database: str, path: str, keys: tuple[str, ...]) -> tuple[str, ...]:
        """Return the tag keys that name the levels below a measurement's path, for devices with `len(keys)` tags.

        That is `keys`, which is then remembered, unless other keys of that number came first.
        """
        return self._owners_in(database).setdefault((path, len(keys)), keys)

    def keys_of(self, device: str) -> tuple[str, ...]:
        """Return the tag keys that the cluster has for the last levels of a device's path."""
        database = ".".join(nodes_of(device)[:2])
        if database not in self._stored_keys:
            self._stored_keys[database] = TagKeys(tuple(sorted(self._stored_entries(database))))
        return self._stored_keys[database].keys_of(device)

    def devices_of(self, database: str, head: Head) -> list[str]:
        """List the possible device paths for the measurement and tags of a line, the best one first."""
        if head.tag_keys and "," not in head.measurement:
            self.propose(database, f"{database}.{node_of(head.measurement)}", head.tag_keys)
        return DatabaseKeys(database, 0, self._owners_in(database)).devices_of(head)

    def devices_of_fields(self, database: str, fields: Sequence[tuple[Head, str]]) -> Iterator[str]:
        """Yield the device path for each field of line protocol.

        It is the first possible path at which the field's series lies neither above nor below another series, or else
        the last possible path.
        """
        series = set(self._stored_series(database, {plain_measurement(head.measurement) for head, _ in fields}))
        inner = {above for path in series for above in _paths_above(path)}
        choices: dict[Head, list[str]] = {}
        for head, name in fields:
            if head not in choices:
                choices[head] = self.devices_of(database, head)
            for device in choices[head]:
                path = series_path(device, name)
                if path not in inner and series.isdisjoint(_paths_above(path)):
                    break
            series.add(path)
            inner.update(_paths_above(path))
            yield device

    def _owners_in(self, database: str) -> dict[tuple[str, int], tuple[str, ...]]:
        if database not in self._owners:
            self._owners[database] = {(path, len(keys)): keys for path, keys in self._stored_entries(database)}
        return self._owners[database]

    def _stored_entries(self, database: str) -> list[PathKeys]:
        stored = self._session.claim_tag_keys(database, (), 0).found if self._session else None
        return [(each.path, tuple(each.keys)) for each in stored or ()]

    def _stored_series(self, database: str, stems: Collection[str]) -> Iterator[str]:
        """Yield the stored series whose paths may conflict with those of the measurements named in `stems`."""
        if self._session is None:
            return
        with self._session.query(f"SHOW TIMESERIES {path_text(database)}") as result:
            place = result.columns.index("timeseries")
            for row in result:
                path = stored_path(row[place])
                if plain_measurement(name_of(path[len(database) + 1 :].partition(".")[0])) in stems:
                    yield path


def _paths_above(path: str) -> Iterator[str]:
    while path := path.rpartition(".")[0]:
        yield path
