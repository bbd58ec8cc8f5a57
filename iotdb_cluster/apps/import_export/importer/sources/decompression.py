"""Decompresses files and the members of zip archives in pieces, with bounded memory.

The standard library gives an xz file any dictionary that it asks for. From a zip member in bzip2 or LZMA, it unpacks
several kilobytes of input at once, which can expand to gigabytes.
"""

import bz2
import gzip
import lzma
import struct
import zipfile
import zlib
from collections.abc import Iterator
from functools import partial
from io import BufferedIOBase
from typing import IO

_PIECE_BYTES = 1024 * 1024
DICTIONARY_MAX_BYTES = 256 * 1024 * 1024
"""The largest dictionary that an xz or LZMA archive may ask for. `xz -9` needs a quarter of this."""

_LZMA_HEAD = struct.Struct("<4xBI")
"""The header of an LZMA member of a zip archive.

After a version and a length, it has three parameters in one byte, and the size of the dictionary.
"""
_XZ_MAGIC = b"\xfd7zXZ\0"

Stream = IO[bytes] | BufferedIOBase


class DictionaryTooLarge(ValueError):
    """An xz or LZMA archive would need too much memory to unpack."""

    def __init__(self) -> None:
        super().__init__(f"its dictionary is larger than {DICTIONARY_MAX_BYTES >> 20} MB, so unpack it first")


def _pieces_of(file: Stream) -> Iterator[bytes]:
    return iter(partial(file.read, _PIECE_BYTES), b"")


def gzip_chunks(file: IO[bytes]) -> Iterator[bytes]:
    with gzip.GzipFile(fileobj=file) as unpacked:
        yield from _pieces_of(unpacked)


def bzip2_chunks(file: IO[bytes]) -> Iterator[bytes]:
    with bz2.BZ2File(file) as unpacked:
        yield from _pieces_of(unpacked)


def xz_chunks(file: IO[bytes]) -> Iterator[bytes]:
    """Unpack an xz file in chunks. A file may have several streams, with zeros between them."""
    while file.read(len(_XZ_MAGIC)) == _XZ_MAGIC:
        file.seek(-len(_XZ_MAGIC), 1)
        decompressor = lzma.LZMADecompressor(lzma.FORMAT_XZ, DICTIONARY_MAX_BYTES + _PIECE_BYTES)
        try:
            yield from _lzma_chunks(decompressor, file)
        except lzma.LZMAError as error:
            if "memory" in str(error).lower():
                raise DictionaryTooLarge from error
            raise
        if not decompressor.eof:
            raise EOFError("the file ends early")
        file.seek(-len(decompressor.unused_data), 1)
        while (byte := file.read(1)) == b"\0":
            pass
        file.seek(-len(byte), 1)


def member_chunks(archive: zipfile.ZipFile, name: str) -> Iterator[bytes]:
    info = archive.getinfo(name)
    if info.compress_type not in (zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA):
        with archive.open(info) as unpacked:
            yield from _pieces_of(unpacked)
        return
    missing_bytes, checksum = info.file_size, 0
    with archive.open(_as_stored(info)) as packed:
        chunks = bzip2_chunks(packed) if info.compress_type == zipfile.ZIP_BZIP2 else _lzma_member_chunks(packed, info)
        for chunk in chunks:
            # An LZMA member need not mark its end, so the decompressor may give some bytes too many.
            wanted = chunk[:missing_bytes]
            missing_bytes -= len(wanted)
            checksum = zlib.crc32(wanted, checksum)
            yield wanted
            if not missing_bytes:
                break
    if missing_bytes or checksum != info.CRC:
        raise zipfile.BadZipFile(f"{name} has a wrong size or checksum")


def _as_stored(info: zipfile.ZipInfo) -> zipfile.ZipInfo:
    """Describe a member as uncompressed, so that `zipfile` returns its compressed bytes and checks no checksum."""
    stored = zipfile.ZipInfo(info.orig_filename)
    stored.header_offset, stored.flag_bits = info.header_offset, info.flag_bits
    stored.compress_size = stored.file_size = info.compress_size
    return stored


def _lzma_member_chunks(packed: Stream, info: zipfile.ZipInfo) -> Iterator[bytes]:
    parameters, dictionary_bytes = _LZMA_HEAD.unpack(packed.read(_LZMA_HEAD.size))
    # No match can reach further back than the member is long.
    dictionary_bytes = min(dictionary_bytes, info.file_size)
    if dictionary_bytes > DICTIONARY_MAX_BYTES:
        raise DictionaryTooLarge
    bits = {"lc": parameters % 9, "lp": parameters // 9 % 5, "pb": parameters // 45}
    filters = [{"id": lzma.FILTER_LZMA1, "dict_size": dictionary_bytes, **bits}]
    return _lzma_chunks(lzma.LZMADecompressor(lzma.FORMAT_RAW, filters=filters), packed)


def _lzma_chunks(decompressor: lzma.LZMADecompressor, packed: Stream) -> Iterator[bytes]:
    """Unpack an LZMA stream in chunks, until the stream or the input ends."""
    while not decompressor.eof:
        data = packed.read(_PIECE_BYTES) if decompressor.needs_input else b""
        if decompressor.needs_input and not data:
            return
        yield decompressor.decompress(data, _PIECE_BYTES)
