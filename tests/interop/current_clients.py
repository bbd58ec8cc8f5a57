"""The official clients of today, unmodified, from the package registries: each installed where only it is.

They are kept in `build/interop` of the checkout, so a second run installs nothing.
"""

import fcntl
import subprocess
import sys
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.interop.original_clients import JAVAC, NotToBeHad, require

HERE = Path(__file__).parent / "current"
KEPT = Path(__file__).parents[2] / "build" / "interop"
INSTALL_S = 300
TELEGRAF_VERSION = "1.41.0"
TELEGRAF_PLUGINS = (
    "inputs.mock,inputs.opcua,inputs.modbus,inputs.mqtt_consumer,parsers.influx,outputs.influxdb,outputs.influxdb_v2"
)
TELEGRAF_INSTALL_S = 1_500

IN_VERSION_1_3 = (
    ("org.apache.tsfile.enums.TSDataType", "org.apache.tsfile.file.metadata.enums.TSDataType"),
    ("org.apache.tsfile", "org.apache.iotdb.tsfile"),
    ("import org.apache.iotdb.tsfile.write.schema.IMeasurementSchema;\n", ""),
    ("IMeasurementSchema", "MeasurementSchema"),
    ("setRowSize(rows)", "rowSize = rows"),
)
"""What the Java Session of 2.0 calls otherwise."""


@contextmanager
def _installing(name: str) -> Iterator[Path]:
    """The place of one client. Test processes share it, so they install there one after the other."""
    KEPT.mkdir(parents=True, exist_ok=True)
    with (KEPT / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield KEPT / name


class Client(NamedTuple):
    """A client: `install` returns the command that runs its program."""

    install: Callable[[], list[str]]
    takes_many_nodes: bool = True


def python_environment(name: str, *packages: str, python_version: str | None = None) -> Path:
    """The directory with the programs of an environment that has these packages.

    It has the Python of the tests, unless `python_version` names another one. That one comes from conda-forge.
    """
    with _installing(name) as directory:
        if not (directory / "ready").exists():
            if python_version is None:
                _run([sys.executable, "-m", "venv", "--clear", directory])
            else:
                require("micromamba")
                python = [f"python={python_version}", "pip"]
                _run(["micromamba", "create", "-y", "-q", "-p", directory, "-c", "conda-forge", *python])
            pip = [directory / "bin" / "python", "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
            _run([*pip, *packages])
            (directory / "ready").touch()
    return directory / "bin"


def python(version: str, *others: str) -> Client:
    """The Python client, in a virtual environment of its own."""

    def install() -> list[str]:
        programs = python_environment(f"python-{version}", f"apache-iotdb=={version}", *others)
        return [str(programs / "python"), str(HERE / "python_client.py")]

    return Client(install)


def java(artifact: str, version: str, program: str, group: str = "org.apache.iotdb") -> Client:
    """A Java client, with a program that is compiled against it."""

    def install() -> list[str]:
        require("java", "javac", "mvn")
        with _installing(f"{artifact}-{version}") as directory:
            jars = directory / "jars"
            if not (directory / "ready").exists():
                pom = [
                    "-f",
                    HERE / "java" / "pom.xml",
                    f"-Dgroup={group}",
                    f"-Dartifact={artifact}",
                    f"-Drelease={version}",
                ]
                _run(["mvn", "-q", "-B", *pom, "dependency:copy-dependencies", f"-DoutputDirectory={jars}"])
                (directory / "ready").touch()
            source = (HERE / "java" / f"{program}.java").read_text(encoding="utf-8")
            for new, old in IN_VERSION_1_3 if version.startswith("1.3") else ():
                source = source.replace(new, old)
            (directory / f"{program}.java").write_text(source, encoding="utf-8")
            class_path = f"{directory}:{jars}/*"
            _run([*JAVAC, "-cp", class_path, directory / f"{program}.java"])
        return ["java", "-Xmx256m", "-cp", class_path, program]

    return Client(install, takes_many_nodes=False)


def go(module: str = "go") -> Client:
    """The Go client, which Telegraf uses, with the program in this directory."""

    def install() -> list[str]:
        require("go")
        with _installing(f"{module}-client") as program:
            _run(["go", "build", "-C", HERE / module, "-o", program, "."])
        return [str(program)]

    return Client(install)


def telegraf() -> Path:
    """Telegraf, with only the plugins that its test and the recipes of the manual need."""
    require("go")
    with _installing(f"telegraf-{TELEGRAF_VERSION}-{zlib.crc32(TELEGRAF_PLUGINS.encode()):08x}") as directory:
        if not (directory / "telegraf").exists():
            package = f"github.com/influxdata/telegraf/cmd/telegraf@v{TELEGRAF_VERSION}"
            command = ["env", f"GOBIN={directory}", "go", "install", "-tags", f"custom,{TELEGRAF_PLUGINS}", package]
            _run(command, timeout_s=TELEGRAF_INSTALL_S)
    return directory / "telegraf"


def rust() -> Client:
    """The Rust client, which takes one node."""

    def install() -> list[str]:
        require("cargo")
        with _installing("rust-client") as made:
            _run(["cargo", "build", "--locked", "--manifest-path", HERE / "rust" / "Cargo.toml", "--target-dir", made])
        return [str(made / "debug" / "interop")]

    return Client(install, takes_many_nodes=False)


CLIENTS = {
    "Python 1.3.4": python("1.3.4", "pandas<3"),
    "Python 2.0.12": python("2.0.12"),
    "Java Session 1.3.2": java("iotdb-session", "1.3.2", "Sessions"),
    "Java Session 2.0.5": java("iotdb-session", "2.0.5", "Sessions"),
    "Java Session 2.0.12": java("iotdb-session", "2.0.12", "Sessions"),
    "Go 1.3.7": go(),
}
CLIENTS_OF_ONE_NODE = {
    "JDBC 1.3.4": java("iotdb-jdbc", "1.3.4", "Jdbc"),
    "JDBC 2.0.5": java("iotdb-jdbc", "2.0.5", "Jdbc"),
    "JDBC 2.0.12": java("iotdb-jdbc", "2.0.12", "Jdbc"),
    "Java tablets 2.0.12": java("iotdb-session", "2.0.12", "Tablets"),
    "Rust 0.3.12": rust(),
}
"""They have no way to another node when theirs dies."""


def _run(command: list[str | Path], *, timeout_s: int = INSTALL_S) -> None:
    try:
        done = subprocess.run([*map(str, command)], capture_output=True, text=True, timeout=timeout_s, check=False)
    except subprocess.TimeoutExpired:
        raise NotToBeHad(f"{command[0]} did not end within {timeout_s} s") from None
    if done.returncode:
        raise NotToBeHad(f"{' '.join(map(str, command[:4]))}: {(done.stdout + done.stderr)[-500:]}")
