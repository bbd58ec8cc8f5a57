"""The process that reads one upload. It gets an `ImportTask` on standard input, and prints events as JSON Lines.

A file may be crafted to exhaust the memory or CPU time of its reader. Such a file then kills only this process, and the
gateway continues to serve the collectors.
"""

import json
import math
import os
import resource
import shutil
import sys
import threading
import time
from contextlib import closing, suppress
from dataclasses import asdict
from functools import partial
from pathlib import Path

from iotdb_cluster.apps.gateway.console.import_task import OUT_OF_MEMORY, Event, ImportTask
from iotdb_cluster.apps.import_export.importer.comparing.forecast import check_effects
from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.lists.list_import import read_list
from iotdb_cluster.apps.import_export.importer.loader import load
from iotdb_cluster.apps.import_export.importer.parts import Progress
from iotdb_cluster.client.connections.cluster_secrets import tls_flags
from iotdb_cluster.client.internal_session import InternalSession, TransferSession
from iotdb_cluster.errors import ClusterError, RequestError
from iotdb_cluster.types.client_kinds import ClientKind

NICENESS = 5
"""The amount by which the process lowers its priority, so that collectors' writes go first when CPU time is short."""
KILL_FIRST = "1000"
"""The `oom_score_adj` of the process.

When the machine runs out of memory, the kernel kills the process with the highest score.
"""
PROGRESS_S = 0.1


def _session_of(task: ImportTask, dialect: str) -> InternalSession:
    session = TransferSession(
        task.nodes,
        task.user,
        task.password,
        timeout_ms=task.timeout_ms,
        time_zone=task.time_zone,
        dialect=dialect,
        kind=ClientKind.TOOL,
        elapsed_times=True,  # The import judges the unit of a file's times itself.
    )
    session.set_login_options(forwarded=task.configuration)
    return session


class _ProgressPrinter:
    """Prints the first progress event of each step, and then at most one event every `PROGRESS_S` seconds."""

    def __init__(self) -> None:
        self._printed_at_s: dict[str, float] = {}

    def report(self, step: str, progress: Progress) -> None:
        now_s = time.monotonic()
        if now_s - self._printed_at_s.get(step, -math.inf) >= PROGRESS_S:
            self._printed_at_s[step] = now_s
            _print({"step": step, **asdict(progress)})


def main() -> None:
    """Run the import task that arrives on standard input.

    The only command-line argument is the temporary directory that the gateway has created for this process.
    """
    task = ImportTask(*json.loads(sys.stdin.readline()))
    threading.Thread(target=_exit_at_end_of_input, args=(sys.argv[1],), daemon=True).start()
    tls_flags[:] = [task.tls_mode, *task.tls_files]
    _limit_resources(task)
    try:
        _print(_outcome_of(task))
    except MemoryError:
        os._exit(OUT_OF_MEMORY)


def _limit_resources(task: ImportTask) -> None:
    os.nice(NICENESS)
    with suppress(OSError):  # Some containers do not allow it.
        Path("/proc/self/oom_score_adj").write_text(KILL_FIRST)
    _lower_limit(resource.RLIMIT_CORE, 0)
    _lower_limit(resource.RLIMIT_CPU, task.cpu_max_s)
    if sys.platform == "linux":
        # Unlike RLIMIT_AS, this does not count libraries, or address space that is only reserved.
        _lower_limit(resource.RLIMIT_DATA, task.memory_max_mb << 20)


def _lower_limit(kind: int, limit: int) -> None:
    """Lower the soft limit of a resource, and leave its hard limit unchanged.

    At the soft limit of CPU time, the kernel sends SIGXCPU, which tells the gateway why the process died.
    """
    soft, hard = resource.getrlimit(kind)
    if soft == resource.RLIM_INFINITY or limit < soft:
        resource.setrlimit(kind, (limit, hard))


def _outcome_of(task: ImportTask) -> Event:
    """Run the preview or import, and return its outcome.

    The outcome has the `layouts` that were detected, and either an `error` or, unless this is a dry run, the `result`.
    """
    outcome: Event = {"layouts": []}
    try:
        options = ImportOptions.from_json(task.options)
        (_import_table if options.table else _import_points)(task, options, outcome)
    except ClusterError as error:
        outcome["error"] = error.message if isinstance(error, RequestError) else str(error)
    except OSError as error:
        outcome["error"] = f"{task.name}: the gateway cannot use its temporary files: {error.strerror or error}"
    return outcome


def _import_points(task: ImportTask, options: ImportOptions, outcome: Event) -> None:
    report = _ProgressPrinter().report
    with (
        _session_of(task, "2020") as session,
        closing(_session_of(task, "current")) as unit_session,
        open_import(
            {task.name: Path(task.path)},
            options,
            session.time_zone,
            session,
            unit_session=unit_session,
            skip_bad=task.skip_bad,
            on_progress=partial(report, "reading"),
            unpacked_max_bytes=task.unpacked_max_bytes,
        ) as job,
    ):
        try:
            if job.refusal is not None:
                raise job.refusal
            on_progress = partial(report, "comparing")
            check_effects(job, task.user, session, unit_session, on_progress, may_overwrite=task.overwrite)
        finally:
            outcome["layouts"] = list(map(asdict, job.layouts))
        if not task.is_dry_run:
            outcome["result"] = asdict(load(job, session, on_progress=partial(report, "writing")))


def _import_table(task: ImportTask, options: ImportOptions, outcome: Event) -> None:
    with _session_of(task, "current") as session:
        job = read_list(
            task.name,
            Path(task.path),
            options,
            session.time_zone,
            on_progress=partial(_ProgressPrinter().report, "reading"),
            unpacked_max_bytes=task.unpacked_max_bytes,
        )
        try:
            job.check(session.relations)
        finally:
            outcome["layouts"] = [asdict(job.layout)]
        if not task.is_dry_run:
            outcome["result"] = {"rows": job.store(session.relations)}


def _print(event: Event) -> None:
    sys.stdout.write(json.dumps(event) + "\n")
    sys.stdout.flush()


def _exit_at_end_of_input(directory: str) -> None:
    while os.read(sys.stdin.fileno(), 1_024):
        pass
    # The gateway is gone, so nobody waits for the outcome, and nobody else removes the files.
    shutil.rmtree(directory, ignore_errors=True)
    os._exit(0)


if __name__ == "__main__":
    main()
