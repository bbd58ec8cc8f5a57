"""Recognises and decodes the CSV that the export tool of IoTDB writes since release 0.13.

A string stands in quotes, unless it begins with `root.`. The quotes inside it are not escaped. Instead, each comma,
line break and backslash has a backslash before it, so a cell ends at the first comma without one. Files for earlier
tools have `\\"` and plain commas in their strings. One rule reads both: a string ends at a quote before a plain comma.
"""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.importer.cells.values import cast_or_none
from iotdb_cluster.apps.import_export.importer.columns import has_type
from iotdb_cluster.apps.import_export.importer.layout import IOTDB, PLAIN, Layout
from iotdb_cluster.apps.import_export.importer.sources.containers import Spool, chunks_of
from iotdb_cluster.apps.import_export.importer.sources.csv_table import RECORD_MAX_BYTES, CsvTable
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, Batch, ignore_row
from iotdb_cluster.apps.import_export.importer.sources.text_file import rewritten

NAN = "NaN"

_BEGINNING = re.compile(r"Time,root\..*\n-?\d|Time,Device,.*\n-?\d[^,]*,root\.")
"""Matches the first two lines of an export of IoTDB.

Our own export does not match, because it has its headings in quotes.
"""
_END = rb"(?=,|\r?$)"
_OPENING = rb'"(?<![^,\n]")'
_REST_OF_STRING = rb'(?>(?:[^\\"\n]++|\\[\\,nr]|\\?"(?!%b))*)"%b' % (_END, _END)
_TOKEN = re.compile(
    rb'%b[^\\",\n]*+"%b|r(?<![^,\n]r)oot\.(?>(?:[^\\,\n]++|\\.)*)|(%b%b|\\[\\,]|["\\])'
    % (_OPENING, _END, _OPENING, _REST_OF_STRING),
    re.MULTILINE,
)
"""Matches strings and paths.

The group captures only what can tell IoTDB's CSV from standard CSV: an unusual string, or a quote or backslash outside
of a string.
"""
_WITH_COMMAS = re.compile(rb'%b(?![^\\",\n]*+"%b)%b|\\[\\,]' % (_OPENING, _END, _REST_OF_STRING), re.MULTILINE)
"""Matches the strings and escapes that may have a comma inside a cell.

It skips the usual strings, which is much faster than a match for each.
"""
_ESCAPE_OR_COMMA = re.compile(rb"\\.|,")

_MASKED_COMMA = "\\c"
"""Stands for a comma inside a cell while the lines are split. The tool never writes this escape."""
_ESCAPE = re.compile(r'\\[\\cnr"]')
_UNESCAPED = {"\\\\": "\\", _MASKED_COMMA: ",", "\\n": "\n", "\\r": "\r", '\\"': '"'}

_PATTERNS_OF_TYPES = {"TEXT": r'^(?:"|root\.)', "BLOB": r"^0x(?:[0-9a-f]{2})*$", "DATE": r"^\d{4}-\d\d-\d\d$"}


def begins_like_export(head: Sequence[str]) -> bool:
    return _BEGINNING.match("".join(head[:2])) is not None


def form_of(path: Path, layout: Layout) -> str:
    """Return the dialect of CSV, `IOTDB` or `PLAIN`, of a file that begins like an export of IoTDB.

    A program such as pandas may have written it as standard CSV.
    """
    signs: Counter[str] = Counter()
    for lines in _runs_with_strings(path):
        signs.update(map(_sign_of, filter(None, _TOKEN.findall(lines))))
    in_favour = signs["export"] + signs["escaped quote"]
    against = signs["misfit"] + (0 if signs["escaped quote"] else signs["plain comma"])
    if in_favour > against:
        return IOTDB
    if in_favour or (signs["doubled quotes"] and not against):
        layout.doubts.append(
            f"its quotes can be read in two ways. If IoTDB's tool has written it, pass --form '{IOTDB}'; for usual "
            f"CSV, pass --form '{PLAIN}'"
        )
    return PLAIN if against or signs["doubled quotes"] else IOTDB


def _runs_with_strings(path: Path) -> Iterator[bytes]:
    """Yield the chunks of whole lines that contain a quote or a backslash."""
    with path.open("rb") as file:
        for chunk in chunks_of(file):
            lines = chunk + file.readline(RECORD_MAX_BYTES)
            if b'"' in lines or b"\\" in lines:
                yield lines


