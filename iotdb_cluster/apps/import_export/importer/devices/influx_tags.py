"""Chooses and checks the device paths for an import of InfluxDB's CSV, so that different series do not share a path.

The default path of a row has only the values of its tags, so `line=a` and `site=a` would share it. Such an import is
refused, unless options accept that (as `--form plain` does), or ask for the paths of a *collector*: a program such as
Telegraf that writes line protocol to our gateway. Those paths keep different tag keys apart, and the collector's later
points go to the imported series.
"""

from collections.abc import Sequence

from iotdb_cluster.apps.import_export.importer.columns import Columns, tags_in
from iotdb_cluster.apps.import_export.importer.devices.collector_paths import CollectorPaths
from iotdb_cluster.apps.import_export.importer.layout import INFLUX, PLAIN, Layout, listed, printable, shown
from iotdb_cluster.apps.line_protocol.parser import Head
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import ROOT, node_of, stored_path


class InfluxTags:
    """Checks and stores the tag keys of all InfluxDB tables in an import.

    In each table, the first device column has the measurement, and the others have tags.
    """

    def __init__(self, paths: CollectorPaths, prefix: str) -> None:
        self._paths = paths
        self._prefix = prefix
        self._owners: dict[tuple[str, int], tuple[str, ...]] = {}
        """The tag keys that the imported devices rely on, by the path of their measurement and the number of keys."""

    def device_of(self, layout: Layout, columns: Columns, cells: Sequence[str]) -> str:
        """Find the path that the gateway gives to the row with these cells in its device columns."""
        return self._paths.devices_of(columns.prefix, _head_of(layout, columns, cells))[0]

    def take(self, layout: Layout, columns: Columns, cells: Sequence[str], device: str) -> str:
        """Record the tag keys of a device. Raises `ValueRefused` if its path stands for other tags.

        Returns a note for the user if a collector would continue the device at another path, and otherwise "".
        Without a prefix below `root`, nothing is recorded or checked.
        """
        if columns.prefix in ("", ROOT):
            return ""
        head = _head_of(layout, columns, cells)
        own = self.device_of(layout, columns, cells)
        if not head.tag_keys:
            note = (
                f"'{shown(head.measurement)}' is stored as {path_text(device)}, but a collector writes it to "
                f"{path_text(own)}. For the paths of a collector, pass --form '{INFLUX}'"
            )
            return printable(note) if own != device else ""
        path = f"{columns.prefix}.{node_of(head.measurement)}"
        if own != device:
            tags = ",".join(map("=".join, zip(head.tag_keys, head.tag_values, strict=True)))
            raise ValueRefused(
                f"{layout.file}: '{shown(f'{head.measurement},{tags}')}' would be stored as {path_text(device)}, a "
                f"path that stands for other tags. A collector writes it to {path_text(own)}. For the paths of a "
                f"collector, pass --form '{INFLUX}'; for paths of the values alone, pass --form '{PLAIN}'. "
                "Nothing was written"
            )
        if "," not in head.measurement:
            self._owners[path, len(head.tag_keys)] = self._paths.propose(columns.prefix, path, head.tag_keys)
        return ""

    def store(self, session: InternalSession) -> None:
        """Register the tag keys with the cluster before any row is written.

        Raises `ValueRefused` if a collector has registered other keys since the check.
        """
        if not self._owners:
            return
        claims = [(path, keys) for (path, _), keys in self._owners.items()]
        for owner in session.claim_tag_keys(stored_path(self._prefix), claims, 0).found or ():
            keys = tuple(owner.keys)
            if self._owners.get((owner.path, len(keys)), keys) != keys:
                raise ValueRefused(
                    f"a collector has just given {path_text(owner.path)} the tag keys {listed(keys)}; run the import "
                    "again. No point was written"
                )


def _head_of(layout: Layout, columns: Columns, cells: Sequence[str]) -> Head:
    tags: dict[str, str] = {}
    for at, place in enumerate(columns.devices[1:], 1):
        tags |= tags_in(cells[at]) if at == columns.tag_list else {layout.headings[place]: cells[at]}
    keys = tuple(sorted(key for key, value in tags.items() if value))
    return Head(cells[0], keys, tuple(tags[key] for key in keys))
