"""The bytes by which a node tells another one below which series a device would lie."""

import pytest

from iotdb_cluster.protocol.wire.binary_writers import writer_of
from iotdb_cluster.protocol.wire.idl import MIRRORED
from iotdb_cluster.server.services.convert import refused_rows
from iotdb_cluster.types.messages.old_wording import below_series


@pytest.mark.parametrize(
    ("names_series", "field"), [(False, ""), (True, "0b0005 00000001 73")], ids=["format 12", "format 13"]
)
def test_the_end_of_refused_rows(names_series, field):
    (rows,) = refused_rows(0, {0: below_series("s.d", "s")}, names_series=names_series)
    parts = []
    writer_of(MIRRORED.structs["RefusedRows"])(rows, parts.append)
    assert b"".join(parts).endswith(bytes.fromhex(f"080004 00000069 {field} 00"))
