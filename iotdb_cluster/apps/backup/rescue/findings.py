"""What a rescue tells its user: the damage that it meets, and what is lost or uncertain because of it."""

from collections.abc import Callable
from datetime import UTC
from pathlib import Path

from iotdb_cluster.errors import Corruption
from iotdb_cluster.sql.names import current_path_text
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.precision import Precision


class RescueFindings:
    """Collects what a rescue of damaged directories tells its user.

    Damage and progress are shown at once. Losses are kept for the end, where nobody overlooks them.
    """

    def __init__(self, say: Callable[[str], None]) -> None:
        self.say = say
        self._damaged: dict[Path, set[str]] = {}
        self.losses: list[str] = []

    def has_damage_in(self, directory: Path) -> bool:
        return directory in self._damaged

    def note_damage(self, directory: Path, damage: Corruption) -> None:
        known = self._damaged.setdefault(directory, set())
        if damage.path not in known:
            known.add(damage.path)
            self.say(f"damaged: {directory / damage.path}, offset {damage.offset}: {damage.what}")

    def note_lost(self, what: str) -> None:
        self.losses.append(f"lost: {what}")

    def note_uncertain(self, what: str) -> None:
        if (line := f"uncertain: {what}") not in self.losses:
            self.losses.append(line)


def rows_of_file(file: DataFile, precision: Precision) -> str:
    """Describe for the user which rows a database lacks without this file."""
    first, last = (timestamp_text(time, precision) for time in (file.min_time, file.max_time))
    return (
        f"{counted(file.rows, 'row')} of {file.database} from {first} to {last}{_series_of(file)}. "
        "In that time range, values that these rows had overwritten may return"
    )


def _series_of(file: DataFile) -> str:
    """Describe the series in a tile (a file of few series over a long time), or return "" for another file.

    The time range of a tile alone would suggest a far greater loss.
    """
    series = file.series
    if series is None or not file.is_tile:
        return ""
    devices = _range_text("device", series.first_device, series.last_device)
    measurements = _range_text("measurement", series.first_measurement, series.last_measurement)
    return f", only of {devices} and {measurements}"


def _range_text(noun: str, first: str, last: str) -> str:
    if first == last:
        return f"the {noun} {current_path_text(first)}"
    return f"{noun}s from {current_path_text(first)} to {current_path_text(last)}"


def timestamp_text(time: int, precision: Precision) -> str:
    return exact_time_text(time, UTC, precision) or str(time)
