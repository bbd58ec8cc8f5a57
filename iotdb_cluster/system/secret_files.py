"""Reads secrets from files, which is how container platforms and systemd hand them over."""

import os
from pathlib import Path

from iotdb_cluster.errors import CommandRefused

SECRET_MAX_BYTES = 64 * 1024
FILE_SUFFIX = "_FILE"
"""The suffix of a variable that names a file with a secret: `NAME_FILE` stands in for `NAME`."""


def read_secret(file: Path, *, keeps_byte_order_mark: bool = False) -> str:
    """Return the content of a file without the white space around it, such as the line break that editors add.

    Windows line ends become line feeds, and a byte order mark is removed unless `keeps_byte_order_mark` is set.
    Raises `ValueError` with the cause, which never quotes the content. Nobody can type a byte order mark as part of a
    password. But nodes of earlier releases take it for a part of the cluster secret, and all nodes must agree.
    """
    try:
        with file.open("rb") as stream:
            data = stream.read(SECRET_MAX_BYTES + 1)
    except OSError as error:
        raise ValueError(f"cannot be read: {file}: {error.strerror}") from error
    if len(data) > SECRET_MAX_BYTES:
        raise ValueError(f"cannot be read: {file} has more than {SECRET_MAX_BYTES} bytes; it must hold only the secret")
    try:
        text = data.decode("utf-8" if keeps_byte_order_mark else "utf-8-sig")
    except UnicodeDecodeError:
        raise ValueError(f"cannot be read: {file} is not UTF-8; save it as UTF-8") from None
    return text.replace("\r\n", "\n").strip()


def secret_in_environment(variable: str, *, keeps_byte_order_mark: bool = False) -> str | None:
    """Return the value of a variable, or else the content of the file that `VARIABLE_FILE` names.

    Raises `CommandRefused`.
    """
    value = os.environ.get(variable)
    file = os.environ.get(variable + FILE_SUFFIX)
    if value or not file:
        return value
    try:
        return read_secret(Path(file), keeps_byte_order_mark=keeps_byte_order_mark)
    except ValueError as error:
        raise CommandRefused(f"{variable}{FILE_SUFFIX}: {error}") from error
