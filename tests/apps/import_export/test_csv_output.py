"""CSV is written in chunks of a bounded size."""

import pyarrow as pa

from iotdb_cluster.apps.import_export.csv_output import SLICE_BYTES, csv_of


def test_a_table_of_long_strings_gives_several_chunks_with_all_its_rows():
    notes = [f"{row}".ljust(100_000, "x") for row in range(100)]
    table = pa.table({"note": notes})
    chunks = list(csv_of(table.schema, iter([table])))
    assert [f'"{note}"' for note in ["note", *notes]] == b"".join(chunks).decode().splitlines()
    assert max(map(len, chunks)) <= SLICE_BYTES
