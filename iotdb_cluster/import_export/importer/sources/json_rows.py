"""Converts JSON to CSV."""

import json
import re
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Any

from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.import_export.importer.layout import shown
from iotdb_cluster.import_export.importer.sources.as_csv import csv_chunks
from iotdb_cluster.import_export.importer.sources.containers import CHUNK_BYTES, Spool
from iotdb_cluster.import_export.importer.sources.csv_table import RECORD_MAX_BYTES

JSON_BEGIN = re.compile(r'\s*(\[\s*)?\{\s*"|\s*\[\s*\]\s*\Z')
_VALUE = re.compile(r"[^\s,\[\]]")
_NOT_ONLY_TEXT = re.compile(r"nan|-?inf|", re.IGNORECASE)
"""JSON has these numbers as strings."""
_KEYS_MAX = 10_000


def json_as_csv(name: str, path: Path, spool: Spool) -> tuple[Path, dict[int, str]]:
    """Convert JSON Lines, or a list of objects. Returns the new file, and the columns that have only strings."""
    is_text: dict[str, bool | None] = {}
    for record in _records(name, path):
        for key, value in record.items():
            if type(value) is str and not _NOT_ONLY_TEXT.fullmatch(value):
                is_text[key] = is_text.get(key) is not False
            else:
                is_text[key] = is_text.get(key) if value is None or type(value) is str else False
        if len(is_text) > _KEYS_MAX:
            raise ValueRefused(f"{name}: has more than {_KEYS_MAX:,} keys; each object must be one row")
    rows = ([_json_cell(record.get(key)) for key in is_text] for record in _records(name, path))
    converted = spool.write(csv_chunks(chain([list(is_text)], rows), spool, name))
    return converted, {place: "TEXT" for place, found in enumerate(is_text.values()) if found}


class _Number(str):
    """A number with the digits that the file has."""


def _records(name: str, path: Path) -> Iterator[dict[str, Any]]:
    """The objects of a file, one at a time. The keys of inner objects are joined with `_`."""
    decoder = json.JSONDecoder(parse_float=_Number, parse_int=_Number, parse_constant=_Number)
    with path.open(encoding="utf-8-sig", errors="surrogateescape") as file:
        text, at, line = "", 0, 1
        while True:
            at = begin.start() if (begin := _VALUE.search(text, at)) else len(text)
            try:
                found, at = decoder.raw_decode(text, at)
                if not isinstance(found, dict):
                    raise ValueRefused(f"{name}: each row must be a JSON object, not '{shown(str(found))}'")
                yield dict(_flat(found, ""))
            except (json.JSONDecodeError, RecursionError) as error:
                line += text.count("\n", 0, at)
                text, at, more = text[at:], 0, file.read(CHUNK_BYTES)
                if not text and not more:
                    return
                if not more or len(text) > RECORD_MAX_BYTES:
                    raise MalformedInput(f"{name}, line {line}: is not a JSON object: '{shown(text)}'") from error
                text += more


def _flat(record: dict[str, Any], above: str) -> Iterator[tuple[str, Any]]:
    for key, value in record.items():
        if isinstance(value, dict):
            yield from _flat(value, f"{above}{key}_")
        else:
            yield above + key, value


def _json_cell(value: object) -> str:
    return "" if value is None else value if isinstance(value, str) else _json_text(value)


def _json_text(value: object) -> str:
    if isinstance(value, list):
        return f"[{', '.join(map(_json_text, value))}]"
    if isinstance(value, dict):
        raise ValueRefused("a JSON list inside an object has objects; the file must have one object for each row")
    return value if isinstance(value, _Number) else json.dumps(value, ensure_ascii=False)
