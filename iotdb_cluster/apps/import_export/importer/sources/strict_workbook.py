"""Converts a workbook in Strict Open XML to an ordinary one, which openpyxl can read.

Both kinds have the same parts and elements, but in other XML namespaces. Besides, a strict workbook has its dates in
ISO 8601 instead of day numbers. Excel computes these strings from the day numbers without rounding, so 10:10 may be
written as `10:09:59.99999979`. openpyxl would cut that to 10:09:59.999, whereas it rounds a day number.
"""

import io
import re
import shutil
import zipfile
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import IO
from xml import sax
from xml.sax.saxutils import XMLGenerator
from xml.sax.xmlreader import AttributesImpl

from iotdb_cluster.apps.import_export.importer.sources.containers import CHUNK_BYTES, WORKBOOK_PART

_ORDINARY_NAMESPACES = {
    "http://purl.oclc.org/ooxml/spreadsheetml/main": "http://schemas.openxmlformats.org/spreadsheetml/2006/main",
    "http://purl.oclc.org/ooxml/officeDocument/relationships": (
        "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
    ),
}
"""The ordinary name of each strict namespace that is needed to read cells."""

_DATE = r"\d{4}-\d\d-\d\d"
_SECONDS = rf"(?:{_DATE}T)?(?:[01]\d|2[0-3]):\d\d:\d\d|PT(?:\d+H)?(?:\d+M)?\d+(?=[.\d]*S)"
_ISO_CELL = re.compile(rf"(?:{_SECONDS})(?P<fraction>\.\d+)?S?|{_DATE}|PT\d+(?:H|M|H\d+M)")
"""A date, a time of day, both, or a duration, in the forms that Excel writes."""
_DAY_SECONDS = 86_400


def is_strict(path: Path) -> bool:
    """Tell whether a workbook declares a namespace of Strict Open XML."""
    with zipfile.ZipFile(path) as archive, archive.open(WORKBOOK_PART) as part:
        head = part.read(CHUNK_BYTES)
    return any(namespace.encode() in head for namespace in _ORDINARY_NAMESPACES)


def write_ordinary_copy(path: Path, target: Path, text_of: Callable[[object], str]) -> None:
    """Write the strict workbook `path` to `target` as an ordinary one. Raises `SAXException` for damaged XML.

    Each date, time or duration becomes a cell with the string that `text_of` returns for its value.
    """
    with zipfile.ZipFile(path) as strict, zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as copy:
        for name in dict.fromkeys(strict.namelist()):
            with strict.open(name) as source, copy.open(name, "w", force_zip64=True) as out:
                if name.startswith("xl/") and name.endswith(".xml"):
                    with io.TextIOWrapper(out, "utf-8", newline="") as text:
                        sax.parse(source, _OrdinaryPartWriter(text, text_of))
                else:
                    shutil.copyfileobj(source, out)


class _OrdinaryPartWriter(XMLGenerator):
    """Writes the XML that a parser reports, with ordinary namespaces, and with strings in place of ISO 8601 cells."""

    def __init__(self, out: io.TextIOWrapper[IO[bytes]], text_of: Callable[[object], str]) -> None:
        super().__init__(out, "utf-8")
        self._text_of = text_of
        self._is_in_iso_cell = False
        self._iso_pieces: list[str] | None = None
        """The characters so far, while the parser is inside the value of an ISO 8601 cell."""

    def startElement(self, name: str, attrs: AttributesImpl) -> None:
        attributes = {
            key: _ORDINARY_NAMESPACES.get(value, value) if key.startswith("xmlns") else value
            for key, value in attrs.items()
        }
        match name.rpartition(":")[2]:
            case "c":
                self._is_in_iso_cell = attributes.get("t") == "d"
                if self._is_in_iso_cell:
                    attributes["t"] = "str"
            case "v" if self._is_in_iso_cell:
                self._iso_pieces = []
        super().startElement(name, AttributesImpl(attributes))

    def characters(self, content: str) -> None:
        if self._iso_pieces is None:
            super().characters(content)
        else:
            self._iso_pieces.append(content)

    def endElement(self, name: str) -> None:
        if self._iso_pieces is not None:
            super().characters(self._text_of(_value_of("".join(self._iso_pieces).strip())))
            self._iso_pieces = None
        super().endElement(name)


def _value_of(iso_text: str) -> object:
    """Return the value that an ISO 8601 cell would have as a day number.

    A form that Excel does not write, such as one with an offset, stays a string, which the import reads as in CSV.
    """
    from openpyxl.utils.datetime import from_excel, from_ISO8601, to_excel  # The import takes a quarter of a second.

    if (cell := _ISO_CELL.fullmatch(iso_text)) is None:
        return iso_text
    fraction = cell["fraction"] or ""
    whole = from_ISO8601(iso_text.replace(fraction, ""))
    days = to_excel(whole) + float(fraction or 0) / _DAY_SECONDS
    return from_excel(days, timedelta=isinstance(whole, timedelta))
