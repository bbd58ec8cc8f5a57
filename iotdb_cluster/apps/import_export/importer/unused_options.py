"""Reports options such as --separator and --names if the format of a file has no use for them."""

from collections.abc import Sequence

from iotdb_cluster.apps.import_export.importer.layout import ImportOptions, Layout
from iotdb_cluster.apps.import_export.importer.sources.containers import PARQUET, WORKBOOK
from iotdb_cluster.apps.import_export.importer.sources.open_table import CSV, JSON, LINE_PROTOCOL
from iotdb_cluster.errors import ValueRefused

_TABLES = (CSV, JSON, WORKBOOK, PARQUET)

_OF_SPELLING = {
    "encoding": ("--encoding", (CSV, JSON, LINE_PROTOCOL)),
    "form": ("--form", (CSV,)),
    "separator": ("--separator", (CSV,)),
    "decimal": ("--decimal", _TABLES),
    "header_line": ("--header-line", (CSV, WORKBOOK)),
    "member": ("--member", (JSON, WORKBOOK, "zip")),
}
"""The options on how a file is written, each with its flag and the formats that use it.

Other formats settle these matters themselves, so an unused option only gets a note.
"""
_OF_POINTS = {
    "skip_lines": ("--skip-lines", (CSV, JSON, WORKBOOK, LINE_PROTOCOL)),
    "names": ("--names", _TABLES),
    "time_columns": ("--time-column", _TABLES),
    "start_time": ("--start-time", _TABLES),
    "year": ("--year", _TABLES),
    "device_columns": ("--device-column", _TABLES),
    "series_column": ("--series-column", _TABLES),
    "no_value": ("--null", _TABLES),
}
"""The options that change which points are stored, each with its flag and the formats that use it.

One that applies to no file is refused.
"""


def check_options(options: ImportOptions, layouts: Sequence[Layout]) -> None:
    """Add a note for each option of `_OF_SPELLING` and `_OF_POINTS` that does not apply to a file.

    Raises `ValueRefused` if an option that would change the points applies to none of the files.
    """
    for name, (flag, formats) in (_OF_SPELLING | _OF_POINTS).items():
        if not getattr(options, name):
            continue
        unused = [layout for layout in layouts if set(layout.format.split(" in ")).isdisjoint(formats)]
        if name in _OF_POINTS and unused and len(unused) == len(layouts):
            raise ValueRefused(f"{unused[0].file}: {flag} does not apply to {unused[0].format}; leave it out")
        for layout in unused:
            layout.notes.append(f"{flag} does not apply to {layout.format}")
