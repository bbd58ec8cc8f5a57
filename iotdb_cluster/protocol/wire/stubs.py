"""Writes `structs.pyi` and `structs_v3.pyi`, the types of the structs that thriftpy2 creates at run time."""

from pathlib import Path

from iotdb_cluster.protocol.wire.idl import MIRRORED, FieldType, Interface, Kind, Struct
from iotdb_cluster.protocol.wire.structs_v3 import INTERFACE

DIRECTORY = Path(__file__).parent
_HEAD = """\
# Made from thrift/*.thrift by `python -m iotdb_cluster.protocol.wire.stubs`.
from collections.abc import Sequence
from typing import dataclass_transform

@dataclass_transform(kw_only_default=True)
class _Struct: ...
"""
_HEAD_V3 = _HEAD.replace(
    "transform\n", "transform\n\nfrom iotdb_cluster.protocol.wire.idl import Interface\n\nINTERFACE: Interface\n", 1
)


def python_type(type: FieldType) -> str:
    """The Python type of a type of the IDL."""
    match type.kind:
        case Kind.STRING:
            return "bytes" if type.is_binary else "str"
        case Kind.LIST:
            return f"Sequence[{python_type(type.inner[0])}]"
        case Kind.MAP:
            return f"dict[{python_type(type.inner[0])}, {python_type(type.inner[1])}]"
        case Kind.STRUCT if type.struct is not None:
            return type.struct.name
    return {Kind.BOOL: "bool", Kind.DOUBLE: "float"}.get(type.kind, "int")


def stubs() -> dict[str, str]:
    """The stubs, by file name."""
    return {"structs.pyi": _stub(_HEAD, MIRRORED), "structs_v3.pyi": _stub(_HEAD_V3, INTERFACE)}


def _stub(head: str, interface: Interface) -> str:
    return "\n".join([head, *(_class(interface.structs[name]) for name in sorted(interface.structs))])


def _class(struct: Struct) -> str:
    lines = [f"class {struct.name}(_Struct):" if struct.fields else f"class {struct.name}(_Struct): ..."]
    for field in struct.fields:
        optional = "" if field.required else " | None"
        default = " = ..." if optional or field.type.enum_values is not None else ""
        lines.append(f"    {field.name}: {python_type(field.type)}{optional}{default}")
    return "\n".join([*lines, ""])


if __name__ == "__main__":
    for name, text in stubs().items():
        (DIRECTORY / name).write_text(text)
