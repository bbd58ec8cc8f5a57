"""The structs of the interface that current official clients speak. Many have the same names as in `structs`."""

from iotdb_cluster.protocol.wire.idl import load_interface

INTERFACE = load_interface("client.thrift")

globals().update({name: struct.make for name, struct in INTERFACE.structs.items()})
