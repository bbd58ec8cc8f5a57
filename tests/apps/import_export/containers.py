"""Builds workbooks and archives."""

import io
import zipfile

import openpyxl


def zipped(method=zipfile.ZIP_DEFLATED, /, **files):
    out = io.BytesIO()
    with zipfile.ZipFile(out, "w", method) as archive:
        for name, content in files.items():
            archive.writestr(name, content)
    return out.getvalue()


def changed(archive, **parts):
    """A zip archive in which some members are replaced. A function gets the old content."""
    with zipfile.ZipFile(io.BytesIO(archive)) as old:
        files = {name: old.read(name) for name in old.namelist()}
    return zipped(**files | {name: new(files[name]) if callable(new) else new for name, new in parts.items()})


def workbook(**sheets):
    book, out = openpyxl.Workbook(), io.BytesIO()
    for name, rows in sheets.items():
        sheet = book.create_sheet(name)
        for row in rows:
            sheet.append(row)
        for cell in (cell for row in sheet for cell in row if cell.data_type == "f"):
            cell.data_type = "s"  # a string, not a formula
    book.save(out)
    return out.getvalue()
