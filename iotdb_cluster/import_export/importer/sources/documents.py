"""Converts a sheet of an Excel workbook to CSV."""

import warnings
from datetime import datetime, time, timedelta
from itertools import islice
from pathlib import Path

from iotdb_cluster.errors import ClusterError, MalformedInput, ValueRefused
from iotdb_cluster.import_export.importer.layout import listed, printable
from iotdb_cluster.import_export.importer.sources.as_csv import csv_chunks
from iotdb_cluster.import_export.importer.sources.containers import Input, Spool


def sheet_as_csv(file: Input, sheet: str, spool: Spool) -> tuple[Path, str]:
    """Convert the given sheet, or the only one with several columns. Returns the new file and the name of the sheet."""
    import openpyxl  # It takes a quarter of a second.

    try:
        with file.path.open("rb") as stream, warnings.catch_warnings(action="ignore"):
            sheets = {}
            for each in openpyxl.load_workbook(stream, read_only=True, data_only=True, keep_links=False).worksheets:
                # Some programs write wrong dimensions, which would hide rows.
                each.reset_dimensions()
                if any(len(row) - row.count(None) > 1 for row in each.values):
                    sheets[each.title] = each
            if not sheet and len(sheets) == 1:
                (sheet,) = sheets
            if sheet not in sheets:
                found = f"one of {listed(list(sheets))}" if sheets else "but none has a table"
                raise ValueRefused(f"{file.name}: pass the sheet to import with --sheet, {found}")
            width = max(map(len, islice(sheets[sheet].values, 1_000)))
            rows = ([*map(_sheet_cell, row), *[""] * (width - len(row))] for row in sheets[sheet].values)
            return spool.write(csv_chunks(rows, spool, file.name)), sheet
    except (ClusterError, OSError):
        raise
    except Exception as error:  # The library raises whatever its parsers raise for a damaged file.
        raise MalformedInput(f"{file.name}: is a damaged workbook: {printable(str(error)[:200])}") from error


def _sheet_cell(value: object) -> str:
    if isinstance(value, timedelta) and timedelta() <= value <= timedelta(days=1):
        return "24:00:00" if value.days else str(value)
    if isinstance(value, datetime):
        return value.isoformat(" ") if value.time() != time() else value.date().isoformat()
    return "" if value is None else str(value)
