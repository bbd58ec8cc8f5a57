"""The bytes by which a node tells another one below which series a device would lie."""

from iotdb_cluster.errors import BelowSeries
from iotdb_cluster.protocol.wire.binary_writers import writer_of
from iotdb_cluster.protocol.wire.idl import MIRRORED
from iotdb_cluster.server.services.convert import refused_rows


def test_the_end_of_refused_rows():
    (rows,) = refused_rows(0, {0: BelowSeries.of("s.d", "s")})
    parts = []
    writer_of(MIRRORED.structs["RefusedRows"])(rows, parts.append)
    assert b"".join(parts).endswith(bytes.fromhex("080004 00000069 0b0005 00000001 73 00"))
