"""Small inputs that stand for very many values. Each case checks its result, within a cap on memory.

`python -m tests.fuzz.small_inputs CASE` runs one.
"""

import json
import struct
import sys
import tempfile
import zipfile
from pathlib import Path

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from iotdb_cluster.apps.import_export.importer.sources.containers import Spool, inputs_of
from iotdb_cluster.columns.tablets import Tablet
from iotdb_cluster.errors import PathIllegal, ValueRefused
from iotdb_cluster.server.requests.ingest.layout import stored_device
from iotdb_cluster.server.services.current.encoded_tablets import plain_tablet
from iotdb_cluster.sql.rules import CURRENT, V2020
from iotdb_cluster.sql.tokens import split
from iotdb_cluster.types.schema import DataType, Encoding
from tests.fuzz import import_files
from tests.fuzz.limits import cap_memory

MEMORY_MB = 400


def import_table(directory, columns, **options):
    rows = len(next(iter(columns.values())))
    times = pa.array(1_710_410_400_000 + 1_000 * np.arange(rows), pa.timestamp("ms", "UTC"))
    pq.write_table(pa.table({"time": times, **columns}), directory / "file", store_schema=False, **options)
    import_files.read(directory / "file", skip_bad=False)


def parquet_dictionary(directory):
    """The long string is not in the first row."""
    import_table(directory, {"note": pa.DictionaryArray.from_arrays([None, 0] + [1] * 4_000, ["a", "x" * 100_000])})


def parquet_shared_prefixes(directory):
    note = pa.chunked_array([pa.array(["x" * 100_000] * 100)] * 40)
    import_table(directory, {"note": note}, use_dictionary=False, column_encoding={"note": "DELTA_BYTE_ARRAY"})


def parquet_empty_cells(directory):
    empty = pa.nulls(50_000, pa.float64())
    import_table(directory, {"s": np.ones(50_000), **{f"s{number}": empty for number in range(1_000)}})


def zip_member_in_bzip2(directory):
    """The limit on size refuses it, or that on memory if this Python's `zipfile` unpacks such a member at once."""
    with zipfile.ZipFile(directory / "file", "w", zipfile.ZIP_BZIP2) as archive, archive.open("a", "w") as member:
        for _ in range(MEMORY_MB):
            member.write(bytes(1 << 20))
    with pytest.raises(ValueRefused, match=r"(more than 9.5 MB|MB of memory to unpack); unpack it first"):
        inputs_of("file", directory / "file", Spool(directory, 10**7, lambda done: None), "")


def encoded_tablet(_directory):
    """One block of equal differences, and one run of the value 1."""
    rows = 7_000_000
    times = struct.pack(">IIQQ", rows - 1, 0, 1, 5)
    run_head = bytes([2 * rows >> shift & 127 | (128 if shift < 21 else 0) for shift in (0, 7, 14, 21)])
    tablet = Tablet("root.g.d", ["s"], [DataType.BOOLEAN], rows, times, b"\x06\x01" + run_head + b"\x01")
    plain = plain_tablet(tablet, [Encoding.TS_2DIFF, Encoding.RLE], 0, 64 << 20)
    assert ((rows + 4).to_bytes(8), b"\x01" * rows) == (plain.times[-8:], plain.values)


def long_tokens(_directory):
    for rules, quote in [(CURRENT, "'"), (CURRENT, '"')]:
        tokens, error = split(quote * 4_000_002, rules)
        assert (None, quote * 2_000_000) == (error, tokens[0].content)
    for rules in (CURRENT, V2020):
        for text in ("`" * 4_000_002, "1s" * 2_000_000, "a${1}" * 800_000):
            assert "end" != split(text, rules)[0][0].kind


def long_quoted_device(_directory):
    with pytest.raises(PathIllegal):
        stored_device(f"root.g.`{'a.' * 4_000_000}`")


CASES = {
    case.__name__: case
    for case in (
        parquet_dictionary,
        parquet_shared_prefixes,
        parquet_empty_cells,
        zip_member_in_bzip2,
        encoded_tablet,
        long_tokens,
        long_quoted_device,
    )
}

if __name__ == "__main__":
    cap_memory(MEMORY_MB)
    with tempfile.TemporaryDirectory() as temporary:
        CASES[sys.argv[1]](Path(temporary))
    json.dump("passed", sys.stdout)
