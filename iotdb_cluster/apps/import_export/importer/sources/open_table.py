"""Detects a file's format from its content, opens it as a table, and records format and headings in its layout."""

import re
from collections import Counter
from collections.abc import Sequence
from copy import deepcopy
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.compute as pc

from iotdb_cluster.apps.import_export.guard import unguarded
from iotdb_cluster.apps.import_export.importer.columns import is_series_heading
from iotdb_cluster.apps.import_export.importer.fates import Fate
from iotdb_cluster.apps.import_export.importer.layout import INFLUX, IOTDB, PLAIN, TOOL, Layout, listed, shown
from iotdb_cluster.apps.import_export.importer.lines.pieces import is_line_protocol
from iotdb_cluster.apps.import_export.importer.series.unit_names import units_among
from iotdb_cluster.apps.import_export.importer.sources import iotdb_export
from iotdb_cluster.apps.import_export.importer.sources.containers import PARQUET, WORKBOOK, Input, Spool
from iotdb_cluster.apps.import_export.importer.sources.csv_table import RECORD_MAX_BYTES, TOO_LONG, CsvTable
from iotdb_cluster.apps.import_export.importer.sources.gap_notation import is_own_export, quotes_by_need
from iotdb_cluster.apps.import_export.importer.sources.header import Header, find_header, time_above, zone_above
from iotdb_cluster.apps.import_export.importer.sources.influx_csv import Annotations, InfluxTable, influx_tables
from iotdb_cluster.apps.import_export.importer.sources.json_rows import JSON_BEGIN, JsonTable, check_lines_above_json
from iotdb_cluster.apps.import_export.importer.sources.list_header import find_list_header
from iotdb_cluster.apps.import_export.importer.sources.parquet_table import ParquetTable
from iotdb_cluster.apps.import_export.importer.sources.published_table import PublishedTable, is_published
from iotdb_cluster.apps.import_export.importer.sources.table import Table, sample_of
from iotdb_cluster.apps.import_export.importer.sources.text_file import HEAD_BYTES, as_utf_8, is_utf_8, rewritten
from iotdb_cluster.apps.import_export.importer.sources.workbook import sheet_as_csv
from iotdb_cluster.apps.import_export.importer.times.stated_orders import date_form_in
from iotdb_cluster.apps.import_export.importer.times.time_columns import is_time_name
from iotdb_cluster.apps.import_export.importer.times.zone_doubts import mentions_in
from iotdb_cluster.errors import MalformedInput, ValueRefused

CSV, JSON, LINE_PROTOCOL = "CSV", "JSON", "line protocol"
HEAD_LINES = 400

_BLANKS = re.compile(rb'("[^"\n]*")|(?<![^\n])[ \t]+|[ \t]+(?![^\r\n])|([ \t]+)')


