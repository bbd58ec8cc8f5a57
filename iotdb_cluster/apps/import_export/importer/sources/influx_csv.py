"""Finds the tables in the CSV of InfluxDB, which writes a new header whenever the columns or their types change."""

import csv
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, pairwise
from pathlib import Path
from typing import NamedTuple

from iotdb_cluster.apps.import_export.importer.fates import Fate
from iotdb_cluster.apps.import_export.importer.layout import INFLUX, Layout
from iotdb_cluster.apps.import_export.importer.sources.containers import chunks_of
from iotdb_cluster.apps.import_export.importer.sources.csv_table import RECORD_MAX_BYTES, Section, start_of_line
from iotdb_cluster.apps.import_export.importer.sources.header import Header
from iotdb_cluster.apps.import_export.importer.sources.line_cells import COLUMNS_MAX
from iotdb_cluster.apps.import_export.importer.sources.text_file import is_utf_8
from iotdb_cluster.errors import ValueRefused

TABLES_MAX = 10_000

_HEADER_LINE = re.compile(rb"\n((?:#(?:group|datatype|default),|,?result,table,|name,(?:tags,)?time,)[^\n]*)")
_TYPES = {"double": "DOUBLE", "long": "INT64", "unsignedLong": "INT64", "boolean": "BOOLEAN", "string": "TEXT"}


class Annotations(NamedTuple):
    """What the lines `#datatype`, `#group` and `#default` above a header of Flux declare, by the columns' positions."""

    types: dict[int, str]
    group_key: list[int]
    """The columns of strings in Flux's group key, which have the same value in all rows of a series."""
    defaults: dict[int, str]
    """The values of empty cells."""

    @classmethod
    def of(cls, lines: Sequence[str], separator: str, width: int) -> Annotations:
        """Read the annotations among the lines above a header of `width` columns."""

        def cells_of(name: str) -> dict[int, str]:
            line = next((line for line in lines if line.startswith(name)), "").removeprefix(name)
            cells = next(csv.reader([line], delimiter=separator), [])[:width]
            return {place: cell.strip() for place, cell in enumerate(cells) if cell.strip()}

        names = cells_of("#datatype")
        grouped = [place for place, cell in cells_of("#group").items() if cell == "true"]
        return cls(
            {place: _TYPES[name] for place, name in names.items() if name in _TYPES},
            [place for place in grouped if names.get(place, "string") == "string"],
            # The first column holds the name of the annotation, and has no default.
            {place: cell for place, cell in cells_of("#default").items() if place and is_utf_8(cell)},
        )


@dataclass(slots=True)
class InfluxTable:
    """All rows of a CSV file of InfluxDB that have the same headings and annotations."""

    header: Header
    annotations: Annotations
    sections: list[Section] = field(default_factory=list)


def influx_tables(path: Path, head: Sequence[str], layout: Layout) -> list[InfluxTable]:
    """Divide a CSV file of InfluxDB into its tables.

    Returns an empty list if the file does not begin as InfluxDB writes it, or if the options describe another layout. A
    single table that begins with `name,time,` counts only with `--form influx`.
    """
    is_described = layout.names or layout.header_line or layout.separator not in ("", ",")
    if layout.form not in ("", INFLUX) or is_described or not _begins_with_header(head):
        return []
    size = path.stat().st_size
    tables: dict[tuple[str, ...], InfluxTable] = {}
    current: InfluxTable | None = None
    current_names = ""
    for (start, end, names_line, lines), (next_start, *_) in pairwise(chain(_headers(path), [(size, size, 0, [])])):
        # Flux writes the group key of an empty table into `#default`, so each empty window would be a table of its own.
        if next_start - end <= len(b"\r\n") and lines[-1] == current_names:
            continue
        current_names = lines[-1]
        key = tuple(reversed(lines))
        if key not in tables:
            headings = next(csv.reader([lines[-1]]))
            if len(tables) == TABLES_MAX or len(headings) > COLUMNS_MAX:
                raise ValueRefused(
                    f"{layout.file}: has more than {TABLES_MAX:,} different tables or {COLUMNS_MAX:,} columns; export "
                    "fewer measurements"
                )
            blank = Counter({Fate.BLANK: 0 if tables else names_line - len(lines)})
            annotations = Annotations.of(lines, ",", len(headings))
            header = Header(",", names_line, headings, names_line + 1, fates=blank, defaults=annotations.defaults)
            tables[key] = InfluxTable(header, annotations)
        if tables[key] is current:
            continue  # The table skips its own header, as it does that of a logger.
        if current is not None:
            current.sections[-1] = current.sections[-1]._replace(end=start)
        current = tables[key]
        current.header.fates.update({Fate.HEADER: 1, Fate.COMMENT: len(lines) - 1})
        current.sections.append(Section(min(end, size), size, names_line + 1))
    # Any program may write the headings `name,time`.
    is_unmarked = len(tables) == 1 and next(iter(tables))[0].startswith("name,time,")
    return [] if is_unmarked and layout.form != INFLUX else list(tables.values())


def _begins_with_header(head: Sequence[str]) -> bool:
    for line in filter(str.strip, head):
        if not _HEADER_LINE.match(b"\n" + line.encode(errors="replace")):
            return False
        if not line.startswith("#"):
            return True
    return False


def _headers(path: Path) -> Iterator[tuple[int, int, int, list[str]]]:
    """Yield where each header begins and ends, the number of its last line, and its annotations and names."""
    lines: list[str] = []
    header_start = header_end = 0
    for start, number, line in _header_lines(path):
        if start != header_end or not lines:
            header_start = start
            lines = []
        header_end = start + len(line) + 1
        lines.append(line.decode(errors="surrogateescape").rstrip("\r").replace("\r", " "))
        if not line.startswith(b"#"):
            yield header_start, header_end, number, lines
            lines = []


def _header_lines(path: Path) -> Iterator[tuple[int, int, bytes]]:
    """Yield the byte position, the number and the text of each header line of InfluxDB.

    Lines inside a quoted string are skipped.
    """
    number = 1
    quotes = 0
    with path.open("rb") as file:
        file.seek(start_of_line(path, 1))
        for chunk in chunks_of(file):
            text = chunk + file.readline(RECORD_MAX_BYTES)
            at = 0
            for line in [*_HEADER_LINE.finditer(b"\n" + text), None]:
                end = line.start() if line else len(text)
                number += text.count(b"\n", at, end)
                quotes += text.count(b'"', at, end)
                at = end
                if line and quotes % 2 == 0:
                    yield file.tell() - len(text) + at, number, line[1]
