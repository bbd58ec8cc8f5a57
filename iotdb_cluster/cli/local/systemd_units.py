"""Generates the systemd units. The Debian package, `init --systemd` and `install` all take them from here."""

import shlex
import sys
from pathlib import Path

from iotdb_cluster.system.new_files import write_file

NODE_UNIT = "iotdb-cluster.service"
UNITS = (NODE_UNIT, "iotdb-mqtt@.service", "iotdb-pipe@.service", "iotdb-backup.service", "iotdb-backup.timer")

# The units name these, too.
SERVICE_USER = "iotdb"
SERVICE_CONF = Path("/etc/iotdb-cluster")
SERVICE_DATA_DIR = "/var/lib/iotdb-cluster"

PACKAGE_PYTHON = Path("/usr/lib/iotdb-cluster/python")
"""The Python interpreter of the Debian package's newest release (docs/internals/package.md, "Upgrades")."""

_TEMPLATES = Path(__file__).with_name("units")
_PARTS = {"@SANDBOX@": "sandbox.part", "@CLUSTER@": "cluster.part"}
"""The template files with the lines that several units share, by their placeholder."""


def runs_from_package() -> bool:
    return Path(sys.prefix).is_relative_to(PACKAGE_PYTHON.parent)


def unit_text(name: str, python: Path | None = None) -> str:
    """Return the text of a unit that runs `python`, or by default the installation that runs this command."""
    python = python or (PACKAGE_PYTHON if runs_from_package() else Path(sys.executable))
    text = (_TEMPLATES / name).read_text(encoding="utf-8")
    for placeholder, part in _PARTS.items():
        text = text.replace(placeholder, (_TEMPLATES / part).read_text(encoding="utf-8").rstrip())
    return text.replace("@PYTHON@", shlex.quote(str(python)).replace("%", "%%"))


def write_units(directory: Path, python: Path | None = None) -> str:
    """Write all units. Returns a line for the user."""
    for name in UNITS:
        write_file(directory / name, unit_text(name, python).encode(), 0o644)
    return f"wrote {NODE_UNIT} and the other units in {directory}"


if __name__ == "__main__":
    write_units(Path(sys.argv[1]), PACKAGE_PYTHON)  # The build of the package runs this.
