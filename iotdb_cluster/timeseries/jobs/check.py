"""Finds damage in a group's folder, for `iotdb-cluster check`."""

from collections.abc import Iterator
from dataclasses import replace

from iotdb_cluster.errors import Corruption
from iotdb_cluster.timeseries.parquet.file_health import ASIDE_FOLDER
from iotdb_cluster.timeseries.parquet.manifest import (
    MANIFEST_VERSION,
    Manifest,
    SealedFile,
    load_manifest,
    save_manifest,
)
from iotdb_cluster.timeseries.parquet.reader import load_index, verify_file
from iotdb_cluster.timeseries.schema.file import load_schema
from iotdb_cluster.types.disk import Disk


def damage_in(disk: Disk, folder: str) -> Iterator[Corruption]:
    """All damage in the manifest, the schema and the sealed files. Reads every file once.

    A folder without a manifest is empty and undamaged.
    """
    try:
        manifest = load_manifest(disk, folder)
    except Corruption as error:
        yield error
        return
    try:
        load_schema(disk, folder, None if manifest is None else manifest.schema)
    except Corruption as error:
        yield error
    for _, damage in _damaged_files(disk, folder, manifest or Manifest()):
        yield damage


def _damaged_files(disk: Disk, folder: str, manifest: Manifest) -> Iterator[tuple[SealedFile, Corruption]]:
    for file in manifest.files:
        try:
            verify_file(disk, f"{folder}/{file.folder_path}", file)
            if manifest.version == MANIFEST_VERSION:
                load_index(disk, folder, file)
        except Corruption as error:
            yield file, error


def set_aside(disk: Disk, folder: str) -> list[SealedFile]:
    """Go on without the damaged files of a group, and keep them in another folder. Return them.

    Only for a group of one member. Others would have points that this one lacks.
    """
    manifest = load_manifest(disk, folder)
    if manifest is None:
        return []
    damaged = [file for file, _ in _damaged_files(disk, folder, manifest)]
    for file in damaged:
        path = f"{folder}/{file.folder_path}"
        if disk.exists(path):
            disk.rename(path, f"{ASIDE_FOLDER}/{path}")
    if damaged:
        groups = [
            replace(group, files=tuple(file for file in group.files if file not in damaged))
            for group in manifest.storage_groups
        ]
        save_manifest(disk, folder, replace(manifest, storage_groups=tuple(groups)))
    return damaged
