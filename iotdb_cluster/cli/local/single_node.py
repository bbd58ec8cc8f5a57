"""Finds or creates the user's single node, which lives in the home directory and needs no manual configuration."""

import os
from contextlib import suppress
from pathlib import Path

from iotdb_cluster.cli.local.time_unit import precision_of, precision_setting
from iotdb_cluster.errors import CommandRefused, StartRefused
from iotdb_cluster.server.node.configuration.config import YAML_NAME, files_in, is_configured, load, load_file
from iotdb_cluster.server.node.configuration.config_text import as_yaml
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE
from iotdb_cluster.system.new_files import make_private_directory, write_file
from iotdb_cluster.system.option_defaults import CONFIGURED
from iotdb_cluster.types.precision import Precision

DIRECTORY = ".iotdb-cluster"
"""The name of the single node's directory, inside the user's home directory."""
SETTINGS = {"seed_nodes": "127.0.0.1:9003:40010", "replica_num": 1, "data_dir": ".", "log_file": "log/node.log"}


def home_directory() -> Path:
    """Return the user's home directory. Raises `CommandRefused` if there is none, as is common in a container."""
    try:
        return Path.home()
    except RuntimeError:
        raise CommandRefused(
            f"user {os.getuid()} has no home directory: pass -c CONF_DIR, or set IOTDB_DATA_DIR or HOME"
        ) from None


def single_conf() -> Path:
    """Return the configuration directory of the user's single node.

    Raises `CommandRefused` if the user has no home directory.
    """
    return home_directory() / DIRECTORY / "conf"


def configured_among(*directories: Path) -> list[Path]:
    """Return those of `directories` that configure a node, followed by that of the user's single node, if any.

    A node that is configured only by environment variables is found at `conf`, where `start` looks for it.
    """
    found = [each for each in directories if (is_configured(each) if each == CONFIGURED else files_in(each))]
    with suppress(CommandRefused):
        if files_in(single_conf()):
            found.append(single_conf())
    return found


def conf_to_start(*, single: bool, precision: Precision | None = None) -> Path:
    """Return the configuration directory that `start` should use.

    That is `conf`, if it exists or if environment variables describe a node. Otherwise, and always with `single`, it is
    that of the user's single node, which is created if needed. Raises `CommandRefused` if that node exists with
    another `precision`.
    """
    if not single and (os.path.isdir(CONFIGURED) or is_configured(CONFIGURED)):
        return CONFIGURED
    conf = single_conf()
    if not files_in(conf):
        make_private_directory(conf.parent)
        write_file(conf / YAML_NAME, as_yaml(SETTINGS | precision_setting(precision)).encode())
    elif precision:
        precision_of(conf, precision)
    return conf


def has_started(conf: Path) -> bool:
    """Tell whether the node configured in `conf` has ever started. False if this user cannot read the configuration."""
    with suppress(StartRefused, OSError):
        return Path(load(conf, to_start=False).settings.data_dir, IDENTITY_FILE).exists()
    return False


def started_single_node() -> Path | None:
    """Return the configuration directory of the user's single node if that node has ever started, or else None."""
    with suppress(CommandRefused, StartRefused, OSError):
        if Path(load_file(single_conf()).settings.data_dir, IDENTITY_FILE).exists():
            return single_conf()
    return None


def note_on_new_database(conf: Path) -> str:
    """Return a note that a node starting for the first time does not have the data of the user's single node.

    The user may expect to see that data. For any other start, return an empty string.
    """
    single = started_single_node()
    if single is None or has_started(conf):
        return ""
    return (
        f"note: this node is new, and does not have the data of your single node in {single.parent}. "
        "That node starts with 'iotdb-cluster start --single'"
    )
