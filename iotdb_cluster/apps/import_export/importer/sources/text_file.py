"""Checks the encoding of a text file, and rewrites the few files that are not plain UTF-8 with line feeds."""

import codecs
import re
from collections.abc import Callable, Iterator
from itertools import chain, count
from pathlib import Path

import numpy as np

from iotdb_cluster.apps.import_export.importer.layout import Layout, shown
from iotdb_cluster.apps.import_export.importer.sources.containers import CHUNK_BYTES, Spool, chunks_of
from iotdb_cluster.apps.import_export.importer.times.zone_doubts import mentions_in
from iotdb_cluster.errors import ValueRefused

UTF_8 = "utf-8"
HEAD_BYTES = 256 * 1024
_TOP_LINES = 400

_MARKS = {
    codecs.BOM_UTF8: UTF_8,
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}
_COMMON_ENCODINGS = ("cp1252", "cp1250", "cp1251", "cp1254", "gb18030", "shift_jis")
"""The encodings in which Windows saves text in Western and Central Europe, Russia, Turkey, China and Japan."""
_BAD_BYTE = re.compile("[\ud800-\udfff]")
_WORD = re.compile(r"[^\s,;|\"]{0,12}[\udc80-\udcff][^\s,;|\"]{0,12}")
"""Matches a word with a byte that is not UTF-8."""
_CONTROL = re.compile(rb"[\0-\x08\x0e-\x19]")
_HEADER = re.compile(rb'(?:(?!\0*+"?\d)[^\n]*+\n){1,400}+\0*+(?="?\d)')
"""The lines above the first one that begins with a digit."""
_PADDING = re.compile(rb"(?<!\0)\0++(?=[\r\n])|(?<=\n)\0++")
_STRING_OR_LEADING_MARK = re.compile(rb'("[^"]*+")|(?<![^\n])(?:\xef\xbb\xbf)+')
_LINE_RANGE = re.compile(r"\s*([0-9]{1,18})(-([0-9]{0,18}))?\s*")


class UnknownEncoding(ValueRefused):
    """The refusal of a text that is not UTF-8, and whose encoding neither an option nor a byte order mark names."""


def as_utf_8(path: Path, layout: Layout, spool: Spool) -> Path:
    """Return the file itself, or a copy in UTF-8 with line feeds in which the skipped lines are empty.

    It also sets the encoding of the layout: that of a byte order mark, or else the given one, or else UTF-8.
    """
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
    marked = next((encoding for mark, encoding in _MARKS.items() if head.startswith(mark)), "")
    if not (marked or layout.encoding):
        _check_utf_8(path, head, layout.file)
    layout.encoding = marked or encoding_named(layout.encoding or UTF_8)
    if layout.encoding != UTF_8 or (b"\r" in head and b"\n" not in head):
        path = spool.write(_decoded(path, layout))
    if b"\0" in head:
        path = _with_unpadded_header(path, spool)
    if _has_inner_marks(path):
        path = rewritten(path, spool, lambda lines: _STRING_OR_LEADING_MARK.sub(rb"\1", lines))
    return _without_lines(path, layout, spool) if layout.skip_lines else path


def line_count(text: bytes) -> int:
    """Count the lines. The last one need not end with a line feed."""
    ends = int(np.count_nonzero(np.frombuffer(text, np.uint8) == ord("\n")))
    return ends + (text[-1:] not in b"\n")


def is_utf_8(text: str) -> bool:
    """True unless a text that was decoded with `surrogateescape` had bytes that are not UTF-8."""
    return text.isascii() or _BAD_BYTE.search(text) is None


def rewritten(path: Path, spool: Spool, change: Callable[[bytes], bytes]) -> Path:
    """Make a copy of a file by applying `change` to chunks of whole lines."""
    with path.open("rb") as file:
        return spool.write(change(chunk + file.readline(CHUNK_BYTES)) for chunk in chunks_of(file))


def _unpadded(head: bytes) -> bytes:
    """Remove the zero bytes with which some loggers pad their header.

    Zero bytes in a row stay, because they show that the row is damaged.
    """
    header = _HEADER.match(head)
    return head if header is None else _PADDING.sub(b"", header[0]) + head[header.end() :]