def open_tables(source: Input, layout: Layout, spool: Spool) -> list[tuple[Table | Path, Layout]]:
    """Open the tables of a file, and return each with its layout.

    The first one has `layout`, and only CSV of InfluxDB has more.

    Line protocol is no table, so the path of its text is returned in place of one. Raises `ValueRefused` or
    `MalformedInput`.
    """

    def found(kind: str) -> None:
        layout.format = " in ".join([kind, *source.archives])

    if source.kind == PARQUET:
        found(PARQUET)
        if layout.form == TOOL:
            raise ValueRefused(f"{source.name}: --form tool is for CSV, not for Parquet")
        table = ParquetTable(source)
        layout.guard = False
        _name_columns(layout, table.headings)
        return [(PublishedTable(table, layout) if not layout.table and is_published(table, layout) else table, layout)]
    path = source.path
    if source.kind == WORKBOOK:
        path, layout.member = sheet_as_csv(
            source, "" if "zip" in source.archives else layout.member, spool, is_list=bool(layout.table)
        )
        layout.encoding, layout.separator, layout.guard = "utf-8", ",", False
    path = as_utf_8(path, layout, spool)
    head = _head_of(path)
    if not (layout.separator or layout.table) and is_line_protocol(head):
        found(LINE_PROTOCOL)
        return [(path, layout)]
    layout.is_own_export = is_own_export(head)
    if JSON_BEGIN.match("".join(head[:10])):
        found(JSON)
        objects = JsonTable(path, "" if "zip" in source.archives else layout.member, layout, spool)
        layout.separator, layout.guard = ",", False
        _name_columns(layout, _checked_headings(Header(",", 1, objects.headings), layout))
        return [(objects, layout)]
    if head and len(head[-1].encode(errors="surrogateescape")) > RECORD_MAX_BYTES:
        raise MalformedInput(f"{layout.file}, line {len(head)}: {TOO_LONG}")
    check_lines_above_json(head, layout.file)
    found(WORKBOOK if source.kind == WORKBOOK else CSV)
    has_iotdb_headings = iotdb_export.begins_like_export(head)
    reads_annotations = not (layout.form or layout.table)
    if layout.format.startswith(CSV) and layout.table:
        layout.form = PLAIN
    elif layout.format.startswith(CSV):
        if tables := influx_tables(path, head, layout):
            return [*_open_influx_tables(path, tables, layout)]
        if layout.form == INFLUX:
            raise ValueRefused(
                f"{layout.file}: --form {INFLUX} needs a file that begins with the header of InfluxDB, such as "
                "name,tags,time, and takes no --names, --header-line or --separator"
            )
        layout.form = layout.form or (iotdb_export.form_of(path, layout) if has_iotdb_headings else PLAIN)
        if layout.form == IOTDB:
            return [(_iotdb_table(path, layout, spool, has_iotdb_headings=has_iotdb_headings), layout)]
    header = find_list_header(head, layout) if layout.table else find_header(head, layout)
    layout.separator, layout.header_line, layout.data_line = header.separator, header.line, header.data_line
    lines_above = head[: (header.line or header.data_line) - 1]
    annotations = Annotations.of(lines_above if reads_annotations else (), header.separator, len(header.headings))
    header = replace(header, defaults=annotations.defaults)
    layout.time_above = time_above(lines_above)
    layout.zone_above = zone_above(lines_above)
    layout.zone_mentions = [*mentions_in([*lines_above, *map(" ".join, header.descriptions)]), *layout.zone_mentions]
    layout.date_form_above = date_form_in(lines_above)
    layout.units = units_among(header.descriptions, header.headings)
    if layout.form == PLAIN and source.kind != WORKBOOK and not header.is_padded and header.separator != " ":
        layout.has_empty_strings = layout.is_own_export or quotes_by_need(head, header)
    if header.separator == " ":
        path = rewritten(
            path, spool, lambda lines: _BLANKS.sub(lambda found: found[1] or b"\t" * bool(found[2]), lines)
        )
        header = replace(header, separator="\t", is_padded=False)
    headings = _checked_headings(header, layout)
    _name_columns(layout, unguarded(pa.array(headings, pa.string())).to_pylist() if layout.guard else headings)
    if reads_annotations:
        _apply_annotations(layout, annotations)
    rows = CsvTable(path, header, layout, annotations.types, "row" if source.kind == WORKBOOK else "line")
    if layout.form == PLAIN:
        rows.find_single_quotes()
    if header.line and not layout.names and (stray := rows.stray_quotes.cells_in(head[header.line - 1])):
        layout.doubts.append(f"the heading {shown(stray[0][0])} has text after its closing quote. Pass --names")
    return [(rows, layout)]


def _open_influx_tables(path: Path, tables: Sequence[InfluxTable], layout: Layout) -> list[tuple[Table, Layout]]:
    """Open the tables of a CSV file of InfluxDB, each with its own layout.

    The unit of the timestamps and --skip-column are judged by the whole file.
    """
    layouts = [layout, *(replace(deepcopy(layout), emptied_lines=0) for _ in tables[1:])]
    opened = [(_influx_table(path, table, own), own) for table, own in zip(tables, layouts, strict=True)]
    headings = {heading for own in layouts for heading in own.headings}
    for own in layouts:
        own.skip_columns = [name for name in own.skip_columns if name in own.headings or name not in headings]
    # The nanoseconds of a sensor whose clock is not set look like seconds of any year.
    if not layout.time_format and any(_has_nanoseconds(table, own) for table, own in opened):
        for own in layouts:
            own.time_format = "ns"
    return opened


def _has_nanoseconds(table: Table, layout: Layout) -> bool:
    sample = sample_of(table) if list(layout.time_columns) == ["time"] else []
    if not sample:
        return False
    times = sample[layout.place_of("time", "--time-column")]
    return bool(pc.any(pc.match_substring_regex(times, r"^\d{18,19}$")).as_py())


