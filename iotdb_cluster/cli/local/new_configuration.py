"""Writes the configuration of a new node or cluster: `iotdb-cluster init`."""

import secrets
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from iotdb_cluster.cli.local.installation import START_COMMAND, Installation
from iotdb_cluster.cli.local.permit import identity_in, new_cluster_id, write_permit
from iotdb_cluster.cli.local.systemd_units import SERVICE_DATA_DIR, write_units
from iotdb_cluster.cli.local.time_unit import precision_setting
from iotdb_cluster.errors import ClusterError, CommandRefused
from iotdb_cluster.health.zone_verdict import ZonePlan
from iotdb_cluster.machine_zones import NO_ZONE, machine_zone
from iotdb_cluster.server.node.configuration.config import YAML_NAME, files_in
from iotdb_cluster.server.node.configuration.config_text import as_yaml
from iotdb_cluster.settings import SeedNode, Settings, new_secret, seed_nodes_text
from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.system.temporary_files import temporary_directory
from iotdb_cluster.types.identity import address_text, is_host_name
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.zones import zone_fault, zone_of

if TYPE_CHECKING:
    from iotdb_cluster.cli.local.authority import Authority

REQUIRE_TLS = {"client_tls": "require", "peer_tls": "require"}
PLAIN_TEXT_WARNING = "warning: passwords and data will cross the network in plain text; --tls encrypts them"


def write_configurations(
    directory: Path,
    hosts: Sequence[str],
    password: str | None,
    *,
    systemd: bool,
    authority_directory: Path | None = None,
    installation: Installation | None = None,
    time_zone: str | None = None,
    precision: Precision | None = None,
) -> list[str]:
    """Write `conf/` into `directory`, or into a subdirectory for each of several hosts. Returns what to tell the user.

    Each node also gets the permit for one bootstrap. For a service, it lies beside `conf/` until `install` moves it.
    A single node whose data directory belongs to a cluster already gets the id of that cluster instead.

    Without hosts, the node listens on loopback. With an `installation`, the first node goes there instead.
    Invalid arguments raise `CommandRefused` or `StartRefused` before anything is written. The installation can still
    raise `CommandRefused` later, for example if `useradd` fails.
    """
    hosts, zones = split_zones(hosts)
    shared = _shared_settings(hosts, password, time_zone or _zone_of_machine(), systemd=systemd)
    shared |= precision_setting(precision)
    data_dir = installation.default_data_dir if installation else directory / shared["data_dir"]
    # Without an installation, the directory of a service may be meant for another machine.
    kept_id = _cluster_id_in(data_dir) if len(hosts) <= 1 and (installation or not systemd) else None
    shared |= {"cluster_id": kept_id} if kept_id else {}
    shared |= REQUIRE_TLS if authority_directory else {}
    if len(hosts) > 1:
        nodes = {directory / host: address_settings(host, zones[host]) | shared for host in hosts}
    else:
        nodes = {directory: (address_settings(hosts[0], zones[hosts[0]]) if hosts else {}) | shared}
    for values in nodes.values():
        Settings(**values).check_for_new_cluster()
    on_loopback = [values.get("local_ip") for values in nodes.values() if Settings(**values).is_loopback_only]
    if 0 < len(on_loopback) < len(nodes):
        raise CommandRefused(f"{on_loopback[0]}: the other machines cannot reach this address; pass the real one")
    own = {} if installation is None else nodes.pop(next(iter(nodes)))
    if installation is not None:
        installation.check(Settings(**own))
    check_unused(nodes)
    from iotdb_cluster.cli.local.authority import Authority  # slow to import, and rarely needed

    authority = None if authority_directory is None else Authority(authority_directory)
    lines = [authority.advice] if authority else []
    for home, values in nodes.items():
        # The configuration comes last, so an interrupted command can be repeated.
        if not kept_id:
            write_permit(home if systemd else home / values["data_dir"], shared["cluster_id"])
        lines += write_directory(home, values, authority, systemd=systemd)
    if installation is not None:
        with temporary_directory("iotdb-cluster-") as staging:
            write_permit(Path(staging), shared["cluster_id"])
            write_directory(Path(staging), own, authority, systemd=False)
            lines += installation.add_node(Path(staging))
    if kept_id:
        lines.append(
            f"note: {data_dir} holds a node already, which keeps its data, users and passwords. To begin a new cluster "
            "instead, move the content of that directory and the new configuration elsewhere, and repeat this command"
        )
    elif hosts and password is None:
        lines.append(f"the password of root is {shared['password']}")
    if hosts and not authority:
        lines.append(PLAIN_TEXT_WARNING)
    if len(hosts) == 2:
        lines.append("warning: two nodes stop serving if either fails; three tolerate the loss of one")
    else:
        port = Settings().local_meta_port
        seeds = {address_text((host, port)): zone_of(zones[host], host) for host in hosts}
        lines += ZonePlan.of_seeds(seeds, shared["replica_num"]).forecast() if seeds else []
    step = f"run 'iotdb-cluster install .' and '{START_COMMAND}'" if systemd else "run 'iotdb-cluster start -d'"
    if installation is not None:
        lines.append(f"next: run '{START_COMMAND}'")
    if nodes:
        where = "copy each directory to its machine, and there" if len(hosts) > 1 else f"in {directory.resolve()},"
        lines.append(f"next: {where} {step}")
    return lines


