"""Makes the headings of a table's device columns the tag keys of its devices, as if its rows had come as lines.

The paths stay as the import has built them. As in line protocol, a path has the database at level 1, the table at
level 2, and tag values below that. So each level below the table needs a column whose heading can be a tag key.
"""

from collections.abc import Sequence

from iotdb_cluster.apps.import_export.importer.devices.collector_paths import CollectorPaths
from iotdb_cluster.apps.import_export.importer.layout import Layout, listed, printable
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import is_prefix, name_of, nodes_of, split_series

_TABLE_NODES = 3
"""The number of nodes in the path of a table, such as `root.shop.machine`."""
_OWN_COLUMNS = frozenset({"", "device", "time"})
"""The headings that never become tag keys. Standard SQL has columns of these names already."""


class DeviceTags:
    """Chooses and stores the tag keys of an import's device columns. Keys that a path has already are kept."""

    def __init__(self, paths: CollectorPaths) -> None:
        self._paths = paths
        self._claims: dict[str, set[PathKeys]] = {}
        """The keys to register, by database."""

    def check(self, surveys: Sequence[ImportProfile], layouts: Sequence[Layout]) -> None:
        """Choose the keys, and add a note to the layout of each file whose device columns do not become tags."""
        for survey, layout in zip(surveys, layouts, strict=False):
            if note := self._take(survey):
                layout.notes.append(printable(note))

    def store(self, session: InternalSession) -> None:
        """Register the keys with the cluster, before any row is written."""
        for database, claims in sorted(self._claims.items()):
            session.claim_tag_keys(database, sorted(claims), 0)

    def _take(self, survey: ImportProfile) -> str:
        reader = survey.reader
        layout, columns = reader.layout, reader.columns
        if layout.is_of_influxdb or reader.tags or columns.tag_list is not None or not columns.prefix:
            return ""  # These are not plain columns of names. `InfluxTags` has the rules for InfluxDB's.
        headings = [layout.headings[place] for place in columns.devices]
        depth = len(nodes_of(columns.prefix))
        keys = tuple(headings[max(0, _TABLE_NODES - depth) :])
        names = keys or headings
        if not names or len(set(names)) < len(names) or not _OWN_COLUMNS.isdisjoint(map(str.lower, names)):
            return ""
        if not keys or depth > _TABLE_NODES:
            advice = f"for {listed(names)} to become a tag, pass a --prefix of the form root.DATABASE.TABLE"
            return advice if "device_columns" in layout.given else ""
        devices = (reader.keys[key].device for key in survey.used_keys)
        paths = (nodes_of(device) for device in devices if is_prefix(columns.prefix, device))
        # Line protocol gives no plain path to a name with a comma.
        tables = {
            ".".join(nodes[:_TABLE_NODES])
            for nodes in paths
            if len(nodes) == _TABLE_NODES + len(keys) and "," not in name_of(nodes[_TABLE_NODES - 1])
        }
        note = ""
        for table in sorted(tables):
            database = split_series(table)[0]
            if (owner := self._paths.propose(database, table, keys)) == keys:
                self._claims.setdefault(database, set()).add((table, keys))
            else:
                note = note or f"{path_text(table)} keeps its tag keys, so {listed(keys)} is stored as {listed(owner)}"
        return note
