"""Writes the rows of workbooks and JSON as CSV, so that their layout is found like that of a CSV file."""

import csv
import io
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from iotdb_cluster.apps.import_export.importer.sources.containers import CHUNK_BYTES, Spool


def csv_chunks(rows: Iterable[Sequence[str]], spool: Spool, name: str) -> Iterator[bytes]:
    """Write rows as chunks of CSV.

    The output counts against the limit on unpacked bytes, because sparse rows can be far larger as CSV.
    """
    out = io.StringIO()
    writer = csv.writer(out)
    for row in chain(rows, [None]):
        if row is not None:
            writer.writerow(row)
        if row is None or out.tell() > CHUNK_BYTES:
            spool.count_unpacked(name, out.tell())
            yield out.getvalue().encode(errors="surrogatepass")
            out.seek(0)
            out.truncate()
