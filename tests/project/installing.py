"""Installs and starts the project as users do."""

import json
import subprocess
import sys
import venv
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.apps.gateway.rig import Http
from tests.ports import default_ports

PROJECT = Path(__file__).resolve().parents[2]
PIP = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]


def build_wheel(directory: Path) -> Path:
    subprocess.run([*PIP, "wheel", "--no-deps", "-w", directory, PROJECT], check=True)
    (path,) = directory.glob("*.whl")
    return path


def install(directory: Path, *arguments: str | Path) -> Path:
    """Run `pip install` for the environment in a directory, which is made if it is new. Returns its Python."""
    python = directory / "bin" / "python"
    if not python.exists():
        venv.create(directory)
    subprocess.run([*PIP, "--python", python, "install", "--no-compile", *arguments], check=True)
    return python


@contextmanager
def local_cluster(command: Path, directory: Path, nodes: int = 1) -> Iterator[tuple[dict, Http]]:
    """Run `iotdb-cluster local`. Yields what it prints, and the gateway of its first node."""
    arguments = [command, "local", "--nodes", str(nodes), "--dir", directory]
    with (
        default_ports(),
        subprocess.Popen(arguments, cwd=directory.parent, stdout=subprocess.PIPE, text=True) as process,
    ):
        try:
            printed = json.loads(process.stdout.readline())
            yield printed, Http("http://{ip}:{http_port}".format(**printed["nodes"][0]))
        finally:
            process.terminate()
