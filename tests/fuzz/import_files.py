"""Mutated files of all formats, imported as `iotdb-cluster import` does it, into a store that accepts everything.

The property: a file is imported, or is refused with a `ClusterError`, within the memory that an upload gets. The parts
of a workbook are mutated before they are packed, because otherwise a checksum would stop most mutations.

`python -m tests.fuzz.import_files COUNT SEED` runs it alone.
"""

import gzip
import io
import json
import lzma
import re
import sys
import tempfile
import zipfile
from dataclasses import asdict
from datetime import date, time
from decimal import Decimal
from functools import partial
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from iotdb_cluster.apps.gateway.console.imports import MEMORY_MAX_MB
from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.loader import load
from iotdb_cluster.errors import ClusterError
from tests.apps.import_export.containers import changed, zipped
from tests.apps.import_export.rig import PREFIX, SAMPLES, Store
from tests.fuzz.backups import mutated_bytes
from tests.fuzz.limits import cap_memory
from tests.fuzz.outcomes import count_outcomes

ODD_WORDS = (
    b"""0 -1 99999 99999999999999 9223372036854775808 1e999 nan 0000 13 60 " "" [ { < & , ; \\ \xff \x00""".split()
)
WORKBOOK_PARTS = ["xl/workbook.xml", "xl/styles.xml", "xl/_rels/workbook.xml.rels", *["xl/worksheets/sheet1.xml"] * 4]
ZIP_METHODS = [zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED, zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA]
UNPACKED_MAX_BYTES = 10**8


class CountingStore(Store):
    def insert_table(self, table, *, device, time):
        return table.num_rows


def parquet_of_all_types():
    """Not compressed, so that mutations reach the values."""
    columns = {
        "time": pa.array([1_710_410_400_000, 1_710_411_000_000], pa.timestamp("ms", "UTC")),
        "day": [date(2024, 2, 29), None],
        "clock": [time(10), time(11)],
        "seen": pa.array([1, 2], pa.timestamp("us")),
        "span": pa.array([1, 2], pa.duration("s")),
        "price": [Decimal("1.5"), None],
        "state": ["on", "off"],
        "blob": [b"\xff", b""],
    }
    out = io.BytesIO()
    pq.write_table(pa.table(columns), out, compression="none", store_schema=False, write_statistics=False)
    return out.getvalue()


def originals():
    """The files by their kind. Each kind is chosen equally often."""
    files = {"parquet": [parquet_of_all_types()] * 8, "xlsx": [], "text": []}
    files["json"] = [b'[{"time": "2024-03-14T10:00Z", "in": {"on": true}, "list": [1, "b"]}, {"time": 1710411000}]']
    for path in sorted(filter(Path.is_file, SAMPLES.iterdir())):
        files.get(path.suffix[1:], files["text"]).append(path.read_bytes())
    return files


def mutated_text(data, chance):
    """Replace a word or a number, repeat a piece, or change some bytes."""
    words, kind = list(re.finditer(rb"\w+", data)), chance.choice(["word", "word", "repeat", "bytes"])
    if kind == "bytes" or not words:
        return mutated_bytes(data, chance)
    start, end = chance.choice(words).span()
    if kind == "word":
        return data[:start] + chance.choice(ODD_WORDS) + data[end:]
    piece = data[max(0, start - chance.randrange(8)) : end + chance.randrange(8)]
    return data[:start] + piece * chance.choice([2, 40, 1_000]) + data[end:]


def mutated_file(files, chance):
    kind = chance.choice([*files, "archive"])
    data = chance.choice(files.get(kind, files["text"]))
    if kind == "archive":
        packed = [gzip.compress(data, mtime=0), lzma.compress(data, preset=0), *files["xlsx"]]
        packed += [zipped(chance.choice(ZIP_METHODS), a=data)] * 4
        return mutated_bytes(chance.choice(packed), chance)
    if kind == "xlsx":
        return changed(data, **{chance.choice(WORKBOOK_PARTS): lambda part: mutated_text(part, chance)})
    for _ in range(chance.choice([1, 1, 3])):
        data = mutated_bytes(data, chance) if kind == "parquet" else mutated_text(data, chance)
    return data


def read(path, *, skip_bad):
    store, options = CountingStore(), ImportOptions(prefix=PREFIX)
    with open_import(
        {path.name: path}, options, "Europe/Berlin", store, skip_bad=skip_bad, unpacked_max_bytes=UNPACKED_MAX_BYTES
    ) as job:
        json.dumps([asdict(layout) for layout in job.layouts])
        load(job, store)


def run(count, seed):
    """Count the outcomes of so many mutations."""
    files = originals()
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory, "upload")

        def mutated_case(chance):
            path.write_bytes(mutated_file(files, chance))
            return partial(read, path, skip_bad=chance.random() < 0.5)

        return count_outcomes(mutated_case, count, seed, ClusterError)


if __name__ == "__main__":
    cap_memory(MEMORY_MAX_MB)
    json.dump(run(*map(int, sys.argv[1:])), sys.stdout)
