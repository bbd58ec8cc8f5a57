"""SIGHUP ends a program only if it runs in a terminal."""

import signal
import subprocess
import sys

import pytest

PROGRAM = """
import os, signal, sys
from iotdb_cluster.system.hangups import outlive_hangups

signal.signal(signal.SIGHUP, signal.SIG_DFL)
if sys.argv[1] == "terminal":
    os.login_tty(os.openpty()[1])
outlive_hangups()
signal.raise_signal(signal.SIGHUP)
"""


@pytest.mark.parametrize(("place", "status"), [("service", 0), ("terminal", -signal.SIGHUP)])
def test_a_hangup(place, status):
    done = subprocess.run([sys.executable, "-c", PROGRAM, place], start_new_session=True, check=False)
    assert status == done.returncode
