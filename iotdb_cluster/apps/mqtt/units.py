"""Keeps a number with a unit, such as `70.7 °F`, out of a series that has another unit (docs/mqtt.md, "Second series").

The cluster stores the unit of a series in its attribute `unit`. A series without one gets the first well-known unit
that arrives for it. So all subscribers agree, also after a restart.
"""

from collections.abc import Callable, Iterable, Mapping
from time import monotonic

from iotdb_cluster.apps.import_export.importer.series.unit_names import are_different, bare_unit, is_well_known
from iotdb_cluster.apps.mqtt.values import Point
from iotdb_cluster.types.paths import series_path

REMEMBERED_S = 60
"""How long the units are cached. A user's change of a unit takes effect after this time."""


class SeriesUnits:
    """A cache of the units of series.

    `claim` proposes a unit for each of some paths, and returns the units of those series that exist.
    """

    def __init__(self, claim: Callable[[Mapping[str, str]], Mapping[str, str]]) -> None:
        self._claim = claim
        self._units: dict[str, str] = {}
        self._unconfirmed: dict[str, str] = {}
        """The first units of the series that did not exist yet when they were claimed."""
        self._since_s = monotonic()

    def learn(self, stated: Iterable[tuple[Point, str]]) -> None:
        """Find out the units of the series of some points. Each point comes with the unit that its message states."""
        claims: dict[str, str] = {}
        for point, unit in stated:
            path = series_path(point.device, point.name)
            if path not in self._units and path not in claims and is_well_known(unit):
                claims[path] = bare_unit(unit)
        if claims:
            found = self._claim(claims)
            self._units |= claims | dict(found)
            self._unconfirmed |= {path: unit for path, unit in claims.items() if path not in found}

    def conflict(self, point: Point, unit: str) -> str:
        """Return why a value in this unit must not enter the series of a point, or "" if it may. Call `learn` first."""
        own = self._units.get(series_path(point.device, point.name), unit)
        return f"its unit is '{own}', not '{unit}'" if own != unit and are_different(own, unit) else ""

    def end_batch(self) -> None:
        """Store the units of the series that the batch has created."""
        if self._unconfirmed:
            self._units |= self._claim(self._unconfirmed)
            self._unconfirmed = {}

    def begin_batch(self) -> None:
        if monotonic() - self._since_s >= REMEMBERED_S:
            self._units, self._since_s = {}, monotonic()
