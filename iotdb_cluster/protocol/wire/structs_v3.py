"""The structs of the interface that current official clients speak. Many have the same names as in `structs`."""

from iotdb_cluster.protocol.wire.declarations import CURRENT_INTERFACE, declarations_of
from iotdb_cluster.protocol.wire.idl import build_interface

INTERFACE = build_interface(declarations_of(CURRENT_INTERFACE))

globals().update({name: struct.make for name, struct in INTERFACE.structs.items()})
