"""Reads JSON as a table. Each object is a row, unless it has a list of objects: then those are the rows."""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, islice
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.ipc
from numpy.typing import NDArray

from iotdb_cluster.apps.import_export.importer.cells.values import cast_each, is_placeholder, mask_of
from iotdb_cluster.apps.import_export.importer.layout import Layout, listed, quoted, shown
from iotdb_cluster.apps.import_export.importer.sources.containers import CHUNK_BYTES, Spool
from iotdb_cluster.apps.import_export.importer.sources.csv_table import RECORD_MAX_BYTES
from iotdb_cluster.apps.import_export.importer.sources.table import BadRow, Batch, SparseColumns
from iotdb_cluster.apps.import_export.importer.times.time_columns import TIME_WORD, is_time_name
from iotdb_cluster.errors import MalformedInput, ValueRefused

JSON_BEGIN = re.compile(r'\s*(\[\s*)?\{\s*"|\s*\[\s*\]\s*\Z')
_REMARK = re.compile(r"\s*(?:#|//|```|$)")
_JSON_LINE = re.compile(r'\s*(?:```|"[^"]*"\s*:.*|[\[\]{}](?:.*[\[\]{},])?)?\s*')
"""Matches a line of JSON, and the end of a code block of Markdown."""
_VALUE = re.compile(r"[^\s,\[\]]")
_NOT_ONLY_TEXT = re.compile(r"nan|-?inf", re.IGNORECASE)
"""Strings that do not make a column TEXT: NaN and infinities, for which JSON has no number."""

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

BATCH_VALUES = 250_000
_BATCH_BYTES = 8 * 1024 * 1024
_CELLS = pa.schema({"row": pa.int64(), "place": pa.int64(), "cell": pa.binary()})
"""The temporary file has one record for each value, so that its size does not grow with the number of keys."""

type Row = dict[str, str | None]
type _Numbers = NDArray[np.intp]


class _Literal(str):
    """The text of a value that is no string: a number with the digits that the file has, a boolean or a list."""

    __slots__ = ()


def check_lines_above_json(head: Sequence[str], name: str) -> None:
    """Raise `ValueRefused` if the first lines of a file are comments and then only JSON, which would pass for CSV."""
    count = next((at for at, line in enumerate(head) if not _REMARK.match(line)), 0)
    if count and JSON_BEGIN.match("".join(head[count:])) and all(map(_JSON_LINE.fullmatch, head[count:])):
        raise ValueRefused(
            f"{name}: its JSON begins in line {count + 1}. To leave out the lines above it, pass --skip-lines {count}"
        )


