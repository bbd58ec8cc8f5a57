"""The user's own node in the home directory, which needs no configuration to be written by hand."""

from pathlib import Path

from iotdb_cluster.server.node.configuration.config import YAML_NAME, files_in
from iotdb_cluster.server.node.configuration.config_text import as_yaml
from iotdb_cluster.system.new_files import write_file

CONFIGURED = Path("conf")
DIRECTORY = ".iotdb-cluster"
"""In the home directory."""
SETTINGS = {"seed_nodes": "127.0.0.1:9003:40010", "replica_num": 1, "data_dir": ".", "log_file": "log/node.log"}


def single_conf() -> Path:
    return Path.home() / DIRECTORY / "conf"


def conf_to_start(*, single: bool) -> Path:
    """The directory `conf` if it exists and `single` is false. Otherwise that of the user's node, created if needed."""
    if CONFIGURED.is_dir() and not single:
        return CONFIGURED
    conf = single_conf()
    if not files_in(conf):
        write_file(conf / YAML_NAME, as_yaml(SETTINGS).encode())
    return conf
