"""Creates the configuration of a single node for users who have none."""

from collections.abc import Callable
from pathlib import Path

CONFIGURED = Path("conf")
FOLDER = ".iotdb-cluster"
"""In the home folder."""
SETTINGS = """\
# Written by 'iotdb-cluster start'. conf/iotdb-cluster.yaml of the project describes all settings.
seed_nodes: 127.0.0.1:9003:40010
replica_num: 1
data_dir: .
log_file: log/node.log
"""


def single_node(say: Callable[[str], None]) -> Path:
    """The folder `conf` if it exists, or that of the user's own node, which is created if needed."""
    if CONFIGURED.is_dir():
        return CONFIGURED
    folder = Path.home() / FOLDER
    conf = folder / "conf"
    file = conf / "iotdb-cluster.yaml"
    if not file.exists():
        conf.mkdir(parents=True, exist_ok=True)
        file.write_text(SETTINGS, encoding="utf-8")
    say(f"the data is in {folder}")
    return conf
