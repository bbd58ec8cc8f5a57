"""Writes the files that are generated from the IDL. `make fix` does that, too.

`structs.pyi` and `structs_v3.pyi` have the types of the structs, whose classes are created at run time.
`generated_declarations.py` and `generated_declarations_v3.py` have the declarations for commands and clients.
"""

from pathlib import Path

from iotdb_cluster.protocol.wire.declarations import CURRENT_INTERFACE, INTERFACE_2020, Declarations, parse_interfaces
from iotdb_cluster.protocol.wire.idl import FieldType, Interface, Kind, Struct, build_interface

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
_DECLARATIONS_HEAD = """\
# Made from thrift/*.thrift by `python -m iotdb_cluster.protocol.wire.stubs`.
# ruff: noqa: E501
# fmt: off
\"""The declarations of {source}, in the form that `declarations.py` describes.\"""

from typing import Any
"""


def python_type(type: FieldType) -> str:
    """Return the Python type of a type of the IDL."""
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
    """Return the content of the generated files, by file name."""
    files, interfaces = {}, parse_interfaces()
    for copy, source, stub, head in (
        (INTERFACE_2020, "`extension.thrift`, `admin.thrift` and their includes", "structs", _HEAD),
        (CURRENT_INTERFACE, "`client.thrift`", "structs_v3", _HEAD_V3),
    ):
        files[f"{stub}.pyi"] = _stub(head, build_interface(interfaces[copy]))
        files[f"{copy}.py"] = _declarations(source, interfaces[copy])
    return files


def _declarations(source: str, declared: Declarations) -> str:
    lines = [_DECLARATIONS_HEAD.format(source=source), "STRUCTS: dict[str, Any] = {"]
    lines += [f"    {name!r}: {fields!r}," for name, fields in declared.structs.items()]
    lines += ["}", "", "SERVICES: dict[str, Any] = {"]
    for service, methods in declared.services.items():
        lines += [
            f"    {service!r}: {{",
            *(f"        {name!r}: {parts!r}," for name, parts in methods.items()),
            "    },",
        ]
    return "\n".join([*lines, "}", ""])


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
