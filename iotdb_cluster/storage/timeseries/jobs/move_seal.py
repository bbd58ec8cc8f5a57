"""Encodes the *seal* of a move: the final list of its files, after the source has stopped taking writes.

Writers wait while the seal is written. So it has only the changes since the *record*, the earlier list of the files.

The bytes are a manifest with the databases, the deletions and the files that the record lacks. If its `context` is
empty, it needs no record. Otherwise `context` is the SHA-256 of the record, followed by runs of `u32 count | u8 is_kept
| i64 clean`, big-endian. They cover the files of the record in their order. A run gives its files a new `clean`, the
number of the last deletion applied to them, because each plan of a copy numbers the deletions anew.
"""

import hashlib
import struct
from collections.abc import Iterator
from dataclasses import replace
from functools import lru_cache
from itertools import groupby, islice

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.parquet.manifest import MANIFEST_VERSION, OLDEST_FIRST, DataFile, Manifest

_DIGEST_BYTES = 32
_RUN = struct.Struct(">I?q")


def encode_seal(content: MoveContent, record: bytes) -> bytes:
    """Encode the final content of a move as its changes since `record`, the encoded earlier content.

    If the record is empty or damaged, list all files instead.
    """
    try:
        recorded = MoveContent.decode(record).files
    except MalformedInput:
        return content.encode()
    new = {(file.database, file.digest): file for file in content.files}
    fates: list[tuple[bool, int]] = []
    for file in recorded:
        sealed = new.get((file.database, file.digest))
        if sealed is not None and sealed == file.with_clean(sealed.clean):
            del new[file.database, file.digest]
            fates.append((True, sealed.clean))
        else:
            fates.append((False, 0))
    runs = b"".join(_RUN.pack(len(list(run)), *fate) for fate, run in groupby(fates))
    databases = tuple(
        replace(database, files=tuple(file for file in database.files if (file.database, file.digest) in new))
        for database in content.databases
    )
    context = hashlib.sha256(record).digest() + runs
    return replace(content.as_manifest(), context=context, databases=databases, version=MANIFEST_VERSION).encode()


@lru_cache(4)
def decode_seal(seal: bytes, record: bytes) -> MoveContent:
    """Return the final content of a move, from the result of `encode_seal` and the earlier content `record`.

    Raise `MalformedInput` if the seal is damaged, or was made for another record. The result is cached, because several
    steps read each seal.
    """
    changes = Manifest.decode(seal)
    files = {database.path: list(database.files) for database in changes.databases}
    for file in _kept_files(changes.context, record) if changes.context else ():
        if file.database not in files:
            raise MalformedInput(f"a seal keeps a file of {file.database}, but not that database")
        files[file.database].append(file)
    databases = [replace(each, files=tuple(sorted(files[each.path], key=OLDEST_FIRST))) for each in changes.databases]
    return MoveContent(changes.covered, tuple(databases), changes.deletions, format=changes.format)


def _kept_files(context: bytes, record: bytes) -> Iterator[DataFile]:
    digest, packed = context[:_DIGEST_BYTES], context[_DIGEST_BYTES:]
    if digest != hashlib.sha256(record).digest() or len(packed) % _RUN.size:
        raise MalformedInput("a seal was made for another record")
    recorded = MoveContent.decode(record).files
    runs = list(_RUN.iter_unpack(packed))
    if sum(count for count, _, _ in runs) != len(recorded):
        raise MalformedInput("a seal does not cover the files of its record")
    remaining = iter(recorded)
    for count, is_kept, clean in runs:
        run = list(islice(remaining, count))
        if is_kept:
            yield from (file.with_clean(clean) for file in run)
