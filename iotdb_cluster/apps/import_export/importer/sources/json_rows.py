"""Converts JSON to CSV. Each object is a row, unless it has a list of objects: then those are the rows."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain, islice
from pathlib import Path
from typing import Any, TypeAlias

from iotdb_cluster.apps.import_export.importer.layout import Layout, listed, quoted, shown
from iotdb_cluster.apps.import_export.importer.sources.as_csv import csv_chunks
from iotdb_cluster.apps.import_export.importer.sources.containers import CHUNK_BYTES, Spool
from iotdb_cluster.apps.import_export.importer.sources.csv_table import RECORD_MAX_BYTES
from iotdb_cluster.apps.import_export.importer.time_columns import TIME_WORD, is_time_name
from iotdb_cluster.errors import MalformedInput, ValueRefused

JSON_BEGIN = re.compile(r'\s*(\[\s*)?\{\s*"|\s*\[\s*\]\s*\Z')
_VALUE = re.compile(r"[^\s,\[\]]")
_NOT_ONLY_TEXT = re.compile(r"nan|-?inf|", re.IGNORECASE)
"""Strings that do not make a column TEXT: the empty one, and NaN and infinities, for which JSON has no number."""

KEYS_MAX = 10_000
KEY_CHARACTERS_MAX = 1_000
"""The maximum length of a key together with the keys above it.

Each inner key repeats those, so a small file could otherwise fill the memory.
"""
DEPTH_MAX = 50
VALUES_MAX = 500_000
"""The most values in one outermost object, which is decoded at once.

