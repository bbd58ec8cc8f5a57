"""Cuts a CSV file into pieces of whole records, and reads the cells of a piece as columns of text."""

import csv
import io
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import pyarrow as pa
import pyarrow.csv

from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.files.input_file import BadRow, UnreadableRow
from iotdb_cluster.types.report import counted

PIECE_BYTES = 2 * 1024 * 1024
RECORD_MAX_BYTES = 16 * 1024 * 1024
"""A longer record probably has a quote that is never closed."""

csv.field_size_limit(2 * RECORD_MAX_BYTES)

SEPARATORS = ",;\t|"
_HEAD_BYTES = 64 * 1024
_UTF_16 = (b"\xff\xfe", b"\xfe\xff")

_BOM = b"\xef\xbb\xbf"

_DECIMAL_COMMA = re.compile(rb'"[+-]?[0-9]+,([0-9]{1,2}|[0-9]{4,})"')
"""A number such as `"20,5"`. With three digits behind the comma, it could also separate thousands."""

NO_END = "a text in quotes begins here and does not end"


@dataclass(frozen=True, slots=True)
class Dialect:
    """How a file separates cells. Without `quotes`, every separator ends a cell."""

    separator: str = ","
    quotes: bool = True
    encoding: str = "utf-8"
    decimal_comma: bool = False
    """`20,5` is a number, too."""

    @classmethod
    def of(cls, path: Path, *, tool: bool, encoding: str) -> "Dialect":
        """Choose the separator that gives the most columns, and the same number in each of the first lines.

        With `tool`, the file has commas and no quotes.
        """
        if tool:
            return cls(quotes=False, encoding=encoding)
        with path.open("rb") as file:
            head = file.read(_HEAD_BYTES)
        if head.startswith(_UTF_16):
            raise ValueRefused(f"{path}: is UTF-16; 'iconv -f UTF-16 -t UTF-8 {path} > new.csv' makes UTF-8 of it")
        if b"\r" in head and b"\n" not in head:
            raise ValueRefused(f"{path}: lines end with CR alone; \"tr '\\r' '\\n' < {path} > new.csv\" mends that")
        lines = [line.decode(encoding, "replace") for line in head.splitlines(keepends=True)[:20]]
        widths = {}
        for separator in SEPARATORS:
            rows = [row for row in csv.reader(lines[:-1] if len(lines) > 2 else lines, delimiter=separator) if row]
            is_even = len({len(row) for row in rows}) == 1
            widths[separator] = (is_even and len(rows[0]) > 1, len(rows[0]) if rows else 0)
        separator = max(SEPARATORS, key=lambda each: widths[each])
        decimal_comma = separator != "," or _DECIMAL_COMMA.search(head) is not None
        return cls(separator, encoding=encoding, decimal_comma=decimal_comma)


@dataclass(frozen=True, slots=True)
class Piece:
    """Whole records of a file, in UTF-8."""

    data: bytes
    line: int
    """The number of its first line in the file."""
    end: int
    """Where the next piece begins in the file."""
    next_line: int


@dataclass(slots=True)
class Cells:
    """The records of a piece: a column of texts for each column of the file."""

    columns: list[pa.Array]
    _piece: Piece
    _dialect: Dialect
    _records: list[tuple[int, list[str]]] | None = None

    def __len__(self) -> int:
        return len(self.columns[0])

    def record(self, row: int) -> tuple[int, list[str]]:
        """The line and the cells of a record. The piece is parsed again, because this is rarely needed."""
        if self._records is None:
            self._records = [each for each in _records(self._piece, self._dialect) if len(each[1]) == len(self.columns)]
        return self._records[row]


