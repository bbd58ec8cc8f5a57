"""Files that users upload for an import. They arrive in pieces, and wait in the temporary directory."""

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

from iotdb_cluster.errors import Busy
from iotdb_cluster.gateway.requests import Call, HttpRefused
from iotdb_cluster.types.sizes import MIB

PIECE_BYTES = 4 * MIB
UPLOADS_MAX_COUNT = 32
IDLE_S = 3_600
"""A new upload removes those that were not used for so long."""


@dataclass(slots=True)
class Upload:
    """One file. Closing `file` deletes it, and so does the end of the process."""

    user: str
    name: str
    size: int
    file: IO[bytes]
    used_at_s: float
    received: int = 0


class Uploads:
    """The routes below `/api/uploads` that store a file. Any thread may use them."""

    def __init__(self) -> None:
        self._guard = threading.Lock()
        self._all: dict[str, Upload] = {}

    def create(self, call: Call) -> Response:
        """POST `/api/uploads?name=&size=`: reserves the space, and returns the `id` and the size of a piece."""
        settings = call.gateway.settings
        user, size = _user(call), call.number("size")
        with self._guard:
            for key in [key for key, each in self._all.items() if time.monotonic() - each.used_at_s > IDLE_S]:
                self._all.pop(key).file.close()
            # The node may use the same disk, and must not run out of space.
            limit = min(settings.uploads_max_bytes, shutil.disk_usage(tempfile.gettempdir()).free // 4)
            if size > limit:
                text = f"the file has {size:,} bytes, the limit is {limit:,}: run iotdb-cluster import instead"
                raise HttpRefused(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, text)
            if len(self._all) >= UPLOADS_MAX_COUNT or size + sum(each.size for each in self._all.values()) > limit:
                raise Busy("other uploads fill the gateway's space: try again when they are imported")
            key = secrets.token_hex(16)
            file = tempfile.NamedTemporaryFile(prefix="iotdb-upload-")  # noqa: SIM115 - it outlives the request
            self._all[key] = Upload(user, call.parameter("name", "file"), size, file, time.monotonic())
        return JSONResponse({"id": key, "piece_bytes": min(PIECE_BYTES, settings.body_max_bytes)})

    def append(self, call: Call) -> Response:
        """PUT `/api/uploads/{id}?offset=`: the next piece. A piece may be sent again."""
        upload, offset, piece = self.find(call), call.number("offset"), call.body
        with self._guard:
            if upload.file.closed or offset > upload.received or offset + len(piece) > upload.size:
                text = f"{len(piece)} bytes at {offset} do not continue the {upload.received} of {upload.size} so far"
                raise HttpRefused(HTTPStatus.CONFLICT, text)
            try:
                upload.received = max(upload.received, offset + os.pwrite(upload.file.fileno(), piece, offset))
            except OSError as error:
                text = f"cannot write to {tempfile.gettempdir()}: {error.strerror}; TMPDIR names another directory"
                raise HttpRefused(HTTPStatus.INSUFFICIENT_STORAGE, text) from error
            return JSONResponse({"received": upload.received})

    def delete(self, call: Call) -> Response:
        """DELETE `/api/uploads/{id}`."""
        upload = self.find(call)
        with self._guard:
            self._all.pop(call.request.path_params["id"], None)
            upload.file.close()
        return JSONResponse({})

    def find(self, call: Call) -> Upload:
        """The upload that the request names; raises `HttpRefused` unless it belongs to the request's user."""
        user, upload = _user(call), self._all.get(call.request.path_params["id"])
        if upload is None or upload.user != user:
            raise HttpRefused(HTTPStatus.NOT_FOUND, "the gateway no longer has this file: choose it again")
        upload.used_at_s = time.monotonic()
        return upload


def _user(call: Call) -> str:
    """The name of the request's user, once the cluster has accepted the password."""
    with call.session():
        return call.account.user