def _sign_of(token: bytes) -> str:
    """Classify a match of `_TOKEN` by whether it suggests an export of IoTDB or standard CSV."""
    if len(token) == 1:
        return "misfit"
    escapes = set(_ESCAPE_OR_COMMA.findall(token))
    if b'\\"' in escapes:
        return "escaped quote"
    if b"," in escapes:
        return "plain comma"
    if b"\\," in escapes or b'"' in token[1:-1].replace(b'""', b""):
        return "export"
    return "doubled quotes" if b'"' in token[1:-1] else "other escape"


def with_masked_commas(path: Path, spool: Spool) -> Path:
    """Return a copy of the file in which the commas inside cells are masked, so that each comma ends a cell.

    A file without quotes and backslashes is returned as it is.
    """
    return rewritten(path, spool, _masked) if any(_runs_with_strings(path)) else path


def _masked(lines: bytes) -> bytes:
    masked = _MASKED_COMMA.encode()

    def in_token(token: re.Match[bytes]) -> bytes:
        if b"," not in token[0]:
            return token[0]
        return _ESCAPE_OR_COMMA.sub(lambda found: masked if found[0].endswith(b",") else found[0], token[0])

    return _WITH_COMMAS.sub(in_token, lines)


def content_of(cell: str) -> str:
    """Remove the quotes and decode the escapes of a cell."""
    return _unescaped(cell[1:-1] if len(cell) > 1 and cell[0] == cell[-1] == '"' else cell)


class IotdbTable:
    """A `Table` that decodes the cells of an export of IoTDB.

    `cells` reads them from the file that `with_masked_commas` returns.
    """

    def __init__(self, cells: CsvTable, headings: Sequence[str]) -> None:
        self._cells = cells
        self.size = cells.size
        self.unit = cells.unit
        self.header = cells.header
        untyped = [at for at, heading in enumerate(headings) if at and heading != "Device" and not has_type(heading)]
        self.declared: Mapping[int, str] = self._types_of(untyped) if untyped else {}

    def batches(self, on_bad: BadRow) -> Iterator[Batch]:
        def report(number: int, cells: Sequence[str], reason: str) -> None:
            on_bad(number, list(map(content_of, cells)), reason)

        for batch in self._cells.batches(report):

            def record(row: int, batch: Batch = batch) -> tuple[int, Sequence[str]]:
                number, cells = batch.record(row)
                return number, list(map(content_of, cells))

            yield replace(batch, columns=[_contents_of(column) for column in batch.columns], record=record)

    def _types_of(self, places: Sequence[int]) -> dict[int, str]:
        """Detect the types that show only in how IoTDB's tool writes values: TEXT, BLOB, DATE, and DOUBLE with NaN.

        Other columns are typed as in any file.
        """
        possible: dict[int, set[str]] = {}
        with_nan = set()
        for batch in self._cells.batches(ignore_row):
            for place in places:
                cells = _without_nulls(batch.columns[place]).drop_null()
                if len(cells):
                    names = possible.get(place, {*_PATTERNS_OF_TYPES, "DOUBLE"})
                    possible[place] = {name for name in names if _are_of_type(cells, name)}
                    if "DOUBLE" in possible[place] and pc.any(pc.equal(cells, NAN)).as_py():
                        with_nan.add(place)
        found = {place: min(names) for place, names in possible.items() if names}
        return {place: name for place, name in found.items() if name != "DOUBLE" or place in with_nan}


def _are_of_type(cells: pa.Array, name: str) -> bool:
    if name == "DOUBLE":
        return cast_or_none(cells, pa.float64()) is not None
    parts = cells[:1], cells  # The first cell usually decides.
    return all(pc.all(pc.match_substring_regex(part, _PATTERNS_OF_TYPES[name])).as_py() for part in parts)


def _without_nulls(cells: pa.Array) -> pa.Array:
    """Turn each `null` without quotes into a gap."""
    is_null = pc.equal(cells, "null")
    return pc.if_else(is_null, None, cells) if pc.any(is_null).as_py() else cells


def _contents_of(cells: pa.Array) -> pa.Array:
    """Apply `content_of` to a whole column, and turn each `null` without quotes into a gap.

    An empty string in quotes stays a value.
    """
    cells = _without_nulls(cells)
    if pc.any(begins := pc.starts_with(cells, '"')).as_py():
        cells = pc.if_else(pc.and_(begins, pc.ends_with(cells, '"')), pc.utf8_slice_codeunits(cells, 1, -1), cells)
    has_escapes = pc.match_substring(cells, "\\").fill_null(False)
    if not pc.any(has_escapes).as_py():
        return cells
    contents = [_unescaped(text) for text in cells.filter(has_escapes).to_pylist()]
    return pc.replace_with_mask(cells, has_escapes, pa.array(contents, pa.string()))


def _unescaped(text: str) -> str:
    return _ESCAPE.sub(lambda found: _UNESCAPED[found[0]], text)