@dataclass(slots=True)
class CsvText:
    """A CSV file with its header read: the names of its columns, and its records from `begin` on."""

    path: Path
    dialect: Dialect
    header: list[str] = field(init=False)
    begin: int = field(init=False)
    """The first byte after the header."""
    begin_line: int = field(init=False)

    def __post_init__(self) -> None:
        first = next(self._pieces(0, 1, None, size=_HEAD_BYTES), None)
        records = _records(first, self.dialect) if first else iter(())
        line, cells = next(records, (1, []))
        if any(not _is_text(cell) for cell in cells):
            raise ValueRefused(
                f"{self.path}, line {line}: is not {self.dialect.encoding.upper()}: "
                f"{self.dialect.separator.join(cells)[:60]!a}; if Excel on Windows wrote it, say --encoding cp1252"
            )
        self.header = [cell.strip() for cell in cells]
        self.begin_line, self.begin = 1, 0
        if first is not None:
            behind = next(records, None)
            lines = first.data.splitlines(keepends=True)
            self.begin_line = len(lines) + 1 if behind is None else behind[0]
            with self.path.open("rb") as file:
                for _ in range(self.begin_line - 1):
                    file.readline()
                self.begin = file.tell()

    def pieces(self, begin: int, line: int, on_bad: BadRow | None = None, *, size: int = 0) -> Iterator[Piece]:
        """The records from a position on, which is the end of a piece or of the header."""
        return self._pieces(begin, line, on_bad, size=size or PIECE_BYTES)

    def cells(self, piece: Piece, on_bad: BadRow | None) -> Cells:
        """The cells of a piece. A record with more or fewer cells than the header is passed to `on_bad`, or refused."""
        names = [str(number) for number in range(len(self.header))]
        try:
            table = pa.csv.read_csv(
                pa.py_buffer(piece.data),
                pa.csv.ReadOptions(use_threads=False, block_size=len(piece.data) + 1, column_names=names),
                pa.csv.ParseOptions(
                    delimiter=self.dialect.separator,
                    quote_char='"' if self.dialect.quotes else False,
                    newlines_in_values=self.dialect.quotes,
                ),
                pa.csv.ConvertOptions(column_types=dict.fromkeys(names, pa.string())),
            )
        except pa.ArrowInvalid:
            return self._checked(piece, on_bad)
        return Cells([column.combine_chunks() for column in table.columns], piece, self.dialect)

    def _checked(self, piece: Piece, on_bad: BadRow | None) -> Cells:
        """Read a piece record by record, because it contains a bad one."""
        good = []
        for line, cells in _records(piece, self.dialect):
            wrong = next((place for place, cell in enumerate(cells) if not _is_text(cell)), None)
            if len(cells) != len(self.header):
                problem = f"{counted(len(cells), 'cell')}, but {counted(len(self.header), 'column')}"
            elif wrong is not None:
                problem = f"column '{self.header[wrong]}': {cells[wrong][:60]!a} is not {self.dialect.encoding.upper()}"
            else:
                good.append((line, cells))
                continue
            self._refuse(line, cells, problem, on_bad)
        columns = [pa.array([cells[place] for _, cells in good], pa.string()) for place in range(len(self.header))]
        return Cells(columns, piece, self.dialect, good)

    def _refuse(self, line: int, cells: Sequence[str], problem: str, on_bad: BadRow | None) -> None:
        if on_bad is None:
            raise UnreadableRow(f"{self.path}, line {line}: {problem}")
        on_bad(line, cells, problem)

    def _pieces(self, begin: int, line: int, on_bad: BadRow | None, *, size: int) -> Iterator[Piece]:
        with self.path.open("rb") as file:
            file.seek(begin)
            rest = b""
            while more := file.read(size) or rest:
                is_last = more is rest
                data = rest if is_last else rest + more
                end = self._end_of_records(data, is_last=is_last)
                if end == 0 and (is_last or len(data) > RECORD_MAX_BYTES):
                    # Skip only the line with the opening quote.
                    end = data.find(b"\n") + 1 or len(data)
                    self._refuse(line, [data[:end].decode(errors="replace").rstrip("\r\n")], NO_END, on_bad)
                    line += 1
                elif end:
                    records = data[:end].removeprefix(_BOM) if begin == 0 else data[:end]
                    piece = Piece(self._as_utf_8(records, line), line, begin + end, line + data.count(b"\n", 0, end))
                    yield piece
                    line = piece.next_line
                begin += end
                rest = data[end:]

    def _end_of_records(self, data: bytes, *, is_last: bool) -> int:
        """Where the last whole record ends; 0 for none."""
        end = len(data) if is_last else data.rfind(b"\n") + 1
        if not self.dialect.quotes or data.count(b'"', 0, end) % 2 == 0:
            return end
        # Either the last line ends inside a quoted text, or a text contains a single quote as a plain character.
        lines = [line.decode("latin-1") for line in data[:end].splitlines(keepends=True)]
        asked = 0

        def feed() -> Iterator[str]:
            nonlocal asked
            for asked, each in enumerate(lines, start=1):  # noqa: B007 - counts what the reader took
                yield each
            asked = len(lines) + 1

        whole = 0
        for _ in csv.reader(feed(), delimiter=self.dialect.separator):
            if asked > len(lines):
                break
            whole = asked
        return sum(map(len, lines[:whole]))

    def _as_utf_8(self, data: bytes, line: int) -> bytes:
        if self.dialect.encoding == "utf-8":
            return data
        try:
            return data.decode(self.dialect.encoding).encode()
        except UnicodeDecodeError as error:
            line += data.count(b"\n", 0, error.start)
            raise ValueRefused(
                f"{self.path}, line {line}: is not {self.dialect.encoding.upper()}: {error.reason}"
            ) from error


def _records(piece: Piece, dialect: Dialect) -> Iterator[tuple[int, list[str]]]:
    """Yield each record that is not empty, with its first line. Undecodable bytes become surrogates."""
    text = io.StringIO(piece.data.decode("utf-8", "surrogateescape"), newline="")
    if dialect.quotes:
        reader = csv.reader(text, delimiter=dialect.separator)
    else:
        reader = csv.reader(text, delimiter=dialect.separator, quoting=csv.QUOTE_NONE)
    line = piece.line
    for cells in reader:
        if cells:
            yield line, cells
        line = piece.line + reader.line_num


def _is_text(cell: str) -> bool:
    try:
        return cell.isascii() or bool(cell.encode())
    except UnicodeEncodeError:
        return False