class JsonTable:
    """A JSON file as a `Table` of strings. It has JSON Lines, a list of objects, or an object around such a list."""

    unit = "row"

    def __init__(self, path: Path, member: str, layout: Layout, spool: Spool) -> None:
        """Read the file into a temporary one. `member` chooses among several lists, as in `energy.values`."""
        self._path = spool.new_path()
        self._places: dict[str, int] = {}
        self._is_text: dict[int, bool] = {}
        self._ends: list[int] = []
        """The number of rows up to the end of each batch."""
        rows = _JsonRows(path, layout.file, member, is_list=bool(layout.table))
        self._convert(rows, layout.file, spool)
        if not rows.row_lists.isdisjoint(rows.empty_lists):
            # An empty list was taken for a value before a later object showed that it has the rows.
            self._convert(rows, layout.file, spool)
        if member and member not in rows.row_lists:
            raise ValueRefused(f"--member: {layout.file} has no list of objects '{shown(member)}'")
        if len(self._places) < 2:
            raise ValueRefused(f"{layout.file}: its objects must have a time and at least one value")
        if rows.row_lists:
            left_out = f"; left out around them: {listed(rows.left_out)}" if rows.left_out else ""
            longest = max(sorted(rows.row_lists), key=len)
            layout.notes.append(f"the rows are the objects in '{shown(longest)}'{left_out}")
        self.size = self._ends[-1]
        self.headings = [key.strip() for key in self._places]
        self.declared: Mapping[int, str] = {place: "TEXT" for place, is_text in self._is_text.items() if is_text}

    def _convert(self, rows: _JsonRows, name: str, spool: Spool) -> None:
        self._places, self._is_text, self._ends = {}, {}, []
        remaining = enumerate(rows, 1)
        with pa.ipc.new_stream(str(self._path), _CELLS) as writer:
            while (batch := self._next_batch(remaining, name)) is not None:
                spool.count_unpacked(name, batch["cell"].nbytes)
                writer.write_batch(batch)

    def _next_batch(self, rows: Iterator[tuple[int, Row]], name: str) -> pa.RecordBatch | None:
        numbers, places, cells = list[int](), list[int](), list[bytes]()
        number = size = 0
        for count, (number, row) in enumerate(rows):
            for key, value in row.items():
                place = self._places.setdefault(key, len(self._places))
                if value is None:
                    continue
                if isinstance(value, _Literal):
                    self._is_text[place] = False
                elif place not in self._is_text and _shows_text(value):
                    self._is_text[place] = True
                numbers.append(number)
                places.append(place)
                cells.append(value.encode(errors="surrogatepass"))
                size += len(value)
            if len(self._places) > KEYS_MAX:
                raise _too_many_keys(name)
            if max(count, len(cells)) >= BATCH_VALUES or size >= _BATCH_BYTES:
                break
        if not number:
            return None
        self._ends.append(number)
        return pa.record_batch([numbers, places, cells], schema=_CELLS)

    def batches(self, on_bad: BadRow) -> Iterator[Batch]:
        with pa.OSFile(str(self._path)) as file:
            for before, end, values in zip([0, *self._ends], self._ends, pa.ipc.open_stream(file), strict=False):
                rows, places = values["row"].to_numpy(), values["place"].to_numpy()
                cells, is_bad = cast_each(values["cell"], pa.string())
                for number, place in dict(zip(rows[is_bad].tolist(), places[is_bad].tolist(), strict=True)).items():
                    fault = f"column '{shown(self.headings[place])}': a string is not valid Unicode; see --encoding"
                    on_bad(*self._record(values, [number], 0), fault)
                numbers = np.setdiff1d(np.arange(before + 1, end + 1), rows[is_bad])
                order = np.argsort(places, kind="stable")
                order = order[~np.isin(rows[order], rows[is_bad])]
                is_filled = mask_of(pc.not_equal(cells, ""))[order]
                columns_of = partial(self._columns, numbers, rows, places, cells)
                record = partial(self._record, values, numbers.tolist())
                with_empty_strings = None if is_filled.all() else columns_of(order)
                yield Batch(columns_of(order[is_filled]), end, record, with_empty_strings=with_empty_strings)

    def _columns(
        self, numbers: _Numbers, rows: _Numbers, places: _Numbers, cells: pa.Array, order: _Numbers
    ) -> SparseColumns:
        """Arrange the `cells` that `order` lists, column by column, in the rows with these `numbers`."""
        used, starts, counts = np.unique(places[order], return_index=True, return_counts=True)
        positions, cells = numbers.searchsorted(rows[order]), cells.take(order)
        filled = {
            place: (positions[start : start + count], cells.slice(start, count))
            for place, start, count in zip(used.tolist(), starts.tolist(), counts.tolist(), strict=True)
        }
        return SparseColumns(len(numbers), len(self.headings), filled)

    def _record(self, values: pa.RecordBatch, numbers: list[int], row: int) -> tuple[int, list[str]]:
        start, end = values["row"].to_numpy().searchsorted([numbers[row], numbers[row] + 1])
        cells = [""] * len(self.headings)
        for value in values[start:end].to_pylist():
            cells[value["place"]] = value["cell"].decode(errors="surrogateescape")
        return numbers[row], cells


@dataclass(slots=True)
class _Content:
    """The values and the lists of objects in one object, including those of its nested objects."""

    cells: Row = field(default_factory=dict)
    """The values by key. The keys of nested objects are joined with `_`."""
    lists: dict[str, list[Any]] = field(default_factory=dict)
    """The lists of objects, by all keys from the outermost object, which are joined with `.`."""


class _JsonRows:
    """Iterates over the rows of a JSON file, any number of times."""

    def __init__(self, path: Path, name: str, member: str, *, is_list: bool) -> None:
        self.row_lists: set[str] = set()
        """The key paths of the lists in which rows were found."""
        self.empty_lists: set[str] = set()
        """The key paths of the empty lists that were taken for values."""
        self.left_out: list[str] = []
        """The keys of an object around the whole table, whose values are not imported."""
        self._path = path
        self._name = name
        self._member = member
        self._is_list = is_list
        """True for a table without time, which keeps an object whose list of rows is empty."""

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
        if self._is_list and around and not (content.lists[chosen] or is_whole_file):
            yield around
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
                if value == []:
                    self.empty_lists.add(path + key)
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


def _shows_text(value: str) -> bool:
    """True if a string shows that its key has no numbers. Signs such as `***` stand for a missing value of any type."""
    return not (_NOT_ONLY_TEXT.fullmatch(value) or (is_placeholder(value) and not any(map(str.isalpha, value))))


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
                error_line = line + text.count("\n", at, error.pos)
                text, at, more = text[at:], 0, file.read(CHUNK_BYTES)
                if not text and not more:
                    return
                if not more:
                    raise MalformedInput(
                        f"{name}, line {line}: is not a JSON object: '{shown(text)}' (line {error_line}: {error.msg})"
                    ) from error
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
