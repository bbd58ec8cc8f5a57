"""Stores the files that users upload for an import. They arrive in pieces, and wait in the temporary directory."""

import os
import secrets
import shutil
import tempfile
import threading
import time
from dataclasses import dataclass
from http import HTTPStatus
from typing import IO

from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.requests import Call, HttpRefused
from iotdb_cluster.apps.import_export.importer.grants import WRITE_PRIVILEGES, granted_paths, user_text
from iotdb_cluster.errors import Busy
from iotdb_cluster.system.temporary_files import temporary_root
from iotdb_cluster.types.helpers.sizes import MIB

PIECE_BYTES = 4 * MIB
UPLOADS_MAX_COUNT = 32
UPLOADS_OF_USER_MAX_COUNT = 8
IDLE_S = 3_600
"""The time in seconds after which an unused upload expires. Each new upload removes the expired ones."""
FREE_SPACE_PARTS = 4
"""The divisor that limits uploads to a fraction of the free disk space, because the node may use the same disk."""


@dataclass(slots=True)
class Upload:
    """One uploaded file. It is deleted when `file` is closed, or when the process exits."""

    user: str
    name: str
    size: int
    file: IO[bytes]
    used_at_s: float
    received: int = 0


class Uploads:
    """The handlers of the routes below `/api/uploads` that store a file. Any thread may call them."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._all: dict[str, Upload] = {}

    def create(self, call: Call) -> Response:
        """Handle POST `/api/uploads?name=&size=`, which reserves disk space for a new upload.

        The response has the `id` of the upload and `piece_bytes`, the size of the pieces in which the client should
        send the file.
        """
        settings = call.gateway.settings
        require_write_privilege(call)
        user, size = call.account.user, call.number("size")
        with self._guard:
            self._remove_idle()
            self._check_room(user, size, settings.uploads_max_bytes)
            key = secrets.token_hex(16)
            file = tempfile.NamedTemporaryFile(prefix="iotdb-upload-")  # noqa: SIM115 - it outlives the request
            self._all[key] = Upload(user, call.parameter("name", "file"), size, file, time.monotonic())
        return JSONResponse({"id": key, "piece_bytes": min(PIECE_BYTES, settings.body_max_bytes)})

    def _remove_idle(self) -> None:
        for key, upload in list(self._all.items()):
            if time.monotonic() - upload.used_at_s > IDLE_S:
                del self._all[key]
                upload.file.close()

    def _check_room(self, user: str, size: int, user_max_bytes: int) -> None:
        """Raise `HttpRefused` or `Busy` if a new upload would exceed a limit on disk space or on the number of uploads.

        One user gets at most half of the space, so that other users can still upload.
        """
        try:
            free_bytes = shutil.disk_usage(temporary_root()).free
        except OSError as error:
            raise HttpRefused(
                HTTPStatus.INSUFFICIENT_STORAGE, f"the gateway takes no uploads: {error.strerror}"
            ) from error
        total_limit = min(2 * user_max_bytes, free_bytes // FREE_SPACE_PARTS)
        user_limit = total_limit // 2
        if size > user_limit:
            text = f"the file has {size:,} bytes, the limit is {user_limit:,}: run iotdb-cluster import instead"
            raise HttpRefused(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, text)
        own_sizes = [each.size for each in self._all.values() if each.user == user]
        if len(own_sizes) >= UPLOADS_OF_USER_MAX_COUNT or size + sum(own_sizes) > user_limit:
            raise Busy(
                f"one user may have {UPLOADS_OF_USER_MAX_COUNT} uploads with {user_limit:,} bytes in all, "
                f"and {user} has {len(own_sizes)} with {sum(own_sizes):,}: close their pages, or wait for an hour"
            )
        if len(self._all) >= UPLOADS_MAX_COUNT or size + sum(each.size for each in self._all.values()) > total_limit:
            raise Busy("other uploads fill the gateway's space: try again when they are imported")

    def append(self, call: Call) -> Response:
        """Handle PUT `/api/uploads/{id}?offset=`, which stores the next piece of a file. A piece may be sent again."""
        upload, offset, piece = self.find(call), call.number("offset"), call.body
        with self._guard:
            if upload.file.closed or offset > upload.received or offset + len(piece) > upload.size:
                text = f"{len(piece)} bytes at {offset} do not continue the {upload.received} of {upload.size} so far"
                raise HttpRefused(HTTPStatus.CONFLICT, text)
            try:
                upload.received = max(upload.received, offset + os.pwrite(upload.file.fileno(), piece, offset))
            except OSError as error:
                text = f"cannot write to {temporary_root()}: {error.strerror}; TMPDIR names another directory"
                raise HttpRefused(HTTPStatus.INSUFFICIENT_STORAGE, text) from error
            return JSONResponse({"received": upload.received})

    def delete(self, call: Call) -> Response:
        """Handle DELETE `/api/uploads/{id}`, which deletes an uploaded file."""
        upload = self.find(call)
        with self._guard:
            self._all.pop(call.request.path_params["id"], None)
            upload.file.close()
        return JSONResponse({})

    def find(self, call: Call) -> Upload:
        """Return the upload that the request names. Raises `HttpRefused` unless it belongs to the request's user."""
        user, upload = _user(call), self._all.get(call.request.path_params["id"])
        if upload is None or upload.user != user:
            raise HttpRefused(HTTPStatus.NOT_FOUND, "the gateway no longer has this file: choose it again")
        upload.used_at_s = time.monotonic()
        return upload


def require_write_privilege(call: Call) -> None:
    """Raise `HttpRefused` 403 unless the user may write somewhere. The paths of an import are checked later."""
    account = call.account._replace(uses_current_dialect=True)
    with call.gateway.sessions.of(account, call.gateway.settings.query_timeout_ms, call.client) as session:
        writable = granted_paths(session, account.user, WRITE_PRIVILEGES)
    if not writable:
        name = user_text(account.user)
        text = f"an upload needs a privilege to write: as root, run GRANT WRITE_DATA ON root.PATH.** TO USER {name}"
        raise HttpRefused(HTTPStatus.FORBIDDEN, text)


def _user(call: Call) -> str:
    """Return the name of the request's user, after the cluster has accepted the password."""
    with call.session():
        return call.account.user
