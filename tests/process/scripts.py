"""Runs the scripts of `sbin/`."""

import os
import subprocess
import sys

from tests.process.conftest import PROJECT


def script(name, *arguments):
    return subprocess.run(
        [PROJECT / "sbin" / name, *arguments],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        env=os.environ | {"IOTDB_PYTHON": sys.executable},
    )
