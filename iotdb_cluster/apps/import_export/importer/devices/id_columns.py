"""Watches the columns that may name the sensor of each row, although no two rows have the same time."""

import re
from collections import Counter
from collections.abc import Mapping, Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.importer.cells.values import begins_with_readings, is_placeholder
from iotdb_cluster.apps.import_export.importer.columns import is_series_heading
from iotdb_cluster.apps.import_export.importer.devices.device_columns import (
    are_quantities,
    are_times_or_prices,
    is_value_heading,
)
from iotdb_cluster.apps.import_export.importer.layout import Layout
from iotdb_cluster.apps.import_export.importer.reader import Rows

NARROW_COLUMNS_MAX = 3
"""The most columns of a narrow file, which has one column of values, and perhaps a quality and a unit."""

_PUNCTUATION = re.compile(r"[\s_.,:#/()\[\]-]")
_SENSOR_WORD = re.compile(
    r"(?:tag|var|variable|entity|sensor|series|metric|signal|(?:data)?point|item|channel|topic|parameter|device|dev"
    r"|measurement|metadata|location|room|site|station|host|node|machine|meter|asset|probe|logger|serial|mac"
    r"|line|messstelle|maschine|raum|standort)(?:name|id|path|key|index|no|nr|num(?:ber)?)?|id|name",
    re.IGNORECASE,
)
_ID_ENDING = re.compile(r"(?:(?:^|[ _-])(?i:id)|[a-z]I[dD])\W*$")
_STATE_WORD = re.compile(
    r"stat(?:e|us)|shift|mode(?!m)|qualit|flag|alarm|error|event|result|note|comment|message|text|direction"
    r"|value(?!_?id)|batch|(?<!rec)order|recipe|product|operator|zustand|schicht|güte|wert",
    re.IGNORECASE,
)
_STATE = re.compile(r"true|false|t|f|on|off|yes|no|open|closed|ok|good|bad|running|stopped", re.IGNORECASE)
_COLUMNS_MAX = 5
_ROTATION_CHANGES_SHARE = 0.75
_IDS_MAX = 100_000
"""A column with more distinct cells than this is taken for row numbers, and not for ids of sensors."""


def is_sensor_heading(heading: str) -> bool:
    """True for a heading such as `sensor_id`, `Sensor No.` or `location`, which says that it names sensors."""
    return bool(_SENSOR_WORD.fullmatch(_PUNCTUATION.sub("", heading)))


def is_id_heading(heading: str) -> bool:
    """True for a heading such as `PumpId` or `Cycle ID`. Its column has ids, but not necessarily those of sensors."""
    return bool(_ID_ENDING.search(heading))


def is_plain_value_heading(heading: str) -> bool:
    """True for a heading such as `value`, which names neither a quantity nor a state."""
    return is_value_heading(_PUNCTUATION.sub("", heading)) and heading.lower() != "state"


def possible_ids(layout: Layout, sample: Sequence[pa.Array], declared: Mapping[int, str]) -> dict[int, bool]:
    """Find up to five columns that could have ids of sensors, by position and the likeliest first.

    A column maps to True if it could also have measured values.
    """
    if not layout.prefix:
        return {}  # A database like this one has written the file, and its headings say what the series are.
    if layout.is_of_influxdb and sample and layout.headings[1] == "tags" and sample[1].null_count < len(sample[1]):
        return {}  # The rows are grouped by their tags, so the other columns are fields.
    taken = {*layout.time_columns, *layout.skip_columns, *(layout.device_columns or ()), layout.half_column, ""}
    free = {place: layout.headings[place] for place in range(len(sample)) if layout.headings[place] not in taken}
    is_narrow = len(free) <= NARROW_COLUMNS_MAX + 1 and any(map(is_plain_value_heading, free.values()))
    found = {}
    for place, heading in free.items():
        is_named = is_sensor_heading(heading) or (layout.is_of_influxdb and declared.get(place) == "TEXT")
        if not (is_named or is_narrow or is_id_heading(heading)) and begins_with_readings(sample[place]):
            continue
        texts = _first_texts(heading, sample[place])
        if texts is None:
            continue
        are_ids = is_id_heading(heading) or (is_named and all(map(str.isdecimal, texts)))
        may_be_measured = not are_ids and are_quantities(texts)
        if not may_be_measured or is_named or is_narrow:
            found[place] = may_be_measured
    places = sorted(found, key=lambda at: (found[at], not is_sensor_heading(free[at]), not is_id_heading(free[at])))
    return {place: found[place] for place in places[:_COLUMNS_MAX]}


