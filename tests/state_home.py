"""Keeps the nodes of scripts such as `tests.project.generated` from writing to the real home directory."""

import atexit
import os
import tempfile
from functools import cache


@cache
def use_temporary_state_home() -> None:
    """Let nodes create their owner's secret in a temporary directory. Under pytest, `conftest.py` has done so."""
    if "PYTEST_VERSION" not in os.environ:
        directory = tempfile.TemporaryDirectory(prefix="iotdb-tests-")
        atexit.register(directory.cleanup)
        os.environ["XDG_STATE_HOME"] = directory.name
