"""The options of functions, such as `'k'='3'`. The case of their names does not matter."""

from collections.abc import Callable, Sequence
from fnmatch import fnmatchcase

from iotdb_cluster.errors import RequestError, StatusCode
from iotdb_cluster.sql.expressions import Call


class ExpressionRefused(RequestError):
    """The error for an expression that is invalid or cannot be computed."""

    code = StatusCode.SQL_PARSE_ERROR


def check_options(call: Call, known: Sequence[str]) -> None:
    """Refuse an option that the function does not have."""
    for name, _ in call.options:
        if not any(fnmatchcase(name.lower(), each.lower()) for each in known):
            raise ExpressionRefused(f"{call.written} has no option {name[:60]!r}: it has {', '.join(known) or 'none'}")


def option[T](call: Call, name: str, read: Callable[[str], T], what: str, default: T | None = None) -> T:
    """Return the value of an option, parsed by `read`.

    `read` raises `ValueError` for a bad value, and `what` describes a good one for the error message. An option without
    a default is required.
    """
    text = next((value for key, value in call.options if key.lower() == name.lower()), None)
    if text is None and default is not None:
        return default
    try:
        if text is not None:
            return read(text)
    except ValueError:
        raise ExpressionRefused(f"{call.written} needs {what} as '{name}', not {text and text[:60]!r}") from None
    raise ExpressionRefused(f"{call.written} needs {what} as '{name}'")


def integer(call: Call, name: str, least: int, greatest: int = 2**63 - 1, default: int | None = None) -> int:
    """Return the value of an option that must be a whole number from `least` to `greatest`."""

    def read(text: str) -> int:
        if not least <= int(text) <= greatest:
            raise ValueError
        return int(text)

    limits = f" from {least} to {greatest}" if greatest < 2**63 - 1 else f" from {least} on" if least >= 0 else ""
    return option(call, name, read, f"a whole number{limits}", default)


def choice(call: Call, name: str, choices: Sequence[str], default: str | None = None) -> str:
    """Return the value of an option that must be one of `choices`, in upper or lower case."""
    lowered = [each.lower() for each in choices]
    return option(call, name, lambda text: choices[lowered.index(text.lower())], " or ".join(choices), default)


def flag(call: Call, name: str, *, default: bool = False) -> bool:
    """Return the value of an option that must be true or false."""
    return choice(call, name, ("true", "false"), str(default).lower()) == "true"
