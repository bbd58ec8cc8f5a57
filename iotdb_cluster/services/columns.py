"""The columns of a tablet as both client ports receive them."""

import struct

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.schema import WIDTH_BYTES, DataType

_LENGTH = struct.Struct(">i")


def column_end(values: bytes, start: int, data_type: DataType, rows: int) -> int:
    """Where a column of `rows` values ends; beyond `values` if bytes are missing."""
    width = WIDTH_BYTES.get(data_type)
    if width is not None:
        return start + width * rows
    end = start
    for _ in range(rows):
        if end + 4 > len(values):
            return end + 4
        length = int(_LENGTH.unpack_from(values, end)[0])
        if length < 0:
            raise MalformedInput(f"a text of {length} bytes")
        end += 4 + length
        if end > len(values):
            return end
    return end
