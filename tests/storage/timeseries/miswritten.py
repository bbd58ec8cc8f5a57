"""Gives a data file wrong content under right checksums, as a faulty writer would."""

import re
from dataclasses import replace

import pyarrow as pa
import pyarrow.parquet as pq

from iotdb_cluster.storage.timeseries.parquet.format import Fill
from iotdb_cluster.storage.timeseries.parquet.manifest import save_manifest
from iotdb_cluster.storage.timeseries.parquet.writer import Checksums
from tests.storage.timeseries.manifests import load_manifest


def wrong_footer(data):
    return data.replace(b'"fills"', b'"fails"')


def wrong_page(data):
    """The last byte of the last column in the last row group."""
    metadata = pq.read_metadata(pa.BufferReader(data))
    chunk = metadata.row_group(metadata.num_row_groups - 1).column(metadata.num_columns - 1)
    end = (chunk.dictionary_page_offset or chunk.data_page_offset) + chunk.total_compressed_size
    return data[: end - 1] + bytes([data[end - 1] ^ 1]) + data[end:]


def wrong_fill(data):
    """The rows can be read, but queries would skip the first column."""
    return re.sub(rb'(?<="fills": \[").', Fill.NONE.encode(), data)


MISTAKES = [wrong_footer, wrong_page, wrong_fill]


def miswrite(disk, directory, database, mistake):
    """Change the newest file of a database in a closed store, and return it."""
    manifest = load_manifest(disk, directory)
    (content,) = (each for each in manifest.databases if each.path == database)
    *others, file = content.files
    path = f"{directory}/{file.directory_path}"
    data = mistake(disk.read(path))
    assert data != disk.read(path)
    disk.write_durably(path, data)
    checksums = Checksums()
    checksums.add(data)
    digest = checksums.digest(file.rows, file.min_time, file.max_time)
    file = replace(file, size=checksums.size, digest=digest, block_checks=checksums.blocks)
    databases = [replace(each, files=(*others, file)) if each is content else each for each in manifest.databases]
    save_manifest(disk, directory, replace(manifest, databases=tuple(databases)))
    return file
