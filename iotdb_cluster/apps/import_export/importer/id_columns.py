"""Watches the columns that may name the sensor of each row, although no two rows have the same time."""

import re
from collections.abc import Mapping, Sequence

import numpy as np
import pyarrow as pa

from iotdb_cluster.apps.import_export.importer.columns import is_series_heading
from iotdb_cluster.apps.import_export.importer.layout import Layout
from iotdb_cluster.apps.import_export.importer.reader import Rows

_SENSOR_WORD = re.compile(
    r"(?:tag|var|variable|entity|sensor|series|metric|signal|(?:data)?point|item|channel|topic|parameter|device|dev"
    r"|measurement|metadata|location|room|site|station|host|node|machine|meter|asset|probe|logger|serial|mac"
    r"|line|messstelle|maschine|raum|standort)[ _-]?(?:name|id|path|key|index|no|nr|number)?|id|name",
    re.IGNORECASE,
)
_ID_ENDING = re.compile(r"(?:(?:^|[ _-])(?i:id)|[a-z]I[dD])$")
_STATE_WORD = re.compile(
    r"stat(?:e|us)|shift|mode(?!m)|qualit|flag|alarm|error|event|result|note|comment|message|text|direction"
    r"|value(?!_?id)|batch|(?<!rec)order|recipe|product|operator|zustand|schicht|güte|wert",
    re.IGNORECASE,
)
_STATE = re.compile(r"true|false|t|f|on|off|yes|no|open|closed|ok|good|bad|running|stopped", re.IGNORECASE)
_NUMBER = re.compile(r"[-+.,]?\d[\d.,]*(?:e[-+]?\d+)?(?: .*|\W*)", re.IGNORECASE)
_ADDRESS = re.compile(r"\d+(?:\.\d+){3}")
_COLUMNS_MAX = 5
_IDS_MAX = 100_000
"""A column with more different cells numbers the rows."""


def is_sensor_heading(heading: str) -> bool:
    return _SENSOR_WORD.fullmatch(heading) is not None


def possible_ids(layout: Layout, sample: Sequence[pa.Array], declared: Mapping[int, str]) -> list[int]:
    """Find the columns whose heading and first cells could be those of ids, the likeliest first."""
    if not layout.prefix:
        return []  # A database like this one has written the file, and its headings say what the series are.
    if layout.is_of_influxdb and sample and layout.headings[1] == "tags" and sample[1].null_count < len(sample[1]):
        return []  # The rows are grouped by their tags, so the other columns are fields.
    taken = {*layout.time_columns, *layout.skip_columns, *(layout.device_columns or ())}
    places = [
        place
        for place, cells in enumerate(sample)
        if layout.headings[place] not in taken
        and _may_have_ids(layout.headings[place], cells, is_tag=layout.is_of_influxdb and declared.get(place) == "TEXT")
    ]
    return sorted(places, key=lambda place: not is_sensor_heading(layout.headings[place]))[:_COLUMNS_MAX]


def _may_have_ids(heading: str, cells: pa.Array, *, is_tag: bool) -> bool:
    if is_series_heading(heading) or _STATE_WORD.search(heading):
        return False
    if not (pa.types.is_string(cells.type) or pa.types.is_integer(cells.type)):
        return False
    if _ID_ENDING.search(heading):
        return True
    may_count = is_tag or is_sensor_heading(heading)
    texts = [str(cell).strip() for cell in cells.drop_null()[:10].to_pylist()]
    return bool(texts) and all(may_count if text.isdecimal() else _is_name(text) for text in texts)


def _is_name(text: str) -> bool:
    return _ADDRESS.fullmatch(text) is not None or not (_NUMBER.fullmatch(text) or _STATE.fullmatch(text))


class IdColumn:
    """How the cells of a column change from a row to the next one of the same series."""

    def __init__(self, place: int) -> None:
        self.place = place
        self.ids: set[str] = set()
        self.changes = 0
        self.steps = np.zeros(2, np.int64)
        """How often the time goes forward and back where the id changes."""
        self._last: tuple[int, int, str] | None = None
        """The key, the time and the id of the row before."""

    def take(self, rows: Rows) -> None:
        if len(self.ids) > _IDS_MAX:
            return
        order = np.argsort(rows.keys, kind="stable")
        cells = rows.batch.columns[self.place].cast(pa.string()).fill_null("").dictionary_encode()
        codes = cells.indices.to_numpy()[rows.places[order]]
        keys, times = rows.keys[order], rows.times[order]
        self.ids.update(cells.dictionary.filter(np.bincount(codes, minlength=len(cells.dictionary)) > 0).to_pylist())
        key, time, last_id = self._last or (-1, 0, "")
        self._last = keys[-1], times[-1], cells.dictionary[codes[-1]].as_py()
        is_change = np.diff(codes, prepend=cells.dictionary.index(last_id).as_py()) != 0
        steps = np.diff(times, prepend=time)[is_change & (np.diff(keys, prepend=key) == 0)]
        self.changes += len(steps)
        self.steps += [np.count_nonzero(steps > 0), np.count_nonzero(steps < 0)]

    def repeats(self, rows: int) -> bool:
        """True if the column has several ids, which have several rows each."""
        return 1 < len(self.ids - {""}) <= min(rows // 2, _IDS_MAX - 1)
