"""Stops the writing of a Parquet file whose footer would exhaust the memory.

A writer keeps an entry for each column of each row group until the file ends, even if all its cells are empty. With
thousands of columns and many rows, these entries take gigabytes. The kernel might then kill a node on the same machine.
"""

from collections.abc import Iterable, Iterator

import pyarrow as pa

from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.system.machine_memory import read_memory
from iotdb_cluster.types.helpers.sizes import MIB

ENTRY_BYTES = 700
HARMLESS_BYTES = 64 * MIB
"""A footer up to this size never stops a command, because it cannot be the cause of a memory shortage."""


def while_footer_fits(row_groups: Iterable[pa.Table], remedy: str) -> Iterator[pa.Table]:
    """Yield the row groups of one Parquet file unchanged, while estimating the size of the file's footer.

    Raise `CommandRefused` before the footer would use up the machine's spare memory.
    """
    footer_bytes = 0
    rows = 0
    for table in row_groups:
        footer_bytes += ENTRY_BYTES * table.num_columns
        # Closing the file copies the footer.
        if footer_bytes > HARMLESS_BYTES and (memory := read_memory()).spare_mb < footer_bytes // MIB:
            raise CommandRefused(
                f"a Parquet file with {table.num_columns:,} columns needs {footer_bytes // MIB} MB of memory after "
                f"{rows:,} rows, and this machine has only {memory.available_mb} MB left: {remedy}"
            )
        rows += len(table)
        yield table
