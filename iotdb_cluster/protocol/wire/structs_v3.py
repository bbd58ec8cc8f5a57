"""The structs of the interface that current official clients speak. Many have the same names as in `structs`."""

from iotdb_cluster.protocol.wire import generated_declarations_v3 as _generated
from iotdb_cluster.protocol.wire.declarations import Declarations
from iotdb_cluster.protocol.wire.idl import build_interface

INTERFACE = build_interface(Declarations(_generated.STRUCTS, _generated.SERVICES))

globals().update({name: struct.make for name, struct in INTERFACE.structs.items()})