def _with_unpadded_header(path: Path, spool: Spool) -> Path:
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
        unpadded = _unpadded(head)
        return path if unpadded == head else spool.write(chain([unpadded], chunks_of(file)))


def _has_inner_marks(path: Path) -> bool:
    """True if a file has byte order marks after its start.

    A logger that reopens its file for each row may write one each time.
    """
    with path.open("rb") as file:
        file.seek(len(codecs.BOM_UTF8))
        return any(codecs.BOM_UTF8 in chunk + file.readline(CHUNK_BYTES) for chunk in chunks_of(file))


def encoding_named(encoding: str) -> str:
    """Return the standard name of the encoding that `--encoding` names. Raises `ValueRefused`."""
    try:
        "".encode(encoding)
    except (LookupError, ValueError) as error:
        raise ValueRefused(f"--encoding {shown(encoding)}: there is none of that name; try utf-8 or cp1252") from error
    return codecs.lookup(encoding).name


def _check_utf_8(path: Path, head: bytes, name: str) -> None:
    """Raise `ValueRefused` unless a whole file is text in UTF-8. The message shows a word in the common encodings."""
    beginning = _unpadded(head)[:1024]
    if len(_CONTROL.findall(beginning)) > len(beginning) // 50 + 1:
        raise ValueRefused(
            f"{name}: is none of CSV, JSON, line protocol, .xlsx and Parquet, and no gzip or zip archive of them. If "
            "it is UTF-16 without a byte order mark, pass --encoding 'utf-16-le' or --encoding 'utf-16-be'"
        )
    line = 1
    with path.open(encoding=UTF_8, errors="surrogateescape") as file:
        while text := file.read(CHUNK_BYTES):
            if not is_utf_8(text) and (found := _WORD.search(text)):
                word = found[0].encode(errors="surrogateescape")
                choices = [f"--encoding '{each}' ({shown(word.decode(each, 'replace'))})" for each in _COMMON_ENCODINGS]
                line += text.count("\n", 0, found.start())
                raise UnknownEncoding(
                    f"{name}, line {line}: is not UTF-8. Pass the encoding in which its text is right, such as "
                    f"{', '.join(choices)}. If only some lines are damaged, pass --encoding '{UTF_8}'. "
                    "Nothing was written"
                )
            line += text.count("\n")


def _decoded(path: Path, layout: Layout) -> Iterator[bytes]:
    with path.open(encoding=layout.encoding, newline="") as file:
        try:
            text = file.read(CHUNK_BYTES)
            line_end = "\n" if "\n" in text else "\r"
            while text:
                yield text.replace(line_end, "\n").encode()
                text = file.read(CHUNK_BYTES)
        except UnicodeError as error:
            raise ValueRefused(f"{layout.file}: is not {layout.encoding}; pass its --encoding") from error


def _without_lines(path: Path, layout: Layout, spool: Spool) -> Path:
    """Make a copy in which the lines of `--skip-lines` are empty, so that the other lines keep their numbers."""
    lines = layout.skip_lines
    skipped = []
    for part in lines.split(","):
        found = _LINE_RANGE.fullmatch(part)
        if found is None or (not found[2] and "," in lines):
            raise ValueRefused(
                f"--skip-lines {shown(lines)}: pass a number of lines at the top, or ranges as in 3-4,90-"
            )
        skipped.append(range(int(found[1]), int(found[3] or 2**62) + 1) if found[2] else range(1, int(found[1]) + 1))
    # The lines at the top may state the zone of the rows that remain.
    with path.open("rb") as file:
        top = enumerate(file.read(HEAD_BYTES).decode(errors="replace").split("\n")[:_TOP_LINES], 1)
    layout.zone_mentions = mentions_in([line for number, line in top if any(number in each for each in skipped)])
    numbers = count(1)

    def emptied(chunk: bytes) -> bytes:
        numbered = zip(chunk.splitlines(keepends=True), numbers, strict=False)
        kept = [None if any(number in each for each in skipped) else line for line, number in numbered]
        layout.emptied_lines += kept.count(None)
        return b"".join(line or b"\n" for line in kept)

    return rewritten(path, spool, emptied)
