"""Pythons of other processors and systems, which run this tree under qemu-user or Wine."""

import os
import re
import shlex
import subprocess
import sys
import sysconfig
import tomllib
import venv
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import yaml
from packaging.requirements import Requirement

from tests import ports
from tests.project.installing import PIP, PROJECT

PYTHON_VERSION = (PROJECT / ".python-version").read_text().strip()
PINS = PROJECT / "constraints.txt"


@dataclass
class Machine:
    """Runs programs in one directory."""

    command: list
    directory: Path
    variables: dict = field(default_factory=dict)

    def python(self, *arguments, status=0, stdin=""):
        """Returns the output; after an expected failure, the error output."""
        variables = {**os.environ, "PYTHONPATH": str(PROJECT), **self.variables}
        done = subprocess.run(
            [*self.command, *arguments],
            cwd=self.directory,
            env=variables,
            input=stdin.encode(),
            capture_output=True,
            check=False,
        )
        assert status == done.returncode, (done.stdout + done.stderr).decode(errors="replace")
        return (done.stderr if status else done.stdout).decode(errors="replace")

    def cli(self, *arguments, **options):
        return self.python("-m", "iotdb_cluster.cli.main", *arguments, **options)

    @contextmanager
    def node(self):
        """Runs the node of `configure_node`. Gives what `start` has printed."""
        try:
            yield self.cli("start", "-d")
        finally:
            Machine([sys.executable], self.directory).cli("stop", "--if-needed")


def configure_node(directory):
    names = ("local_meta_port", "local_data_port", "local_client_port", "rpc_port", "http_port", "pg_port")
    settings = dict(zip(names, ports.unused_ports(), strict=False))
    seed = "127.0.0.1:{local_meta_port}:{local_data_port}".format(**settings)
    settings |= {"seed_nodes": seed, "replica_num": 1, "data_dir": "data", "log_file": "log/node.log"}
    (directory / "conf").mkdir()
    (directory / "conf/iotdb-cluster.yaml").write_text(yaml.safe_dump(settings))
    return settings


def x86_python(directory, processor):
    """This Python with its libraries, on a processor that QEMU knows."""
    venv.create(directory, symlinks=True)
    (libraries,) = directory.glob("lib/*/site-packages")
    (libraries / "tested.pth").write_text(sysconfig.get_path("purelib"))
    return _emulated(directory, "qemu-x86_64", "-cpu", f"{processor},check=off")


def arm_python(directory):
    """On the processor of a Raspberry Pi 4."""
    _install_python(directory, "linux-aarch64", "libstdcxx")
    libraries = directory / f"lib/python{PYTHON_VERSION}/site-packages"
    tags = ["manylinux_2_28_aarch64", "manylinux2014_aarch64"]
    _install_libraries(libraries, tags, PINS, "pytest", "pytest-timeout", "hypothesis")
    return _emulated(directory, "qemu-aarch64", "-cpu", "cortex-a72", "-L", "/usr/aarch64-linux-gnu")


def windows_python(directory):
    _install_python(directory, "win-64")
    # Later releases of Typer load pydantic, which needs a DLL that Wine 8 lacks.
    pins = re.sub(r"(?m)^typer==.*", "typer==0.20.0", PINS.read_text())
    (directory / "pins.txt").write_text(pins)
    _install_libraries(directory / "Lib/site-packages", ["win_amd64"], directory / "pins.txt", "colorama", "pandas")
    return ["wine", directory / "python.exe"]


def _emulated(directory, *emulator):
    """Python takes this script for its own executable, so its child processes are emulated, too."""
    script = directory / "bin/emulated"
    python = shlex.quote(str(directory / "bin/python"))
    script.write_text(f'#!/bin/sh\nulimit -c 0\nexec {shlex.join(emulator)} -0 "$0" {python} "$@"\n')
    script.chmod(0o755)
    return [script]


def _install_python(directory, platform, *more):
    command = ["micromamba", "create", "-y", "-q", "-p", directory, "--platform", platform, "-c", "conda-forge"]
    subprocess.run([*command, f"python={PYTHON_VERSION}", *more], check=True)


def _install_libraries(target, tags, pins, *more):
    """Libraries are named without their markers, because pip would judge those by this machine."""
    dependencies = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]["dependencies"]
    options = ["--target", target, "--python-version", PYTHON_VERSION, *(f"--platform={tag}" for tag in tags)]
    options += ["--only-binary=:all:", "--no-compile", "-c", pins]
    names = [Requirement(text).name for text in dependencies]
    subprocess.run([*PIP, "install", *options, PROJECT, *names, *more], check=True)
