"""When `stop` takes the process of a node to have exited."""

import subprocess
import sys

import psutil

from iotdb_cluster.cli.local.stop_node import has_exited
from tests.process.conftest import wait_for

FIRST_THREAD_ENDS = """
import ctypes, threading
threading.Thread(target=threading.Event().wait).start()
ctypes.CDLL(None).pthread_exit(None)
"""


def test_a_process_has_exited_with_its_last_thread_even_if_nobody_reaps_it():
    with subprocess.Popen([sys.executable, "-c", FIRST_THREAD_ENDS]) as process:
        try:
            wait_for(lambda: psutil.Process(process.pid).status() == psutil.STATUS_ZOMBIE, "the first thread has ended")
            assert not has_exited(process.pid)
        finally:
            process.kill()
        wait_for(lambda: has_exited(process.pid), "the last thread has ended")
    assert has_exited(process.pid)
