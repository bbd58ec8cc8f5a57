"""Reads the Thrift files with thriftpy2, and returns what they declare as plain tuples, numbers and strings.

Only this module knows how thriftpy2 describes structs and services. A node loads the files when it starts. Commands and
clients must start quickly, so they use a copy of the result, which `stubs` writes into `generated_declarations*.py`.
"""

from importlib import import_module
from pathlib import Path
from typing import Any, NamedTuple

from iotdb_cluster.errors import StartRefused

INTERFACE_2020 = "generated_declarations"
CURRENT_INTERFACE = "generated_declarations_v3"
"""The names of the two interfaces, which are those of the modules with their copies.

The first is that of IoTDB 0.10 with our additions, and the second that of IoTDB's current clients.
"""

_FILES = ("admin", "extension", "client")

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


_loaded: dict[str, Declarations] = {}
"""The interfaces that `load_thrift_files` has read in this process."""


def thrift_directory() -> Path:
    """Return the directory of the Thrift files: in the installed package, or at the top of a checkout."""
    package = Path(__file__).resolve().parents[2]
    inside = package / "idl"
    return inside if inside.is_dir() else package.parent / "thrift"


def load_thrift_files() -> None:
    """Let this process use the Thrift files themselves instead of their copies. Raises `StartRefused`.

    Call this before anything imports `idl`, which creates the classes of the structs.
    """
    from thriftpy2.parser.exc import ThriftParserError

    try:
        _loaded.update(parse_interfaces())
    except (OSError, UnicodeError, ThriftParserError) as error:
        raise StartRefused(
            f"the Thrift files in {thrift_directory()} cannot be read: {error}. Install iotdb-cluster again"
        ) from error


def declarations_of(interface: str) -> Declarations:
    """Return the declarations of an interface: from the Thrift files if they are loaded, or else from their copy."""
    if _loaded:
        return _loaded[interface]
    copy = import_module(f"{__package__}.{interface}")
    return Declarations(copy.STRUCTS, copy.SERVICES)


def parse_interfaces() -> dict[str, Declarations]:
    """Parse all Thrift files, and return the declarations of both interfaces.

    The meta port serves `AdminService` and `MetaExtension` as one service. Where both declare a name, the extension
    counts, because `admin.thrift` leaves out the fields of the handshake that only nodes need.
    """
    admin, extension, client = (parse_declarations(thrift_directory() / f"{name}.thrift") for name in _FILES)
    meta_port = admin.services["AdminService"] | extension.services["MetaExtension"]
    merged = Declarations(admin.structs | extension.structs, extension.services | {"MetaExtension": meta_port})
    return {INTERFACE_2020: merged, CURRENT_INTERFACE: client}


def parse_declarations(file: Path) -> Declarations:
    """Parse a Thrift file, and return its declarations and those of the files that it includes."""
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