def _influx_table(path: Path, table: InfluxTable, layout: Layout) -> Table:
    header = table.header
    layout.separator, layout.header_line, layout.data_line = header.separator, header.line, header.data_line
    layout.form = layout.form or PLAIN
    layout.is_of_influxdb = True
    layout.guard = False
    _name_columns(layout, _checked_headings(header, layout))
    layout.time_columns = layout.time_columns or [name for name in ("_time", "time") if name in layout.headings][:1]
    _apply_annotations(layout, table.annotations)
    return CsvTable(path, header, layout, table.annotations.types, "line", table.sections)


def _apply_annotations(layout: Layout, annotations: Annotations) -> None:
    """Record in `layout` the columns that tell the series of a Flux query apart, unless the user leaves them out."""
    skipped = {*layout.skip_columns}
    kept = {name for at, name in enumerate(layout.headings) if skipped.isdisjoint([name, f"{at + 1}", f"#{at + 1}"])}
    layout.group_key = [layout.headings[place] for place in annotations.group_key if layout.headings[place] in kept]
    if {"result", "table", "_time"} <= set(layout.headings) and "result" in kept:
        layout.result_column = "result"


def _iotdb_table(path: Path, layout: Layout, spool: Spool, *, has_iotdb_headings: bool) -> Table:
    path = iotdb_export.with_masked_commas(path, spool)
    head = _head_of(path)
    if has_iotdb_headings and layout.header_line <= 1:
        # Nothing is guessed. A DATE column would look like the time, and the rows above its first date like units.
        names = [name.strip() for name in head[0].split(",")]
        header = Header(",", 1, names, 2, fates=Counter([Fate.HEADER]))
        layout.time_columns = layout.time_columns or ["#1"]
    else:
        header = find_header(head, layout)
    layout.separator, layout.header_line, layout.data_line = header.separator, header.line, header.data_line
    layout.guard = False
    _name_columns(layout, list(map(iotdb_export.content_of, _checked_headings(header, layout))))
    return iotdb_export.IotdbTable(CsvTable(path, header, layout, {}, "line"), layout.headings)


def _checked_headings(header: Header, layout: Layout) -> list[str]:
    if not all(map(is_utf_8, header.headings)):
        raise ValueRefused(f"{layout.file}, line {header.line}: is not UTF-8; pass its --encoding, such as cp1252")
    return list(header.headings)


def _name_columns(layout: Layout, headings: list[str]) -> None:
    layout.headings = _numbered(headings, layout)
    if layout.names:
        if len(layout.names) > len(headings) or any(headings[len(layout.names) :]):
            raise ValueRefused(f"--names: {layout.file} has {len(headings)} columns, not these: {listed(layout.names)}")
        layout.headings = [*layout.names, *headings[len(layout.names) :]]


def _numbered(headings: Sequence[str], layout: Layout) -> list[str]:
    """Make equal headings different: `power`, `power_2`, `power_3`.

    Some headings stay equal, and are checked later. A whole path or a heading with a type identifies exactly one
    series. And each of several time columns may belong to other values.
    """
    taken, numbered = set(headings), []
    last_numbers: dict[str, int] = {}
    for heading in headings:
        name = heading
        if heading in last_numbers and heading and not is_series_heading(heading) and not is_time_name(heading):
            while name in taken:
                last_numbers[heading] += 1
                name = f"{heading}_{last_numbers[heading]}"
            taken.add(name)
        last_numbers.setdefault(heading, 1)
        numbered.append(name)
    new = [name for name, heading in zip(numbered, headings, strict=True) if name != heading]
    if new and not layout.names:
        layout.notes.append(f"equal headings are numbered: {listed(new)}")
    return numbered


def _head_of(path: Path) -> list[str]:
    """Read the first lines of a file. A very wide file gives only a few."""
    lines: list[str] = []
    with path.open("rb") as file:
        size = filled = 0
        while filled < HEAD_LINES and (size < HEAD_BYTES or filled < 8) and size < RECORD_MAX_BYTES:
            line = file.readline(RECORD_MAX_BYTES)
            if not line:
                break
            size, filled = size + len(line), filled + bool(line.strip())
            # The csv module refuses a carriage return inside a line.
            lines.append(line.decode("utf-8-sig", "surrogateescape").rstrip("\r\n").replace("\r", " ") + "\n")
    return lines
