"""Arbitrary values for the arguments of Thrift methods."""

from iotdb_cluster.protocol.wire.idl import Kind

NO_MATTER = 7


def anything(type):
    """A value of a type of the IDL, with every field set."""
    match type.kind:
        case Kind.STRUCT:
            return type.struct.make(*[anything(field.type) for field in type.struct.fields])
        case Kind.STRING:
            return b"root.x" if type.is_binary else "root.x"
        case Kind.LIST | Kind.SET:
            return [anything(type.inner[0])]
        case Kind.MAP:
            return {}
        case Kind.BOOL:
            return False
        case Kind.DOUBLE:
            return 0.0
    return NO_MATTER if type.enum_values is None else min(type.enum_values)
