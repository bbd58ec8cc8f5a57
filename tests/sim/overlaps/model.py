"""What the edge, a backup and a centre must contain while renames overlap other work.

A *sensor* is one series under all the paths that it has had. Each of its points is written once. So whatever a rename
has copied so far, a point is the same point under each of these paths.
"""

from dataclasses import dataclass, field
from enum import Enum, auto


class Fate(Enum):
    ALIVE = auto()
    DOUBTFUL = auto()
    """A DELETE of the point is running, or has failed."""
    DELETED = auto()


@dataclass
class Sensor:
    name: str
    paths: list[str]
    """Its paths so far. The last one is the new path of the latest rename."""
    is_moving: bool = False
    values: dict[int, float] = field(default_factory=dict)
    fates: dict[int, Fate] = field(default_factory=dict)

    @property
    def present_paths(self):
        return self.paths[-2:] if self.is_moving else self.paths[-1:]

    def times(self, fate):
        return {time for time, own in self.fates.items() if own is fate}


class Model:
    def __init__(self, sensors):
        self.sensors = sensors

    def fates(self):
        return {(sensor.name, time): fate for sensor in self.sensors for time, fate in sensor.fates.items()}

    def check(self, what, content, fates_before=None):
        """Compare the values by path and time that somebody has read since the moment of `fates_before`.

        A point that was alive then, and still is, must be there. One that was deleted by then must not.
        """
        now = self.fates()
        before = now if fates_before is None else fates_before
        by_path = {path: sensor for sensor in self.sensors for path in sensor.paths}
        found = set()
        for (path, time), value in content.items():
            sensor = by_path[path]
            assert sensor.values.get(time) == value, f"{what} has the wrong value {value} in {path} at {time}"
            assert before.get((sensor.name, time)) is not Fate.DELETED, f"{what} has a deleted point: {path} at {time}"
            found.add((sensor.name, time))
        lacking = sorted(key for key, fate in before.items() if fate is now[key] is Fate.ALIVE and key not in found)
        assert not lacking, f"{what} lacks {len(lacking)} points, such as {lacking[0]}"
