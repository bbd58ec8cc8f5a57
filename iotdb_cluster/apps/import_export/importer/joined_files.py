"""Divides a concatenated file into tables if its later headers state another time zone or order of day and month."""

from dataclasses import replace

from iotdb_cluster.apps.import_export.importer.layout import ImportOptions, Layout
from iotdb_cluster.apps.import_export.importer.reader import Reader
from iotdb_cluster.apps.import_export.importer.sources.csv_table import CsvTable
from iotdb_cluster.apps.import_export.importer.sources.later_parts import CHANGES_MAX
from iotdb_cluster.apps.import_export.importer.sources.table import Table, sample_of
from iotdb_cluster.apps.import_export.importer.times.time_formats import find_times
from iotdb_cluster.errors import ValueRefused


def tables_of_parts(reader: Reader, layout: Layout, options: ImportOptions, zone: str) -> list[tuple[Table, Layout]]:
    """Split a concatenated file wherever a later header states another time zone or date format.

    Returns a table and a layout for each piece, or an empty list if the file needs no split.

    `reader` has read the whole file with `layout`, and `zone` is the default zone. Raises `ValueRefused` if the parts
    cannot be read separately.
    """
    changes = reader.later_parts.changes if reader.later_parts else {}
    has_other_order = any(stated.date_form_above != layout.date_form_above for stated in changes.values())
    if not changes or not (reader.times.is_local or has_other_order):
        return []
    # With --start-time or --year, each timestamp depends on the rows above it.
    if not isinstance(reader.table, CsvTable) or layout.start_time or layout.year or len(changes) > CHANGES_MAX:
        if options.time_zone and not has_other_order:
            return []
        line = min(changes)
        raise ValueRefused(
            f"{layout.file}, line {line}: states another time zone or date format than the lines above. Import the "
            f"parts one by one: pass --skip-lines '{line}-', and then --skip-lines {line - 1}. Nothing was written"
        )
    layouts = [
        replace(layout, notes=list(layout.notes), doubts=list(layout.doubts)),
        *(replace(layout, **stated._asdict(), notes=[], doubts=[], emptied_lines=0) for stated in changes.values()),
    ]
    tables = reader.table.divided(list(changes))
    for table, own in zip(tables, layouts, strict=True):
        own.time_zone = options.time_zone
        # Unless a part states another order, the whole file shows it better than the few dates of one part.
        own.time_format = options.time_format if has_other_order else layout.time_format
        find_times(own, table, sample_of(table), zone)
    return list(zip(tables, layouts, strict=True))