def _cluster_id_in(data_dir: Path) -> str | None:
    """Return the id of the cluster to which a data directory belongs, if any. The start reports a damaged one."""
    with suppress(OSError, ClusterError):
        identity = identity_in(data_dir)
        if identity is not None and identity.cluster_id is not None:
            return identity.cluster_id.hex()
    return None


def split_zones(arguments: Sequence[str]) -> tuple[list[str], dict[str, str]]:
    """Split arguments of the form HOST[@ZONE] into the hosts and the zone of each. Raises `CommandRefused`."""
    hosts, zones = [], {}
    for argument in arguments:
        host, separator, zone = argument.partition("@")
        if fault := ("must not be empty" if separator and not zone else zone_fault(zone)):
            raise CommandRefused(f"{argument!r}: the zone after @ {fault}")
        hosts.append(host.strip("[]"))
        zones[hosts[-1]] = zone
    if any(zones.values()) and (unnamed := [host for host in hosts if not zones[host]]):
        raise CommandRefused(f"{unnamed[0]} has no zone, but other hosts have one: pass {unnamed[0]}@ZONE")
    return hosts, zones


def check_unused(homes: Iterable[Path]) -> None:
    for home in homes:
        if existing := files_in(home / "conf"):
            raise CommandRefused(f"{existing[0]} exists already; edit it, or choose another directory with --dir")


def write_directory(
    home: Path,
    values: Mapping[str, Any],
    authority: Authority | None,
    *,
    systemd: bool,
    has_default_zone: bool = False,
) -> list[str]:
    """Write the configuration of one machine into `home`, with its certificate and systemd units if wanted.

    Returns what to tell the user.
    """
    text = as_yaml(values, has_default_zone=has_default_zone)
    lines = [write_file(home / "conf" / YAML_NAME, text.encode(), 0o600)]
    if authority:
        lines.append(authority.issue(home / "conf" / "tls", hosts=[Settings(**values).local_ip]))
    if systemd:
        lines.append(write_units(home))
    return lines


def seeds_of(hosts: Sequence[str]) -> list[SeedNode]:
    """Return the seed nodes of a new cluster on these hosts, or on loopback if there are none."""
    default = Settings()
    return [SeedNode(host, default.local_meta_port, default.local_data_port) for host in hosts or [default.local_ip]]


def _zone_of_machine() -> str:
    """Return the ID of this machine's time zone, or raise `CommandRefused` if it is unknown.

    The current UTC offset is no substitute, because it would be wrong for a part of each year.
    """
    zone = machine_zone()
    if not zone.is_known:
        raise CommandRefused(f"{NO_ZONE}. Name the zone of the cluster, as in --time-zone Europe/Berlin")
    return zone.zone_id


def _shared_settings(hosts: Sequence[str], password: str | None, time_zone: str, *, systemd: bool) -> dict[str, Any]:
    default = Settings()
    seeds = seeds_of(hosts)
    values: dict[str, Any] = {
        "cluster_id": new_cluster_id(),
        "seed_nodes": seed_nodes_text(seeds),
        "replica_num": min(default.replica_num, len(seeds)),
        "time_zone": time_zone,
        **directory_settings(systemd=systemd),
    }
    if hosts:
        values |= {"cluster_secret": new_secret(), "password": secrets.token_hex(10)}
    return values if password is None else values | {"password": password}


def directory_settings(*, systemd: bool) -> dict[str, Any]:
    return {"data_dir": SERVICE_DATA_DIR} if systemd else {"data_dir": "data", "log_file": "log/node.log"}


def address_settings(host: str, zone: str) -> dict[str, Any]:
    return _listening_settings(host) | ({"zone": zone} if zone else {})


def _listening_settings(host: str) -> dict[str, Any]:
    if is_host_name(host):
        # A machine may resolve its own name to loopback. Its addresses may change, and may be of either family.
        listens_on = host if host == "localhost" else "::"
        return {"local_ip": host} | dict.fromkeys(("bind_address", "http_bind_address", "pg_bind_address"), listens_on)
    return {"local_ip": host, "http_bind_address": host, "pg_bind_address": host}
