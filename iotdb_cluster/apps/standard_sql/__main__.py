"""The entry point of the process that serves the PostgreSQL port.

Its two arguments are file descriptors: the listening socket, and a socket that connects the process to its node.
"""

import faulthandler
import gc
import json
import os
import socket
import sys
import threading
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from iotdb_cluster.apps.standard_sql.confinement import (
    NETWORK_VERSION,
    Rights,
    confine,
    landlock_version,
    library_paths,
    pin,
)
from iotdb_cluster.apps.standard_sql.node_address import NodeAddress
from iotdb_cluster.server.node.host.logging import set_up_logging
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.missing_modules import note_missing_dateutil
from iotdb_cluster.system.open_files import allow_open_files
from iotdb_cluster.types.processes.gateway_proof import GATEWAY_KEY_VARIABLE
from iotdb_cluster.types.processes.sql_process import EXIT_IDLE, SETTINGS_VARIABLE, SPILL_DIRECTORY

NICENESS = 5
"""The increment of this process's nice value. When CPU time is short, the node's writes go first."""
KILL_FIRST = "1000"
"""This process's `oom_score_adj`. When memory runs out, the kernel kills the process with the highest score."""


def main() -> None:
    settings = Settings(**json.loads(os.environ[SETTINGS_VARIABLE]))
    listener = socket.socket(fileno=int(sys.argv[1]))
    link = socket.socket(fileno=int(sys.argv[2]))
    faulthandler.enable(c_stack=False)
    set_up_logging(replace(settings, log_file=""))
    allow_open_files()
    note_missing_dateutil()
    os.nice(NICENESS)
    with suppress(OSError):  # Some containers do not allow it.
        Path("/proc/self/oom_score_adj").write_text(KILL_FIRST)
    spill_directory = Path(settings.data_dir, SPILL_DIRECTORY)
    spill_directory.mkdir(mode=0o700, exist_ok=True)

    node, version = NodeAddress.look_up(settings), landlock_version()
    readable = (*library_paths(), Path("/proc/self/statm"), *_certificate_directories(settings))
    pin(readable)
    confine(Rights(readable, (spill_directory,), node.port), version)

    # These libraries start threads when they load. Only threads that start after `confine` are confined.
    from iotdb_cluster.apps.standard_sql.engine.self_test import prove_check_of_statements
    from iotdb_cluster.apps.standard_sql.protocol.server import SqlServer
    from iotdb_cluster.system.allocators import watch_leftovers
    from iotdb_cluster.types.helpers.name_caches import forget_names

    prove_check_of_statements()
    server = SqlServer(settings, listener, node, key=os.environ.get(GATEWAY_KEY_VARIABLE, ""), landlock_version=version)
    gc.freeze()  # The libraries live as long as the process, so a collection need not look at them.
    watch_leftovers(forget_names, collects_garbage=True)
    threading.Thread(target=_exit_at_end_of_input, daemon=True).start()
    threading.Thread(target=server.answer_node, args=(link,), daemon=True).start()
    print("files and network" if version >= NETWORK_VERSION else "files" if version else "none", flush=True)
    server.run()
    # The port is idle. A connection that has arrived meanwhile waits in the node's socket for the next process.
    os._exit(EXIT_IDLE)


def _certificate_directories(settings: Settings) -> set[Path]:
    """Return the directories that contain the TLS files, which the confined process must be able to read.

    A renewal replaces the files, so a Landlock right for the files themselves would not last. The result is empty if
    `client_tls` is off.
    """
    if settings.client_tls == "off":
        return set()
    files = [Path(name) for name in (settings.tls_ca, settings.tls_cert, settings.tls_key)]
    return {directory for file in files for directory in (file.parent, file.resolve().parent)}


def _exit_at_end_of_input() -> None:
    while os.read(sys.stdin.fileno(), 1_024):
        pass
    # The node is gone. Queries only read, so there is nothing to finish.
    os._exit(0)


if __name__ == "__main__":
    main()
