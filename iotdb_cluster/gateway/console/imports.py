"""Previews and imports an uploaded file, with the importer of `iotdb-cluster import`."""

import json
import threading
import time
from collections.abc import Callable, Generator
from concurrent.futures import CancelledError, ThreadPoolExecutor, wait
from dataclasses import asdict
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any

from starlette.responses import Response

from iotdb_cluster.errors import ClusterError
from iotdb_cluster.gateway.console.uploads import Upload, Uploads
from iotdb_cluster.gateway.requests import Call, HttpRefused, StreamedResponse
from iotdb_cluster.gateway.rest.bodies import json_of
from iotdb_cluster.import_export.importer.importer import Progress, open_import
from iotdb_cluster.import_export.importer.layout import ImportOptions
from iotdb_cluster.import_export.importer.loader import load

IMPORTS_AT_ONCE = 2
"""Each takes about 200 MB of memory. Others wait."""
PROGRESS_S = 0.25

Event = dict[str, Any]
Report = Callable[[str, Progress], None]


class Imports:
    """The route that reads an upload."""

    def __init__(self, uploads: Uploads) -> None:
        self._uploads = uploads
        self._workers = ThreadPoolExecutor(IMPORTS_AT_ONCE, "import")

    def run(self, call: Call) -> Response:
        """POST `/api/uploads/{id}/import?dry_run=&skip_bad=`, with the importer's options as JSON.

        The response is JSON Lines: progress, then the outcome. The import stops when the client disconnects.
        """
        upload = self._uploads.find(call)
        if upload.received < upload.size:
            raise HttpRefused(HTTPStatus.CONFLICT, f"only {upload.received} of {upload.size} bytes have arrived")
        work = partial(_import, call, upload, json_of(call))
        return StreamedResponse(call.gateway, self._lines(upload, work), "application/jsonl")

    def _lines(self, upload: Upload, work: Callable[[Report], Event]) -> Generator[bytes, None, None]:
        latest: Event = {"step": "waiting"}
        abandoned = threading.Event()

        def report(step: str, progress: Progress) -> None:
            nonlocal latest
            if abandoned.is_set():
                raise CancelledError
            latest = {"step": step, **asdict(progress)}
            upload.used_at_s = time.monotonic()

        outcome = self._workers.submit(work, report)
        try:
            while not wait([outcome], PROGRESS_S).done:
                yield json.dumps(latest).encode() + b"\n"
            yield json.dumps(outcome.result()).encode() + b"\n"
        finally:
            abandoned.set()
            outcome.cancel()


def _import(call: Call, upload: Upload, given: dict[str, Any], report: Report) -> Event:
    """The `layouts` as far as they were found, and an `error`, or unless this is a dry run the `result`."""
    skip_bad, is_dry_run = (call.parameter(name) == "true" for name in ("skip_bad", "dry_run"))
    outcome: Event = {"layouts": []}
    try:
        with (
            call.session() as session,
            open_import(
                {upload.name: Path(upload.file.name)},
                ImportOptions.from_json(given),
                session.time_zone,
                session,
                skip_bad=skip_bad,
                on_progress=partial(report, "reading"),
                unpacked_max_bytes=call.gateway.settings.uploads_max_bytes,
            ) as job,
        ):
            outcome["layouts"] = list(map(asdict, job.layouts))
            if job.refusal is not None:
                outcome["error"] = job.refusal.message
            elif not is_dry_run:
                outcome["result"] = asdict(load(job, session, on_progress=partial(report, "writing")))
    except ClusterError as error:
        outcome["error"] = str(error)
    return outcome
