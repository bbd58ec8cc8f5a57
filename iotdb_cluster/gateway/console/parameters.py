"""Reads the parameters of the console's requests."""

from http import HTTPStatus

from iotdb_cluster.gateway.requests import Call, HttpRefused

DIGITS_MAX = 18


def number_of(call: Call, name: str, default: int = 0) -> int:
    """A parameter of the URL that is a count or a position; raises `HttpRefused` 400."""
    text = call.parameter(name, str(default))
    if not text.isdecimal() or len(text) > DIGITS_MAX:
        raise HttpRefused(HTTPStatus.BAD_REQUEST, f"{name} is {text[:40]!r}: a whole number from 0 is needed")
    return int(text)
