"""Loads the demo's weather data of two stations, and assigns it to sites.

A *site* is a path such as `root.site00`, with one device that gets the data of one of the stations.
"""

from dataclasses import dataclass
from pathlib import Path

import pyarrow as pa
import pyarrow.csv

from iotdb_cluster.columns.frames import Points, selection_of_latest
from iotdb_cluster.errors import StartRefused

SITE_COUNT = 16
STATIONS = ("greensboro", "sand_point")
TABLET_ROWS = 96
"""The number of rows in a tablet, which is four days of hourly readings.

With small tablets, the load takes a few seconds, during which a node can be killed.
"""

TYPES = {
    **dict.fromkeys(("ghi", "dni", "dhi", "total_sky_cover", "relative_humidity"), pa.int32()),
    **dict.fromkeys(("pressure", "wind_direction", "visibility"), pa.int32()),
    **dict.fromkeys(("temperature", "dew_point", "wind_speed", "precipitation"), pa.float32()),
}


@dataclass(frozen=True, slots=True)
class Station:
    """The data of one weather station: its tablets (batches of rows) in order, and the points that each measurement
    should end up with.
    """

    name: str
    tablets: list[pa.Table]
    points: dict[str, Points]


@dataclass(frozen=True, slots=True)
class Site:
    """A path, such as a database, with one device that gets the data of a station."""

    path: str
    station: Station

    @property
    def device(self) -> str:
        return f"{self.path}.{self.station.name}"


def load_sites(directory: Path, parent: str = "root") -> list[Site]:
    """Read the stations' files, and return sites that alternate between the stations.

    Raises `StartRefused` if a file is missing.
    """
    stations = [_load_station(directory / f"{name}.csv") for name in STATIONS]
    return [Site(f"{parent}.site{number:02}", stations[number % len(stations)]) for number in range(SITE_COUNT)]


def _load_station(path: Path) -> Station:
    if not path.is_file():
        raise StartRefused(f"{path}: there is no such file")
    with path.open(encoding="utf-8") as file:
        names = [heading.rpartition(".")[2] for heading in file.readline().strip().split(",")[1:]]
    table = pa.csv.read_csv(
        path,
        read_options=pa.csv.ReadOptions(column_names=["time", *names], skip_rows=1),
        convert_options=pa.csv.ConvertOptions(column_types={"time": pa.timestamp("ms", "UTC"), **TYPES}),
    )
    tablets = [table.slice(first, TABLET_ROWS) for first in range(0, len(table), TABLET_ROWS)]
    points = {name: _last_written(table.select(["time", name]).drop_null()) for name in sorted(names)}
    return Station(path.stem, tablets, {name: each for name, each in points.items() if len(each)})


def _last_written(rows: pa.Table) -> Points:
    times, values = rows.column(0).cast(pa.int64()).to_numpy(), rows.column(1).to_numpy()
    latest = selection_of_latest(times)
    return Points(times, values) if latest is None else Points(times[latest], values[latest])
