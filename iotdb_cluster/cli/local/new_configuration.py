"""Writes the configuration of a new node or cluster: `iotdb-cluster init`."""

import ipaddress
import secrets
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from string import Template
from typing import Any

from iotdb_cluster.client.local_time import local_time_zone
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.files.new_files import write_file
from iotdb_cluster.node.config import YAML_NAME, files_in
from iotdb_cluster.node.config_text import as_yaml
from iotdb_cluster.settings import Settings, new_secret
from iotdb_cluster.types.identity import address_text

UNIT_NAME = "iotdb-cluster.service"
SYSTEMD_DATA_DIR = "/var/lib/iotdb-cluster"
"""The `StateDirectory` of the unit."""


def write_configurations(
    folder: Path, hosts: Sequence[str], password: str | None, *, systemd: bool, tls: bool = False
) -> list[str]:
    """Write `conf/` into `folder`, or into a subdirectory for each of several hosts. Returns what to tell the user.

    Without hosts, the node listens on loopback. Raises `CommandRefused` or `StartRefused` before anything is written.
    """
    hosts = [host.strip("[]") for host in hosts]
    shared = _shared_settings(hosts, password, systemd=systemd)
    shared |= {"client_tls": "require", "peer_tls": "require"} if tls else {}
    if len(hosts) > 1:
        nodes = {folder / host: _own_settings(host) | shared for host in hosts}
    else:
        nodes = {folder: (_own_settings(hosts[0]) if hosts else {}) | shared}
    on_loopback = [values.get("local_ip") for values in nodes.values() if Settings(**values).is_loopback_only]
    if 0 < len(on_loopback) < len(nodes):
        raise CommandRefused(f"{on_loopback[0]}: the other machines cannot reach this address; pass the real one")
    for home in nodes:
        if existing := files_in(home / "conf"):
            raise CommandRefused(f"{existing[0]} exists already; edit it, or choose another directory with --dir")
    from iotdb_cluster.cli.local.authority import Authority  # slow to import, and rarely needed

    authority = Authority(folder / "authority") if tls else None
    lines = [authority.advice] if authority else []
    for home, values in nodes.items():
        lines.append(write_file(home / "conf" / YAML_NAME, as_yaml(values).encode(), 0o600))
        if authority:
            lines.append(authority.issue(home / "conf" / "tls", hosts=[Settings(**values).local_ip]))
        if systemd:
            lines.append(write_file(home / UNIT_NAME, systemd_unit().encode(), 0o644))
    if hosts and password is None:
        lines.append(f"the password of root is {shared['password']}")
    if hosts and not tls:
        lines.append("warning: passwords and data will cross the network in plain text; --tls encrypts them")
    if len(hosts) == 2:
        lines.append("warning: two nodes stop serving if either fails; three tolerate the loss of one")
    step = f"follow the steps at the top of {UNIT_NAME}" if systemd else "run 'iotdb-cluster start -d'"
    where = "copy each directory to its machine, and there" if len(hosts) > 1 else f"in {folder.resolve()},"
    return [*lines, f"next: {where} {step}"]


def systemd_unit() -> str:
    """The unit for the Python that runs this command."""
    template = Template(Path(__file__).with_name(UNIT_NAME).read_text(encoding="utf-8"))
    return template.substitute(python=shlex.quote(sys.executable))


def _shared_settings(hosts: Sequence[str], password: str | None, *, systemd: bool) -> dict[str, Any]:
    default = Settings()
    seeds = [
        f"{address_text((host, default.local_meta_port))}:{default.local_data_port}"
        for host in hosts or [default.local_ip]
    ]
    values: dict[str, Any] = {
        "seed_nodes": ",".join(seeds),
        "replica_num": min(default.replica_num, len(seeds)),
        "require_read_schema": True,
        "time_zone": local_time_zone(),
        **({"data_dir": SYSTEMD_DATA_DIR} if systemd else {"data_dir": "data", "log_file": "log/node.log"}),
    }
    if hosts:
        values |= {"cluster_secret": new_secret(), "password": secrets.token_hex(10)}
    return values if password is None else values | {"password": password}


def _own_settings(host: str) -> dict[str, Any]:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        # A machine may resolve its own name to loopback, and its address may change.
        listens_on = host if host == "localhost" else "0.0.0.0"
        return {"local_ip": host, "bind_address": listens_on, "http_bind_address": listens_on}
    return {"local_ip": host, "http_bind_address": host}
