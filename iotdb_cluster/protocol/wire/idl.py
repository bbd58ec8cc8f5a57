"""Structs, methods and services of `thrift/*.thrift` as data.

Only this module knows how thriftpy2 describes them.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import IntEnum
from functools import cache, cached_property
from pathlib import Path
from typing import Any

import thriftpy2
from thriftpy2.thrift import TType


class Kind(IntEnum):
    """A type, numbered as in the binary protocol."""

    BOOL = 2
    BYTE = 3
    DOUBLE = 4
    I16 = 6
    I32 = 8
    I64 = 10
    STRING = 11
    STRUCT = 12
    MAP = 13
    SET = 14
    LIST = 15
    UUID = 16
    """No file of the IDL uses it, but an unknown field may."""


@dataclass(frozen=True, slots=True)
class FieldType:
    """A type of the IDL. `inner` is the element of a list, or key and value of a map."""

    kind: Kind
    is_binary: bool = False
    inner: tuple["FieldType", ...] = ()
    struct: "Struct | None" = None
    enum_values: frozenset[int] | None = None

    def __str__(self) -> str:
        match self.kind:
            case Kind.LIST:
                return f"list<{self.inner[0]}>"
            case Kind.MAP:
                return f"map<{self.inner[0]},{self.inner[1]}>"
            case Kind.STRUCT if self.struct is not None:
                return self.struct.name
            case Kind.STRING if self.is_binary:
                return "binary"
        return self.kind.name.lower()


@dataclass(frozen=True, slots=True)
class Field:
    """A field of a struct or an argument of a method."""

    id: int
    name: str
    type: FieldType
    required: bool


@dataclass(frozen=True, eq=False)
class Struct:
    """A struct. `make` takes the values of `fields`, which are in the order of their ids."""

    name: str
    make: Callable[..., Any]
    fields: tuple[Field, ...]

    @cached_property
    def by_id(self) -> dict[int, Field]:
        return {field.id: field for field in self.fields}


@dataclass(frozen=True, slots=True, eq=False)
class Method:
    """A method. Its arguments make a tuple; its result is one value, or None for void."""

    name: str
    args: Struct
    result: Struct


@dataclass(frozen=True, slots=True)
class Service:
    """A service, including inherited methods."""

    name: str
    methods: dict[str, Method]


def thrift_directory() -> Path:
    """The directory of the IDL: in the installed package, or at the top of a checkout."""
    package = Path(__file__).resolve().parents[2]
    inside = package / "idl"
    return inside if inside.is_dir() else package.parent / "thrift"


@cache
def _struct(made: Any) -> Struct:
    return Struct(made.__name__, made, _fields(made))


def _fields(made: Any) -> tuple[Field, ...]:
    return tuple(
        Field(number, field[1], _type((field[0], field[2]) if len(field) == 4 else field[0]), field[-1])
        for number, field in sorted(made.thrift_spec.items())
    )


def _type(spec: Any) -> FieldType:
    """thriftpy2 gives a type as its number, or as a pair with its detail."""
    ttype, detail = spec if isinstance(spec, tuple) else (spec, None)
    match ttype:
        case TType.STRUCT:
            return FieldType(Kind.STRUCT, struct=_struct(detail))
        case TType.LIST:
            return FieldType(Kind.LIST, inner=(_type(detail),))
        case TType.MAP:
            return FieldType(Kind.MAP, inner=tuple(map(_type, detail)))
        case TType.BINARY:
            return FieldType(Kind.STRING, is_binary=True)
        case TType.I32 if detail is not None:
            return FieldType(Kind.I32, enum_values=frozenset(detail._VALUES_TO_NAMES))
    return FieldType(Kind(ttype))


OPTIONAL_ARGUMENTS = {
    "reportRefusal": {"code"},
    "backupOffer": {"bucket", "isPaged"},
    "backupStep": {"groupLimit"},
    "committedHistory": {"header"},
    "endQuery": {"header"},
    "fetchSingleSeries": {"header"},
    "fetchSingleSeriesByTimestamp": {"header"},
    "getAllPaths": {"header"},
    "mergeSchema": {"groupLimit"},
    "nearlyFull": {"header"},
    "offerStore": {"header", "committed", "isPaged"},
    "pipeStep": {"readsNotes"},
    "presentPeriods": {"header"},
    "pullMove": {"header", "digest", "isPaged"},
    "query": {"leftMs"},
    "readFile": {"header"},
    "readIndex": {"header"},
    "requestCommitIndex": {"header"},
    "timeoutNow": {"header", "condition"},
}
"""By method, the arguments that may be absent. Thrift has no required arguments, but here all others are required.

A call without `header` means the meta group.
"""


def _method(service: Any, name: str) -> Method:
    optional = OPTIONAL_ARGUMENTS.get(name, ())
    args, result = (
        tuple(
            replace(field, required=field.name not in optional) for field in _fields(getattr(service, f"{name}_{part}"))
        )
        for part in ("args", "result")
    )
    return Method(
        name, Struct(f"{name}_args", lambda *args: args, args), Struct(f"{name}_result", lambda one=None: one, result)
    )


@dataclass(frozen=True, slots=True, eq=False)
class Interface:
    """The declarations of one IDL file and of the files that it includes, by name."""

    structs: dict[str, Struct]
    services: dict[str, Service]


def load_interface(file: str) -> Interface:
    """Read an IDL file. Takes a tenth of a second, so only processes that need an interface load it."""
    top = thriftpy2.load(str(thrift_directory() / file))
    interface = Interface({}, {})
    for module in (*top.__thrift_meta__.get("includes", ()), top):
        interface.structs.update({made.__name__: _struct(made) for made in module.__thrift_meta__.get("structs", ())})
        for made in module.__thrift_meta__.get("services", ()):
            methods = {name: _method(made, name) for name in made.thrift_services}
            interface.services[made.__name__] = Service(made.__name__, methods)
    return interface


MIRRORED = load_interface("extension.thrift")
"""The interface of February 2020, with the extensions of this project."""

STRUCTS, SERVICES = MIRRORED.structs, MIRRORED.services
