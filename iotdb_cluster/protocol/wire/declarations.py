"""Reads an IDL file with thriftpy2, and returns what it declares as plain tuples, numbers and texts.

Only this module knows how thriftpy2 describes structs and services. Because the result is plain data, `stubs` can write
it into `generated_declarations.py`, from which nodes and clients read it without waiting for the parser.
"""

from pathlib import Path
from typing import Any, NamedTuple

DeclaredType = int | str | tuple[Any, ...]
"""The number of a simple type, or the name of a struct, or a tuple that begins with `binary`, `list`, `map` or `enum`.

The rest of the tuple has the types of the elements, or the values of the enum.
"""

DeclaredField = tuple[int, str, DeclaredType, bool, int | None]
"""The id, the name and the type of a field, whether it is required, and its default value."""

DeclaredFields = tuple[DeclaredField, ...]


class Declarations(NamedTuple):
    """The structs and services of an IDL file and of the files that it includes, by name."""

    structs: dict[str, DeclaredFields]
    services: dict[str, dict[str, tuple[DeclaredFields, DeclaredFields]]]
    """The methods of each service, each with its arguments and its result."""


def parse_declarations(file: Path) -> Declarations:
    """Parse an IDL file. That takes a tenth of a second for the file itself, and for each file that it includes."""
    import thriftpy2

    top = thriftpy2.load(str(file))
    declared = Declarations({}, {})
    for module in (*top.__thrift_meta__.get("includes", ()), top):
        for struct in module.__thrift_meta__.get("structs", ()):
            declared.structs[struct.__name__] = _fields(struct)
        for service in module.__thrift_meta__.get("services", ()):
            declared.services[service.__name__] = {
                name: (_fields(getattr(service, f"{name}_args")), _fields(getattr(service, f"{name}_result")))
                for name in service.thrift_services
            }
    return declared


def _fields(struct: Any) -> DeclaredFields:
    defaults = dict(struct.default_spec)
    return tuple(
        (number, name, _type((kind, *detail) if detail else kind), is_required, defaults.get(name))
        for number, (kind, name, *detail, is_required) in sorted(struct.thrift_spec.items())
    )


def _type(spec: Any) -> DeclaredType:
    """Convert a type of thriftpy2, which is a number or a pair of a number and a detail, to a `DeclaredType`."""
    from thriftpy2.thrift import TType

    kind, detail = spec if isinstance(spec, tuple) else (spec, None)
    match kind:
        case TType.STRUCT:
            return str(detail.__name__)
        case TType.LIST:
            return "list", _type(detail)
        case TType.MAP:
            return "map", *map(_type, detail)
        case TType.BINARY:
            return ("binary",)
        case TType.I32 if detail is not None:
            return "enum", *sorted(detail._VALUES_TO_NAMES)
    return int(kind)
