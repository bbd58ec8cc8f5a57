"""What the cluster must hold: plain dictionaries, changed as the manual says."""

from dataclasses import dataclass, field

Value = bool | int | float | str

WIDER = {"INT32": ("INT64", "DOUBLE"), "INT64": ("DOUBLE",), "FLOAT": ("DOUBLE",)}


class Mistake(Exception):
    """A statement that must be refused with a 4xx code."""


@dataclass
class Series:
    """A series with its points by time; `data_type` is the name of the type."""

    path: str
    data_type: str
    points: dict[int, Value] = field(default_factory=dict)
    hall: str = "NULL"
    """Its tag."""

    @property
    def device(self) -> str:
        return self.path.rpartition(".")[0]

    @property
    def measurement(self) -> str:
        return self.path.rpartition(".")[2]


class Database:
    """All series in the order of their creation, by path."""

    def __init__(self, databases: tuple[str, ...]) -> None:
        self.series: dict[str, Series] = {}
        self.expired: dict[str, int | None] = dict.fromkeys(databases)
        """For each database the last time that has outlived its time to live."""
        self.spread: set[str] = set()

    def database_of(self, path: str) -> str:
        return next(group for group in self.expired if is_at_or_below(path, group))

    def matching(self, pattern: str) -> list[Series]:
        """By database, by device if that is spread, then by creation.

        `*` is one node; a pattern that ends above a series means all below.
        """
        wanted = pattern.split(".")
        found = [
            series
            for path, series in self.series.items()
            if len(wanted) <= path.count(".") + 1
            and all(node in ("*", name) for node, name in zip(wanted, path.split("."), strict=False))
        ]
        return sorted(found, key=self._place)

    def _place(self, series: Series) -> tuple[str, list[str]]:
        group = self.database_of(series.path)
        return group, series.device.split(".") if group in self.spread else []

    def create(self, path: str, data_type: str) -> None:
        if any(is_at_or_below(path, other) or is_at_or_below(other, path) for other in self.series):
            raise Mistake(f"{path} is taken")
        self.series[path] = Series(path, data_type)

    def write(self, path: str, data_type: str, time: int, value: Value) -> None:
        """A later write to the same time replaces the value; what has expired is not taken."""
        series = self.series.get(path)
        if series is None or series.data_type != data_type:
            raise Mistake(f"there is no series {path} of type {data_type}")
        expired = self.expired[self.database_of(path)]
        if expired is None or time > expired:
            series.points[time] = value

    def widen(self, path: str, data_type: str) -> None:
        """Nothing changes if the type is not wider, or if a point would be rounded."""
        series = self.series.get(path)
        if series is None:
            raise Mistake(f"there is no series {path}")
        if data_type in WIDER.get(series.data_type, ()):
            convert = float if data_type == "DOUBLE" else int
            points: dict[int, Value] = {time: convert(value) for time, value in series.points.items()}
            if series.data_type != "INT64" or points == series.points:
                series.data_type = data_type
                series.points = points

    def delete(self, pattern: str, first: int, last: int) -> None:
        """Delete the points from `first` to `last`."""
        found = self.matching(pattern)
        if not found:
            raise Mistake(f"{pattern} matches no series")
        for series in found:
            series.points = {time: value for time, value in series.points.items() if not first <= time <= last}

    def drop(self, pattern: str) -> None:
        """Delete series with their points."""
        found = self.matching(pattern)
        if not found:
            raise Mistake(f"{pattern} matches no series")
        for series in found:
            del self.series[series.path]

    def expire(self, database: str, last: int | None) -> None:
        """Points up to `last` are gone for ever, and not taken until that is taken back by None."""
        self.expired[database] = last
        for series in self.series.values():
            if last is not None and is_at_or_below(series.path, database):
                series.points = {time: value for time, value in series.points.items() if time > last}


def is_at_or_below(path: str, other: str) -> bool:
    return path == other or path.startswith(other + ".")
