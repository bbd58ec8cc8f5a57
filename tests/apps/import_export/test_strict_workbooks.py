"""Workbooks in Strict Open XML, which give the same points as ordinary ones."""

import io
import re
import zipfile
from datetime import date, datetime, time, timedelta

import pytest

from iotdb_cluster.errors import MalformedInput
from tests.apps.import_export.containers import changed, workbook, zipped
from tests.apps.import_export.rig import ms

SHEET = "xl/worksheets/sheet2.xml"
STRICT_NAMES = {
    "schemas.openxmlformats.org/spreadsheetml/2006/": "purl.oclc.org/ooxml/spreadsheetml/",
    "schemas.openxmlformats.org/officeDocument/2006/": "purl.oclc.org/ooxml/officeDocument/",
}


def strict(book: bytes, **iso_cells: str) -> bytes:
    """Return a workbook in Strict Open XML, in which some cells, such as `A2`, have the given ISO 8601 strings."""
    with zipfile.ZipFile(io.BytesIO(book)) as archive:
        parts = {name: archive.read(name).decode() for name in archive.namelist()}
    for cell, text in iso_cells.items():
        parts[SHEET], count = re.subn(rf'(r="{cell}" s="\d+") t="n"><v>[^<]*', rf'\1 t="d"><v>{text}', parts[SHEET])
        assert 1 == count
    for ordinary_name, strict_name in STRICT_NAMES.items():
        parts = {
            name: content.replace(f'"http://{ordinary_name}', f'"http://{strict_name}')
            for name, content in parts.items()
        }
    return zipped(**parts)


def moment(text: str) -> datetime:
    return datetime.fromisoformat(text)


def test_a_strict_workbook_has_the_same_points_as_an_ordinary_one(read):
    rows = [
        ["time", "temp °C", "on", "remark"],
        [moment("2024-03-14 10:00"), 20.5, True, 'a < b & "c"'],
        [],
        [moment("2024-03-14 10:10"), "#DIV/0!", False, "http://purl.oclc.org/ooxml/spreadsheetml/main"],
    ]
    book = workbook(log=rows, notes=[["Read me"]])
    store = read(strict(book, A2="2024-03-14T10:00:00", A4="2024-03-14T10:09:59.99999979045242400"))
    assert ms("2024-03-14 10:00", "2024-03-14 10:10") == store.times
    assert (read(book).points, read(book).types) == (store.points, store.types)


@pytest.mark.parametrize(
    ("value", "iso_text"),
    [
        (date(2024, 3, 14), "2024-03-14"),
        (moment("2024-03-15"), "2024-03-14T23:59:59.99999979045242400"),
        (moment("2024-03-14 10:00"), "2024-03-14T10:00:00.00000020954757600"),
        (moment("2024-03-14 10:00:00.251"), "2024-03-14T10:00:00.251"),
        (time(12), "12:00:00.000"),
        (time(14, 30), "14:29:59.9999999999968050"),
        (timedelta(days=1), "PT24H0M0.000S"),
        (timedelta(hours=27, seconds=30), "PT27H0M29.9999999999968050S"),
    ],
    ids=str,
)
def test_an_iso_cell_is_rounded_to_milliseconds_like_a_day_number(read, value, iso_text):
    book = workbook(log=[["time", "x"], ["2024-03-14 10:00", value]])
    options = {"time_columns": ("time",), "types": {"x": "TEXT"}}
    assert read(book, **options).points == read(strict(book, B2=iso_text), **options).points


def test_an_iso_cell_keeps_its_offset(read):
    book = workbook(log=[["time", "x"], [moment("2024-03-14 10:00"), 1]])
    assert ms("2024-03-14 08:00") == read(strict(book, A2="2024-03-14T10:00:00+02:00")).times


def test_a_damaged_strict_workbook_is_named(read):
    book = strict(workbook(log=[["time", "x"], ["2024-03-14 10:00", 1]]))
    with pytest.raises(MalformedInput, match=r"some\.csv: is a damaged workbook"):
        read(changed(book, **{SHEET: lambda part: part[:-20]}))
