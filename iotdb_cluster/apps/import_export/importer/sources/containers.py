"""Tells files apart by their first bytes, and unpacks archives and pipes into a temporary directory."""

import fnmatch
import gzip
import re
import struct
import sys
import zipfile
import zlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from io import BufferedIOBase
from itertools import count, islice
from pathlib import Path
from typing import IO

from iotdb_cluster.apps.import_export.importer.layout import listed, printable, shown
from iotdb_cluster.apps.import_export.importer.sources.memory_limit import limited_memory
from iotdb_cluster.errors import MalformedInput, ValueRefused
from iotdb_cluster.system.lookups import files_below
from iotdb_cluster.types.helpers.sizes import size_text
from iotdb_cluster.types.messages.remedies import NO_TSFILES

TEXT, PARQUET, WORKBOOK = "text", "Parquet", "Excel workbook"
STANDARD_INPUT = Path("-")

CHUNK_BYTES = 1024 * 1024
WORKBOOK_PART = "xl/workbook.xml"

_DEPTH_MAX = 3
_MEMBERS_MAX = 10_000
_TSFILE = re.compile(rb"TsFile(?:[\x03-\x08]|00000\d|v0\.8)")
"""The start of a TsFile: the magic string and the version of the format.

The version tells it from a CSV heading that begins with that word.
"""
_LZMA_ERROR: type[Exception] = import_module("lzma").LZMAError if find_spec("_lzma") else EOFError
"""A Python that was compiled by hand often lacks `lzma` and `bz2`, so only files that need them may depend on them."""
DAMAGE = (
    zipfile.BadZipFile,
    gzip.BadGzipFile,
    zlib.error,
    _LZMA_ERROR,
    EOFError,
    RuntimeError,
    ValueError,
    OverflowError,
    struct.error,
)
"""The exceptions that the readers of archives raise for a bad file.

A zip archive with a password or an unknown method gives `RuntimeError`.
"""


@dataclass(frozen=True, slots=True)
class Input:
    """One input of an import, unpacked to a path that can be read any number of times."""

    name: str
    path: Path
    kind: str
    archives: tuple[str, ...] = ()
    """The formats of the archives that the file was packed in, such as `gzip`, from the inside out."""


class Spool:
    """A temporary directory for unpacked and converted files."""

    def __init__(self, directory: Path, unpacked_max_bytes: int, on_bytes: Callable[[int], None]) -> None:
        self.directory = directory
        self._max_bytes = unpacked_max_bytes
        self._on_bytes = on_bytes
        self._unpacked_bytes = self._written_bytes = 0
        self._numbers = count()

    def new_path(self) -> Path:
        return self.directory / str(next(self._numbers))

    def write(self, chunks: Iterable[bytes]) -> Path:
        path = self.new_path()
        with path.open("wb") as file:
            for chunk in chunks:
                self._written_bytes += file.write(chunk)
                self._on_bytes(self._written_bytes)
        return path

    def count_unpacked(self, name: str, size: int) -> None:
        """Add `size` to the unpacked bytes.

        Raises `ValueRefused` beyond the limit, because a small archive could fill the disk.
        """
        self._unpacked_bytes += size
        if self._unpacked_bytes > self._max_bytes:
            raise ValueRefused(
                f"{name}: unpacks to more than {size_text(self._max_bytes)}; unpack it first, or raise --max-unpacked"
            )

    def unpack(self, name: str, chunks: Iterable[bytes]) -> Path:
        def counted() -> Iterator[bytes]:
            for chunk in chunks:
                self.count_unpacked(name, len(chunk))
                yield chunk

        return self.write(counted())


def chunks_of(file: IO[bytes] | BufferedIOBase) -> Iterator[bytes]:
    return iter(partial(file.read, CHUNK_BYTES), b"")


def _bzip2_chunks(file: IO[bytes]) -> Iterator[bytes]:
    import bz2

    return chunks_of(bz2.BZ2File(file))


def _xz_chunks(file: IO[bytes]) -> Iterator[bytes]:
    """Unpack all streams of an xz file. `lzma.open` would silently stop at the zeros that may stand between them."""
    import lzma

    decompressor = lzma.LZMADecompressor()
    for chunk in chunks_of(file):
        data = chunk.lstrip(b"\0") if decompressor.eof else chunk
        while data or not (decompressor.eof or decompressor.needs_input):
            decompressor = lzma.LZMADecompressor() if decompressor.eof else decompressor
            yield decompressor.decompress(data, CHUNK_BYTES)
            data = decompressor.unused_data.lstrip(b"\0")
    if not decompressor.eof:
        raise EOFError("the file ends early")


