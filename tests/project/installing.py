"""Installs the project as users do: from a wheel, into a fresh environment."""

import subprocess
import sys
import venv
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]
PIP = [sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check"]


def build_wheel(folder: Path) -> Path:
    subprocess.run([*PIP, "wheel", "--no-deps", "-w", folder, PROJECT], check=True)
    (path,) = folder.glob("*.whl")
    return path


def install(folder: Path, *arguments: str | Path) -> Path:
    """Run `pip install` for the environment in a folder, which is made if it is new. Returns its Python."""
    python = folder / "bin" / "python"
    if not python.exists():
        venv.create(folder)
    subprocess.run([*PIP, "--python", python, "install", "--no-compile", *arguments], check=True)
    return python
