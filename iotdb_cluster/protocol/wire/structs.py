"""All structs of the interface and of our extension.

`idl` creates these classes from the declarations of the IDL.
`python -m iotdb_cluster.protocol.wire.stubs` writes their types to `structs.pyi`.
Required fields of a decoded struct are never None.
"""

from iotdb_cluster.protocol.wire.idl import STRUCTS

globals().update({name: struct.make for name, struct in STRUCTS.items()})
