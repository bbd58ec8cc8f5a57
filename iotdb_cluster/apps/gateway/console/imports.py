"""Previews and imports an uploaded file, with the importer of `iotdb-cluster import` in a process of its own."""

import json
import threading
import time
from collections import Counter
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from http import HTTPStatus

from starlette.responses import Response

from iotdb_cluster.apps.gateway.console.import_process import PROGRESS_S, events_of
from iotdb_cluster.apps.gateway.console.import_task import Event, ImportTask
from iotdb_cluster.apps.gateway.console.uploads import Upload, Uploads, require_write_privilege
from iotdb_cluster.apps.gateway.requests import Call, HttpRefused, StreamedResponse
from iotdb_cluster.apps.gateway.rest.bodies import json_of
from iotdb_cluster.client.connections.cluster_secrets import tls_for
from iotdb_cluster.errors import Busy
from iotdb_cluster.system.machine_memory import read_memory
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.processes.gateway_proof import forwarded_for

IMPORTS_AT_ONCE = 3
"""The maximum number of imports that run at once, while others wait.

An ordinary import takes about 200 MB of memory.
"""
MACHINE_MB_PER_IMPORT = 2_048
"""The memory in MB that the machine must have for each concurrent import. A small machine runs fewer at once."""
REQUESTS_OF_USER_MAX_COUNT = 4
"""The maximum number of running and waiting imports of one user. Each occupies a thread of the gateway."""
OPTIONS_MAX_BYTES = 1 * MIB

MEMORY_MAX_MB = 1_024
MEMORY_LEAST_MB = 512
CPU_BASE_S = 60
CPU_S_PER_MB = 20
"""The CPU time in seconds that an import gets for each MB of its file.

The slowest files are workbooks and archives, which unpack to ten times their size or more.
"""
CPU_MAX_S = 3_600


class ImportQueue:
    """Limits how many imports run at once. Any thread may use it.

    If several imports may run, no user gets all of the permits.
    """

    def __init__(self, count: int = IMPORTS_AT_ONCE) -> None:
        self._count = count
        self._count_per_user = max(1, count - 1)
        self._changed = threading.Condition()
        self._requests: Counter[str] = Counter()
        self._running: Counter[str] = Counter()

    @contextmanager
    def request_of(self, user: str) -> Iterator[None]:
        """Count an import request of this user while it waits or runs. Raises `Busy` if the user has too many."""
        with self._changed:
            if self._requests[user] >= REQUESTS_OF_USER_MAX_COUNT:
                raise Busy(f"{user} has {REQUESTS_OF_USER_MAX_COUNT} other imports, which is the limit: wait for one")
            self._requests[user] += 1
        try:
            yield
        finally:
            with self._changed:
                self._requests -= Counter([user])

    def take(self, user: str, timeout_s: float) -> bool:
        """Wait for a permit to run an import, and return False on a timeout.

        After True, the caller must call `release`.
        """

        def has_room() -> bool:
            return self._running.total() < self._count and self._running[user] < self._count_per_user

        with self._changed:
            if not self._changed.wait_for(has_room, timeout_s):
                return False
            self._running[user] += 1
            return True

    def release(self, user: str) -> None:
        with self._changed:
            self._running -= Counter([user])
            self._changed.notify_all()


class Imports:
    """The handler of the route that previews or imports an uploaded file."""

    def __init__(self, uploads: Uploads) -> None:
        self._uploads = uploads
        self._queue = ImportQueue(max(1, min(IMPORTS_AT_ONCE, read_memory().nominal_mb // MACHINE_MB_PER_IMPORT)))

    def run(self, call: Call) -> Response:
        """Handle POST `/api/uploads/{id}/import?dry_run=&skip_bad=&overwrite=` with the importer's options as JSON.

        The response is JSON Lines: progress, then the outcome. The import stops when the client disconnects.
        """
        upload = self._uploads.find(call)
        # The user may have lost the privilege since the upload began.
        require_write_privilege(call)
        if upload.received < upload.size:
            raise HttpRefused(HTTPStatus.CONFLICT, f"only {upload.received} of {upload.size} bytes have arrived")
        if len(call.body) > OPTIONS_MAX_BYTES:
            text = f"the options have {len(call.body):,} bytes, the limit is {OPTIONS_MAX_BYTES:,}"
            raise HttpRefused(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, text)
        return StreamedResponse(call.gateway, self._lines(upload, _task_of(call, upload)), "application/jsonl")

    def _lines(self, upload: Upload, task: ImportTask) -> Generator[bytes]:
        with self._queue.request_of(task.user), closing(self._events(task)) as events:
            for event in events:
                upload.used_at_s = time.monotonic()
                yield json.dumps(event).encode() + b"\n"

    def _events(self, task: ImportTask) -> Generator[Event]:
        while not self._queue.take(task.user, PROGRESS_S):
            yield {"step": "waiting"}
        try:
            yield from events_of(task)
        finally:
            self._queue.release(task.user)


def _task_of(call: Call, upload: Upload) -> ImportTask:
    settings, account = call.gateway.settings, call.account
    tls_mode, tls_files = "off", list[str | None]([None, None, None])
    if tls := tls_for(settings.nodes[0]):
        tls_mode = "require" if tls.is_required else "allow"
        tls_files = [str(file) if file else None for file in tls.certificates.files]
    return ImportTask(
        name=upload.name,
        path=upload.file.name,
        options=json_of(call),
        skip_bad=call.parameter("skip_bad") == "true",
        overwrite=call.parameter("overwrite") == "true",
        is_dry_run=call.parameter("dry_run") == "true",
        nodes=[address_text(node) for node in settings.nodes],
        user=account.user,
        password=account.password,
        time_zone=account.time_zone,
        configuration=forwarded_for(call.client, settings.key) if settings.key else {},
        tls_mode=tls_mode,
        tls_files=tls_files,
        timeout_ms=settings.query_timeout_ms,
        unpacked_max_bytes=settings.uploads_max_bytes,
        memory_max_mb=read_memory().share_mb(3, least_mb=MEMORY_LEAST_MB, most_mb=MEMORY_MAX_MB),
        cpu_max_s=min(CPU_MAX_S, CPU_BASE_S + CPU_S_PER_MB * upload.size // MIB),
    )
