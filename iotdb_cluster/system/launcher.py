"""Starts our own programs: nodes, their children, and commands. Each runs from the same installation as its parent.

`python -m` would not do. It looks into the working directory first, so a user's `random.py` there would be run, and in
a clone, an installed release would run the clone's code. `python -P -m` would not find a clone that is not installed.
So a child runs this file, which imports the package that it lies in, and adds nothing to Python's search path.

A node that starts again repeats its command line, also after an upgrade in place. So this file must keep its path.
"""

import importlib.util
import runpy
import sys
from pathlib import Path

_FILE = Path(__file__).absolute()


def command_for(module: str, *arguments: str) -> list[str]:
    """Return the command that runs a module of this installation as a program."""
    return [sys.executable, "-P", str(_FILE), module, *arguments]


def _import_own_package() -> None:
    spec = importlib.util.spec_from_file_location("iotdb_cluster", _FILE.parents[1] / "__init__.py")
    assert spec is not None and spec.loader is not None
    package = importlib.util.module_from_spec(spec)
    sys.modules[spec.name] = package
    spec.loader.exec_module(package)


if __name__ == "__main__":
    _import_own_package()
    runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)
