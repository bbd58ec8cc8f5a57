"""Writes the environment file that tells the services beside a node, such as pipes, how to reach the cluster.

Their systemd units run this module as root before each start. The services may not read the node's configuration,
because it holds the cluster's secret. They get only the addresses and the certificate authority, in a file for
`EnvironmentFile`.
"""

import re
import sys
from pathlib import Path

from iotdb_cluster.cli.options import complain
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.protocol.network.local_node import redirect_variables
from iotdb_cluster.server.node.configuration.config import client_addresses, files_in, load
from iotdb_cluster.settings import Settings
from iotdb_cluster.system.new_files import write_file


def client_variables(settings: Settings) -> dict[str, str]:
    variables = {"IOTDB_NODE": ",".join(client_addresses(settings))} | redirect_variables(settings)
    if settings.client_tls != "off":
        variables |= {"IOTDB_TLS": settings.client_tls, "IOTDB_CA_FILE": settings.tls_ca}
    return variables


def write_client_environment(conf: Path, file: Path) -> None:
    """Write the client variables of the node in `conf` to `file`.

    The file is empty on a machine without a node. Raises `StartRefused` for a bad configuration.
    """
    variables = client_variables(load(conf, to_start=False).settings) if files_in(conf) else {}
    write_file(file, "".join(f"{name}={_quoted(value)}\n" for name, value in variables.items()).encode(), 0o644)


def _quoted(value: str) -> str:
    return '"' + re.sub(r'["\\`$]', r"\\\g<0>", value) + '"'


if __name__ == "__main__":
    try:
        write_client_environment(*map(Path, sys.argv[1:]))
    except ClusterError as error:
        complain(str(error))
        sys.exit(1)
