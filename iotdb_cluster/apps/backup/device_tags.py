"""The tags of the devices of a published database."""

from collections.abc import Iterable, Mapping, Sequence

from iotdb_cluster.cluster.metagroup.databases.tag_keys import TagKeys
from iotdb_cluster.storage.timeseries.schema.tree import SeriesRun
from iotdb_cluster.types.paths import name_of, nodes_of
from iotdb_cluster.types.schema import TAG


class DeviceTags:
    """Provides the tags that the published rows of each device get.

    A row has all measurements of a device. So it gets the tags whose values are levels of the device's path, and the
    tags that all series of the device share.
    """

    def __init__(self, runs: Iterable[SeriesRun], tag_keys: TagKeys) -> None:
        self.tag_keys = tag_keys
        shared: dict[str, frozenset[tuple[str, str]]] = {}
        for run in runs:
            of_run = frozenset.intersection(*(frozenset(each.props) for each in run.measurements))
            for device in run.devices:
                shared[device] = shared.get(device, of_run) & of_run
        self.of_series = {
            device: {key.removeprefix(TAG): value for key, value in sorted(props) if key.startswith(TAG)}
            for device, props in shared.items()
        }
        """For each existing device, the tags that all its series share."""
        self._remembered: dict[str, dict[str, str]] = {}
        self.keys = {key for device in shared for key in self.of(device)}

    def of(self, device: str) -> Mapping[str, str]:
        keys, nodes = self.tag_keys.keys_of(device), nodes_of(device)
        of_path = dict(zip(keys, map(name_of, nodes[len(nodes) - len(keys) :]), strict=True))
        return of_path | self.of_series.get(device, self._remembered.get(device, {}))

    def remember(self, key: str, devices: Sequence[str], values: Sequence[str | None]) -> None:
        """Remember the values of a tag from published rows, for the devices that have been deleted since."""
        for device, value in zip(devices, values, strict=True):
            if value is not None and device not in self.of_series:
                self._remembered.setdefault(device, {})[key] = value
