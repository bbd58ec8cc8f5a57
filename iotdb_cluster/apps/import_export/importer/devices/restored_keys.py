"""Restores the tag keys that the Parquet files of `export` and `publish` name.

A path has only the values of its tags. Without the keys, the next line of a collector would decide which tag each level
of the path stands for.
"""

from collections.abc import Iterable, Sequence

from iotdb_cluster.apps.import_export.importer.devices.collector_paths import CollectorPaths
from iotdb_cluster.apps.import_export.importer.layout import listed
from iotdb_cluster.apps.import_export.importer.sources.parquet_table import ParquetTable
from iotdb_cluster.apps.import_export.importer.sources.published_table import PublishedTable
from iotdb_cluster.apps.import_export.importer.sources.table import Table
from iotdb_cluster.apps.import_export.importer.survey import ImportProfile
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.cluster.metagroup.databases.tag_keys import PathKeys, TagKeys, key_conflicts
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.sql.names import path_text
from iotdb_cluster.types.paths import check_device, split_series


def propose_tag_keys(table: Table, paths: CollectorPaths) -> list[PathKeys]:
    """Record the tag keys in a table's footer, so that later files of the import follow them.

    Returns the keys that apply to each of these paths, which differ if other keys came first.
    """
    owners = []
    for path, keys in _tag_keys_of(table):
        check_device(path)
        owners.append((path, paths.propose(split_series(path)[0], path, keys)))
    return owners


def check_tag_keys(surveys: Sequence[ImportProfile], paths: CollectorPaths) -> None:
    """Raise `ValueRefused` if a device would get other tags than its file says."""
    for survey in surveys:
        _check(survey, propose_tag_keys(survey.reader.table, paths))


def store_tag_keys(surveys: Sequence[ImportProfile], session: InternalSession) -> None:
    """Register the files' tag keys with the cluster before any row is written.

    Raises `ValueRefused` if a collector has registered other keys meanwhile.
    """
    owners: dict[PathKeys, list[tuple[str, ...]]] = {}
    for survey in surveys:
        if stated := _tag_keys_of(survey.reader.table):
            needed = TagKeys(tuple(stated)).entries_for(_devices_of(survey))
            for path, keys in sorted(needed - owners.keys()):
                owners[path, keys] = session.tag_keys(path, keys).get(path, [])
            _check(survey, [(path, owner) for path, keys in needed for owner in owners[path, keys]])


def _check(survey: ImportProfile, owners: Sequence[PathKeys]) -> None:
    if conflicts := key_conflicts(_tag_keys_of(survey.reader.table), owners, _devices_of(survey)):
        first = conflicts[0]
        raise ValueRefused(
            f"{survey.reader.layout.file}: {path_text(first.path)} has the tag keys ({listed(first.source_keys)}), but "
            f"({listed(first.target_keys)}) in the cluster or in another file, so the points would get the wrong tags. "
            'Move them as line protocol instead: see "Parquet" in docs/import.md'
        )


def _tag_keys_of(table: Table) -> list[PathKeys]:
    return sorted(table.footer.tag_keys) if isinstance(table, ParquetTable | PublishedTable) else []


def _devices_of(survey: ImportProfile) -> Iterable[str]:
    if survey.reader.columns.devices:
        return (key.device for key in survey.reader.keys)
    return (column.device for column in survey.columns)
