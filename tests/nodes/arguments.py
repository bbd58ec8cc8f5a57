"""Arbitrary values for the arguments of Thrift methods."""

from iotdb_cluster.protocol.wire.idl import Kind

NO_MATTER = 7


def anything(type, idl=None):
    """Return a value of a type of the IDL, with every field set. A thriftpy2 client needs the classes of its `idl`."""
    match type.kind:
        case Kind.STRUCT:
            make = type.struct.make if idl is None else getattr(idl, type.struct.name)
            return make(*[anything(field.type, idl) for field in type.struct.fields])
        case Kind.STRING:
            return b"root.x" if type.is_binary else "root.x"
        case Kind.LIST | Kind.SET:
            return [anything(type.inner[0], idl)]
        case Kind.MAP:
            return {}
        case Kind.BOOL:
            return False
        case Kind.DOUBLE:
            return 0.0
    return NO_MATTER if type.enum_values is None else min(type.enum_values)
