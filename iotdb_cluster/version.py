"""The installed version of this release, and the versions of Apache IoTDB that a node reports to its clients."""

from importlib.metadata import PackageNotFoundError, version


def _installed_version() -> str:
    try:
        return version("iotdb-cluster")
    except PackageNotFoundError:  # run from a checkout that is not installed
        return "0+unknown"


VERSION = _installed_version()

INTERFACE_VERSION = "0.10.0-SNAPSHOT"
"""The version that IoTDB 0.10 reports to clients."""

CURRENT_INTERFACE_VERSION = "2.0.1"
"""The version of Apache IoTDB that is reported to current clients, and whose responses they get."""