A decoded value takes about 100 bytes, however short it is.
"""

Row: TypeAlias = dict[str, str | None]


class _Literal(str):
    """The text of a value that is no string: a number with the digits that the file has, a boolean or a list."""

    __slots__ = ()


def json_as_csv(path: Path, member: str, layout: Layout, spool: Spool) -> tuple[Path, dict[int, str]]:
    """Convert a JSON file to CSV. It may have JSON Lines, a list of objects, or an object around such a list.

    `member` chooses among several lists by its keys, as in `energy.values`. Returns the new file, and the columns that
    have only strings.
    """
    rows = _JsonRows(path, layout.file, member)
    is_text: dict[str, bool | None] = {}
    for row in rows:
        for key, value in row.items():
            if isinstance(value, _Literal):
                is_text[key] = False
            elif value is not None and not _NOT_ONLY_TEXT.fullmatch(value):
                is_text[key] = is_text.get(key) is not False
            else:
                is_text.setdefault(key, None)
        if len(is_text) > KEYS_MAX:
            raise _too_many_keys(layout.file)
    if member and member not in rows.row_lists:
        raise ValueRefused(f"--member: {layout.file} has no list of objects '{shown(member)}'")
    if rows.row_lists:
        left_out = f"; left out around them: {listed(rows.left_out)}" if rows.left_out else ""
        layout.notes.append(f"the rows are the objects in '{shown(max(sorted(rows.row_lists), key=len))}'{left_out}")
    cells = ([row.get(key) or "" for key in is_text] for row in rows)
    converted = spool.write(csv_chunks(chain([list(is_text)], cells), spool, layout.file))
    return converted, {place: "TEXT" for place, found in enumerate(is_text.values()) if found}


@dataclass(slots=True)
class _Content:
    """The values and the lists of objects in one object, including those of its nested objects."""

    cells: Row = field(default_factory=dict)
    """The values by key. The keys of nested objects are joined with `_`."""
    lists: dict[str, list[Any]] = field(default_factory=dict)
    """The lists of objects, by all keys from the outermost object, which are joined with `.`."""


class _JsonRows:
    """Iterates over the rows of a JSON file, any number of times."""

    def __init__(self, path: Path, name: str, member: str) -> None:
        self.row_lists: set[str] = set()
        """The key paths of the lists in which rows were found."""
        self.left_out: list[str] = []
        """The keys of an object around the whole table, whose values are not imported."""
        self._path = path
        self._name = name
        self._member = member

    def __iter__(self) -> Iterator[Row]:
        objects = _outermost_objects(self._name, self._path)
        firsts = list(islice(objects, 2))
        with self._path.open(encoding="utf-8-sig", errors="surrogateescape") as file:
            is_one_object = len(firsts) == 1 and file.read(CHUNK_BYTES).lstrip().startswith("{")
        for each in chain(firsts, objects):
            yield from self._rows_of(each, "", 0, is_whole_file=is_one_object)

    def _rows_of(self, value: object, path: str, depth: int, *, is_whole_file: bool = False) -> Iterator[Row]:
        """Yield an object as one row.

        If it has a list of objects, yield the rows of that list instead, each with the other values of the outer
        object. If that object is the whole file, its values are left out, unless it has the time and the rows do not.
        An object with several lists is a row itself if --member has chosen the list that contains it.
        """
        if not isinstance(value, dict):
            raise ValueRefused(f"{self._name}: each row must be a JSON object, not '{shown(self._text(value, depth))}'")
        content = _Content()
        self._collect(value, "", path, depth, content)
        chosen = self._chosen_list(content, path)
        if chosen is None:
            yield content.cells
            return
        self.row_lists.add(chosen)
        around = content.cells
        for item in content.lists[chosen]:
            for row in self._rows_of(item, f"{chosen}.", depth + 1):
                # What stands around the whole table describes it, and is no series. It may have the time, though.
                if is_whole_file and around and (_has_time(row) or not _has_time(around)):
                    self.left_out, around = list(around), {}
                yield self._joined(around, row, chosen)

    def _collect(self, record: dict[str, Any], above: str, path: str, depth: int, content: _Content) -> None:
        if depth > DEPTH_MAX:
            raise _too_deep(self._name)
        for key, value in record.items():
            if len(path) + len(key) > KEY_CHARACTERS_MAX:
                raise ValueRefused(
                    f"{self._name}: the key '{shown(path + key)}' has more than {KEY_CHARACTERS_MAX:,} characters, "
                    "together with the keys above it"
                )
            if value is None or isinstance(value, str):
                content.cells[above + key] = value
            elif isinstance(value, dict):
                self._collect(value, f"{above}{key}_", f"{path}{key}.", depth + 1, content)
            elif isinstance(value, list) and (isinstance(value[0], dict) if value else path + key in self.row_lists):
                content.lists[path + key] = value
            else:
                content.cells[above + key] = _Literal(self._text(value, depth))
            if len(content.cells) + len(content.lists) > KEYS_MAX:
                raise _too_many_keys(self._name)

    def _chosen_list(self, content: _Content, path: str) -> str | None:
        """Choose the list that has the rows of an object. Returns None if the object is a row itself."""
        wanted = [name for name in content.lists if f"{self._member}.".startswith(f"{name}.")]
        if wanted:
            return wanted[0]
        if path == f"{self._member}." and len(content.lists) > 1:
            return None  # The user has chosen these objects as the rows.
        if len(content.lists) > 1:
            longest = max(content.lists, key=lambda name: len(content.lists[name]))
            raise ValueRefused(
                f"{self._name}: has several lists of objects: {listed(list(content.lists))}. Choose the one with the "
                f"rows, such as --member {quoted(longest)}"
            )
        return next(iter(content.lists), None)

    @staticmethod
    def _joined(around: Row, row: Row, list_path: str) -> Row:
        """Merge a row with the values of the object around its list.

        If both have a key, the row's key gets the list's name as a prefix.
        """
        if not around:
            return row
        name = list_path.rpartition(".")[2]
        return around | {f"{name}_{key}" if key in around else key: value for key, value in row.items()}

    def _text(self, value: object, depth: int) -> str:
        """Write a value as JSON, keeping the digits that the file has."""
        if depth > DEPTH_MAX:
            raise _too_deep(self._name)
        if isinstance(value, list):
            return "[" + ", ".join(self._text(each, depth + 1) for each in value) + "]"
        if isinstance(value, dict):
            pairs = (f"{self._text(key, depth)}: {self._text(each, depth + 1)}" for key, each in value.items())
            return "{" + ", ".join(pairs) + "}"
        return value if isinstance(value, _Literal) else json.dumps(value, ensure_ascii=False)


def _has_time(row: Row) -> bool:
    return any(is_time_name(key) or TIME_WORD.search(key) for key in row)


def _outermost_objects(name: str, path: Path) -> Iterator[object]:
    """Yield the values of JSON Lines or of a list, one at a time."""
    decoder = json.JSONDecoder(parse_float=_Literal, parse_int=_Literal, parse_constant=_Literal)
    with path.open(encoding="utf-8-sig", errors="surrogateescape") as file:
        text, at, line = "", 0, 1
        while True:
            begin = _VALUE.search(text, at)
            at = begin.start() if begin else len(text)
            try:
                found, at = decoder.raw_decode(text, at)
            except RecursionError as error:
                raise _too_deep(name) from error
            except json.JSONDecodeError as error:
                # The value may only be incomplete, so try again with more of the file.
                line += text.count("\n", 0, at)
                text, at, more = text[at:], 0, file.read(CHUNK_BYTES)
                if not text and not more:
                    return
                if not more:
                    raise MalformedInput(f"{name}, line {line}: is not a JSON object: '{shown(text)}'") from error
                if len(text) > RECORD_MAX_BYTES or sum(map(text.count, ",[{")) > VALUES_MAX:
                    raise MalformedInput(
                        f"{name}, line {line}: is not a JSON object of at most {RECORD_MAX_BYTES // 2**20} MB and "
                        f"{VALUES_MAX:,} values: '{shown(text)}'. A list of rows without an object around it may "
                        "have any size"
                    ) from error
                text += more
            else:
                yield found


def _too_many_keys(name: str) -> ValueRefused:
    return ValueRefused(f"{name}: has more than {KEYS_MAX:,} keys; each object must be one row")


def _too_deep(name: str) -> ValueRefused:
    return ValueRefused(f"{name}: has more than {DEPTH_MAX} lists and objects inside each other")