def _first_texts(heading: str, cells: pa.Array) -> list[str] | None:
    """Return the first values of a column as strings.

    Returns None if the column cannot have ids of sensors, for example because it has states such as on and off.
    """
    is_plain = pa.types.is_string(cells.type) or pa.types.is_integer(cells.type) or pa.types.is_floating(cells.type)
    if not is_plain or is_series_heading(heading) or is_value_heading(heading) or _STATE_WORD.search(heading):
        return None
    texts = [str(cell).strip() for cell in cells.drop_null()[:10].to_pylist()]
    if is_id_heading(heading):
        return texts
    texts = [text for text in texts if not is_placeholder(text)]
    return texts if texts and not any(map(_STATE.fullmatch, texts)) and not are_times_or_prices(texts) else None


class IdColumn:
    """Tracks how a column that may have sensor ids changes from one row to the next row of the same series."""

    def __init__(self, place: int, *, may_be_measured: bool) -> None:
        self.place = place
        self.may_be_measured = may_be_measured
        """True if the cells are numbers that may be measured values, and nothing says that they are ids."""
        self.ids: Counter[str] = Counter()
        """The number of rows of each id."""
        self.changes = 0
        self.steps = np.zeros(2, np.int64)
        """How often the time goes forward and back where the id changes."""
        self._last: tuple[int, int, str] | None = None
        """The previous row's key (the number of its device and measurement), time and id."""

    def take(self, rows: Rows) -> None:
        if len(self.ids) > _IDS_MAX:
            return
        order = np.argsort(rows.keys, kind="stable")
        cells = pc.utf8_trim_whitespace(rows.batch.columns[self.place].cast(pa.string()).fill_null(""))
        cells = cells.dictionary_encode()
        codes = cells.indices.to_numpy()[rows.places[order]]
        keys, times = rows.keys[order], rows.times[order]
        used, counts = np.unique(codes, return_counts=True)
        self.ids.update(dict(zip(cells.dictionary.take(used).to_pylist(), counts.tolist(), strict=True)))
        key, time, last_id = self._last or (-1, 0, "")
        self._last = keys[-1], times[-1], cells.dictionary[codes[-1]].as_py()
        is_change = np.diff(codes, prepend=cells.dictionary.index(last_id).as_py()) != 0
        steps = np.diff(times, prepend=time)[is_change & (np.diff(keys, prepend=key) == 0)]
        self.changes += len(steps)
        self.steps += [np.count_nonzero(steps > 0), np.count_nonzero(steps < 0)]

    def names(self) -> list[str]:
        """List the ids without the placeholders for a missing value, such as `-`. `NA` may be the name of a place."""
        return [name for name in self.ids if name == "NA" or (name and not is_placeholder(name))]

    def repeats(self, rows: int) -> bool:
        """Tell whether the column has several ids, with at least two of the `rows` per id on average.

        It must also have fewer than `_IDS_MAX` ids.
        """
        return 1 < len(self.names()) <= min(rows // 2, _IDS_MAX - 1)

    def rotates(self, rows: int) -> bool:
        """True if the id changes in most rows and all ids are about equally common, as when sensors are polled.

        A measured value, such as a wind direction or a voltage, tends to stay, or has rare extremes.
        """
        counts = [count for name, count in self.ids.items() if name]
        return self.changes >= _ROTATION_CHANGES_SHARE * rows and max(counts) <= 2 * min(counts)
