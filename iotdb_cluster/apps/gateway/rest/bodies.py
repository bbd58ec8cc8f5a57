"""Reads the JSON of a request, and checks the types of its fields."""

import gc
import json
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any

from iotdb_cluster.apps.gateway.requests import Call, HttpRefused
from iotdb_cluster.apps.gateway.rest.json_shape import check_shape
from iotdb_cluster.errors import MalformedInput

_UNINTERRUPTED_MAX_CHARACTERS = 4_000_000
"""The longest JSON that is parsed in one piece, which takes up to a tenth of a second."""


def query_of(call: Call, kind: type[Any] = dict) -> Any:
    """Check the request's login, and then parse its body as a JSON object, or as a list if `kind` says so.

    `insertTablet` and `insertRecords` do not need this, because they have a session before they read the body.
    """
    with call.session(for_user_sql=True), call.converting():
        return json_of(call, kind)


def json_of(call: Call, kind: type[Any] = dict) -> Any:
    """Parse the body as a JSON object, or as a list if `kind` says so.

    Raises `HttpRefused` 400 for any other body, or 413 if it has too many elements.
    """
    check_shape(call.body, call.gateway.settings.body_max_bytes)
    try:
        found = _parsed(call.body.decode())
        if b"\\u" in call.body:
            # An escape such as \ud800 is half a character. Python accepts it in JSON, but cannot encode the text.
            json.dumps(found, ensure_ascii=False).encode()
    except ValueError as error:
        raise HttpRefused(HTTPStatus.BAD_REQUEST, f"the body is not JSON: {error}") from None
    if not isinstance(found, kind):
        wanted = "an object" if kind is dict else "a list"
        raise HttpRefused(HTTPStatus.BAD_REQUEST, f"the body is a JSON {type(found).__name__}, not {wanted}")
    return found


def _parsed(text: str) -> Any:
    """Parse JSON without garbage collections, which would triple the time.

    Other threads can run only while the parser calls Python code. So for a long text, it does that for each number.
    """
    gc.disable()
    try:
        if len(text) <= _UNINTERRUPTED_MAX_CHARACTERS:
            return json.loads(text)
        return json.loads(text, parse_float=lambda digits: float(digits), parse_int=lambda digits: int(digits))
    finally:
        gc.enable()


_REQUIRED = object()


def field_of(body: Mapping[str, Any], name: str, kind: type[Any], default: Any = _REQUIRED) -> Any:
    """Return a field of the body. Raises `MalformedInput` if it has the wrong type, or is missing without a default."""
    value = body.get(name)
    if value is None and default is not _REQUIRED:
        return default
    if type(value) is not kind:
        shown = "is missing" if value is None else f"is a {type(value).__name__}"
        raise MalformedInput(f"the field {name!r} {shown}: {_KINDS[kind]} is needed")
    return value


def list_of(body: Mapping[str, Any], name: str, kind: type[Any]) -> list[Any]:
    """Return a field that is a list of values of one type. Raises `MalformedInput` if it is anything else."""
    values: list[Any] = field_of(body, name, list)
    for value in values:
        if type(value) is not kind:
            raise MalformedInput(f"the field {name!r} contains {str(value)[:80]!r}: {_KINDS[kind]} is needed")
    return values


_KINDS = {str: "a string", bool: "true or false", int: "a whole number", list: "a list"}
