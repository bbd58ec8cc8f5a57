"""Recognises line protocol, and cuts it into pieces of whole lines for one database."""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import numpy as np

from iotdb_cluster.apps.import_export.importer.fates import Fate, Fates
from iotdb_cluster.apps.import_export.importer.sources import csv_table
from iotdb_cluster.apps.import_export.importer.sources.text_file import line_count
from iotdb_cluster.errors import MalformedInput

_STATEMENT = re.compile(
    rb"^(?:# CONTEXT-(DATABASE|RETENTION-POLICY):([^\n]*)|CREATE (?:DATABASE|RETENTION POLICY) [^=\n]*)(?:\n|\Z)",
    re.MULTILINE,
)
"""The lines that InfluxDB's export puts between the points."""
_EXPORT_TITLE = b"# INFLUXDB EXPORT"
_BEGINNING = re.compile(
    rb'\s*(?:[^ \\{]|\\.)++ +(?:[^,= \\]|\\.)++=(?:"|(?:[-+.\dtTfF]|(?i:nan|inf))[\w.+-]*(?:,|\s|$))'
)
_KEY = rb"(?:[^,= \n\\]++|\\[,= ]?+)++="
_OPEN_STRING = rb'"(?:[^"\\]++|\\.)*+'
_FIELD = rb'%b(?:%b"|[^",= \r\n]++)' % (_KEY, _OPEN_STRING)
_LINE_WITH_STRING = re.compile(
    rb'^(?=[^\n"]*+") *+(?!#)(?:[^ \n\\]++|\\[,= ]?+)++ ++(?>(?:%b,)*)(?:%b(?: +-?[0-9]+)? *\r?$|(?P<open>%b%b\Z))'
    % (_FIELD, _FIELD, _KEY, _OPEN_STRING),
    re.MULTILINE | re.DOTALL,
)
"""Matches a whole line that has a quote, or a line whose string is still open at the end of the text.

Quotes in names and tags open no string.
"""
_LINES_LOOKED_AT = 50


class LineChunk(NamedTuple):
    """Consecutive whole lines of a file that all go to one database and retention policy."""

    data: bytes
    start: int
    """The position of the first byte in the file."""
    lines_before: int
    database: str
    policy: str


class Pieces:
    """Cuts a file into chunks of lines in one pass, and counts the lines that hold no points."""

    def __init__(self, path: Path, name: str, size: int) -> None:
        self.fates: Fates = Counter()
        """The counts of the statements, comments and blank lines so far."""
        self.line_count = 0
        self.has_export_title = False
        self._path = path
        self._name = name
        self._size = size

    def __iter__(self) -> Iterator[LineChunk]:
        context = {b"DATABASE": "", b"RETENTION-POLICY": ""}
        for start, data, joined in self._chunks():
            self.has_export_title |= data.startswith(_EXPORT_TITLE)
            has_statements = b"# CONTEXT-" in joined or b"CREATE " in joined
            at = 0
            for statement in [*(_STATEMENT.finditer(joined) if has_statements else ()), None]:
                end = statement.start() if statement else len(data)
                lines = data[at:end]
                count = line_count(lines)
                skipped = _skipped_lines(joined[at:end])
                if skipped.total() < count:
                    yield LineChunk(lines, start + at, self.line_count, *context.values())
                self.fates.update(skipped)
                self.line_count += count
                if statement:
                    at = statement.end()
                    self.fates[Fate.HEADER] += 1
                    self.line_count += 1
                    if statement[1]:
                        context[statement[1]] = statement[2].decode(errors="replace").strip()

    def _chunks(self) -> Iterator[tuple[int, bytes, bytes]]:
        """Yield the file in chunks of whole lines. Raises `MalformedInput` if a line is too long for a chunk.

        Each chunk comes as its position, its bytes, and its bytes with blanks for the line breaks in strings.
        """
        with self._path.open("rb") as file:
            file.seek(csv_table.start_of_line(self._path, 1))
            rest = b""
            # A collector may append to the file, so only its first size is read.
            while data := rest + (more := file.read(max(0, min(csv_table.PIECE_BYTES, self._size - file.tell())))):
                is_last = not more or file.tell() >= self._size
                is_too_long = len(data) > csv_table.RECORD_MAX_BYTES
                end = len(data) if is_last else data.rfind(b"\n") + 1
                if is_too_long and not end:
                    raise MalformedInput(f"{self._name}, line {self.line_count + 1}: {csv_table.TOO_LONG}")
                joined = joined_lines(data[:end], may_continue=not is_last and not is_too_long)
                rest = data[len(joined) :]
                yield file.tell() - len(data), data[: len(joined)], joined


def joined_lines(text: bytes, *, may_continue: bool) -> bytes:
    """Replace the line breaks inside strings by blanks. If the text `may_continue`, an unfinished line is cut off."""

    def joined(line: re.Match[bytes]) -> bytes:
        if line["open"]:
            return b"" if may_continue else line[0]
        return line[0].replace(b"\n", b" ")

    return _LINE_WITH_STRING.sub(joined, text) if b'"' in text else text


def _skipped_lines(text: bytes) -> Fates:
    """Count the comments and the blank lines. Only lines whose first byte is at most that of `#` need a closer look."""
    data = np.frombuffer(text, np.uint8)
    starts = np.append(0, np.flatnonzero(data[:-1] == ord("\n")) + 1)[: len(data)]
    signs = Counter(
        text[start : text.find(b"\n", start) + 1 or None].lstrip()[:1]
        for start in starts[data[starts] <= ord("#")].tolist()
    )
    return Counter({Fate.COMMENT: signs[b"#"], Fate.BLANK: signs[b""]})


def is_line_protocol(head: Sequence[str]) -> bool:
    """True for an export of InfluxDB, or if at least half of the first lines look like `name field=value`.

    In the second case, the first line that is not a comment, a statement or blank must also contain `=`.
    """
    text = "".join(head).encode(errors="surrogateescape")
    if text.startswith((_EXPORT_TITLE, b"# DDL\n", b"# DML\n")):
        return True
    text = _STATEMENT.sub(b"", _LINE_WITH_STRING.sub(lambda line: line[0].replace(b"\n", b" "), text))
    lines = [line for line in text.split(b"\n") if line.lstrip()[:1] not in b"#"][:_LINES_LOOKED_AT]
    count = sum(_BEGINNING.match(line) is not None for line in lines)
    # A table would begin with a line of headings.
    return count > 0 and 2 * count >= len(lines) and b"=" in lines[0]