_COMPRESSED: list[tuple[str, bytes, Callable[[IO[bytes]], Iterator[bytes]]]] = [
    ("gzip", rb"\x1f\x8b", lambda file: chunks_of(gzip.GzipFile(fileobj=file))),
    ("bzip2", rb"BZh[1-9]1AY&SY", _bzip2_chunks),
    ("xz", rb"\xfd7zXZ\0", _xz_chunks),
]


def inputs_of(name: str, path: Path, spool: Spool, member: str) -> list[Input]:
    """List the files that a path stands for, unpacking any archives.

    `member` is a pattern for the files in the outermost zip archive.
    """
    if path == STANDARD_INPUT:
        path = spool.write(chunks_of(sys.stdin.buffer))
    elif path.is_dir():
        return [Input(name, path, PARQUET)]
    elif not path.is_file():
        with path.open("rb") as pipe:
            path = spool.write(chunks_of(pipe))
    try:
        with limited_memory(name, "unpack it first"):
            found = list(islice(_unpacked(printable(name), path, spool, member, ()), _MEMBERS_MAX + 1))
    except ModuleNotFoundError as error:
        raise ValueRefused(f"{name}: this Python lacks the module {error.name} for it; unpack it first") from error
    except (*DAMAGE, OSError) as error:
        if isinstance(error, OSError) and error.errno is not None and error.filename is not None:
            raise
        raise MalformedInput(f"{name}: cannot be unpacked: {printable(str(error)[:200])}") from error
    if len(found) > _MEMBERS_MAX:
        raise ValueRefused(f"{name}: its archives have more than {_MEMBERS_MAX:,} files in all; unpack it first")
    return found


def _unpacked(name: str, path: Path, spool: Spool, member: str, archives: tuple[str, ...]) -> Iterator[Input]:
    if len(archives) > _DEPTH_MAX:
        raise ValueRefused(f"{name}: has more than {_DEPTH_MAX} archives inside each other; unpack it first")
    with path.open("rb") as file:
        head = file.read(16)
    for kind, magic, decompressed in _COMPRESSED:
        if re.match(magic, head):
            with path.open("rb") as file:
                inner = spool.unpack(name, decompressed(file))
            yield from _unpacked(name, inner, spool, member, (kind, *archives))
            return
    if head.startswith((b"PK\3\4", b"PK\5\6")):
        yield from _members(name, path, spool, member, archives)
    elif head.startswith(b"\xd0\xcf\x11\xe0"):
        raise ValueRefused(f"{name}: is an old or encrypted Excel workbook; save it as .xlsx or CSV")
    elif _TSFILE.match(head):
        raise ValueRefused(f"{name}: {NO_TSFILES}")
    else:
        is_parquet = head.startswith(b"PAR1") or name.lower().endswith(".parquet")
        yield Input(name, path, PARQUET if is_parquet else TEXT, archives)


def _members(name: str, path: Path, spool: Spool, member: str, archives: tuple[str, ...]) -> Iterator[Input]:
    with zipfile.ZipFile(path) as archive:
        names = archive.namelist()
        if WORKBOOK_PART in names:
            spool.count_unpacked(name, sum(each.file_size for each in archive.infolist()))
            yield Input(name, path, WORKBOOK, archives)
            return
        if "META-INF/manifest.xml" in names or "[Content_Types].xml" in names:
            raise ValueRefused(f"{name}: is an office document of another kind than .xlsx; save it as .xlsx or CSV")
        names = sorted({each for each in names if not each.endswith("/") and not is_hidden(each.split("/"))})
        chosen = [each for each in names if each == member or fnmatch.fnmatch(each, member or "*")]
        if not 0 < len(chosen) <= _MEMBERS_MAX:
            raise ValueRefused(
                f"{name}: has {len(chosen)} files like '{shown(member or '*')}'; pass a --member that matches 1 to "
                f"{_MEMBERS_MAX:,} of its files: {listed(names) or 'it has none'}"
            )
        for each in chosen:
            with archive.open(each) as file:
                inner = spool.unpack(name, chunks_of(file))
            yield from _unpacked(f"{name}/{printable(each)}", inner, spool, "", ("zip", *archives))


def data_files_below(directory: Path) -> list[Path]:
    """List the files that the import of a directory reads. Raises `OSError` if any part of it cannot be examined."""
    return files_below(directory, follows_links=True, skips=lambda name: is_hidden([name]))


def is_hidden(parts: Iterable[str]) -> bool:
    """True for the path of a file that systems put beside the data, such as `_SUCCESS` and `.DS_Store`."""
    return any(re.match(r"\.[^.]|__MACOSX$|lost\+found$|_[A-Za-z_]+$|_(committed|started)_", part) for part in parts)
