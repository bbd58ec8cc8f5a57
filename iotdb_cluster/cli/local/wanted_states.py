"""Finds out whether the work of a command is done already, for the option `--if-needed`.

Configuration tools repeat each command at every run. Each function returns the line to print if nothing is left to do,
and None if the command should do its work. Something that exists, but differs from what was asked for, is never taken
for done, and may raise `CommandRefused`. Only `already_installed` changes anything: it adds missing units, and then
returns the lines that say so.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from iotdb_cluster.cli.local.background_node import POLL_S, START_TIMEOUT_S, BackgroundNode
from iotdb_cluster.cli.local.installation import Installation
from iotdb_cluster.cli.local.new_configuration import REQUIRE_TLS, directory_settings, seeds_of, split_zones
from iotdb_cluster.cli.local.systemd_units import UNITS
from iotdb_cluster.cli.target import configured_node, host_without_port, member_address
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.admin.changes.start_progress import start_progress
from iotdb_cluster.client.admin.status import is_removed
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import ClusterError, CommandRefused
from iotdb_cluster.server.node.configuration.config import Configuration, files_in, load, load_file
from iotdb_cluster.settings import SECRETS, Settings, seed_nodes_text
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, is_in_use
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, decode_identity
from iotdb_cluster.system.lookups import files_below
from iotdb_cluster.system.polling import Timeout
from iotdb_cluster.types.identity import NodeId, address_text
from iotdb_cluster.types.precision import Precision

UNCHANGED = "nothing to do"
"""The start of the output if nothing was changed, by which a configuration tool can recognize that case."""


def already_initialised(
    directory: Path,
    arguments: Sequence[str],
    password: str | None,
    *,
    systemd: bool,
    has_tls: bool,
    installation: Installation | None = None,
    joined: Path | None = None,
    time_zone: str | None = None,
    precision: Precision | None = None,
) -> str | None:
    """Return the line to print if `init` has already written this configuration, or else None.

    With `--join`, `joined` is the existing node's configuration. Only the settings that the arguments decide are
    compared, because users edit the others. Raises `CommandRefused` if they differ.
    """
    hosts, zones = split_zones(arguments)
    if len(hosts) > 1 or joined is not None:
        confs = {host: directory / host / "conf" for host in hosts}
    else:
        confs = {next(iter(hosts), Settings().local_ip): directory / "conf"}
    if installation is not None:
        confs[next(iter(confs))] = installation.conf
    if not confs or not all(map(files_in, confs.values())):
        return None
    found = {host: load_file(conf) for host, conf in confs.items()}
    shared: dict[str, Any] = {**(REQUIRE_TLS if has_tls and joined is None else {})}
    shared |= directory_settings(systemd=True) if systemd else {}
    shared |= {} if password is None else {"password": password}
    shared |= {} if time_zone is None else {"time_zone": time_zone}
    shared |= {} if precision is None else {"timestamp_precision": precision.value}
    if joined is None:
        shared["seed_nodes"] = seed_nodes_text(sorted(seeds_of(hosts)))
        shared["cluster_secret"] = next(iter(found.values())).settings.cluster_secret
    else:
        shared["cluster_secret"] = load(joined).settings.cluster_secret
    for host, conf in confs.items():
        _check_same(found[host], shared | {"local_ip": host, "zone": zones.get(host, "")})
        settings = found[host].settings
        expected = [Path(file) for file in (settings.tls_ca, settings.tls_cert, settings.tls_key) if has_tls]
        if systemd and (installation is None or conf != installation.conf):
            expected += [conf.parent / unit for unit in UNITS]
        if missing := next((file for file in expected if not file.exists()), None):
            raise CommandRefused(f"{found[host].source} exists already, but {missing} is missing; choose another --dir")
    return f"{UNCHANGED}: the configuration is in {', '.join(map(str, confs.values()))}"


def _check_same(configuration: Configuration, wanted: Mapping[str, Any]) -> None:
    settings = configuration.settings
    for name, value in wanted.items():
        actual = seed_nodes_text(settings.seeds) if name == "seed_nodes" else getattr(settings, name)
        if actual != value:
            difference = f"another {name}" if name in SECRETS else f"{name} = {actual!r} instead of {value!r}"
            raise CommandRefused(
                f"{configuration.source} exists already, with {difference}; edit it, or choose another --dir"
            )


def already_installed(installation: Installation, home: Path) -> str | None:
    """Return the line to print if `install` has already installed this node, or else None.

    Missing units are added. Certificates only have to exist, because a renewal replaces them. Raises `CommandRefused`
    if this machine has another configuration.
    """
    source = home / "conf"
    if not files_in(installation.conf) or not files_in(source):
        return None
    installed, offered = load_file(installation.conf), load_file(source)
    names = sorted(installed.chosen.keys() | offered.chosen.keys())
    if different := [name for name in names if installed.chosen.get(name) != offered.chosen.get(name)]:
        raise CommandRefused(
            f"{installed.source} exists already, and differs from {offered.source} in {', '.join(different)}: "
            "this machine has a node, so edit that file instead"
        )
    for file in files_below(source):
        copy = installation.conf / file.relative_to(source)
        if file != offered.file and not copy.exists():
            raise CommandRefused(f"{installed.source} exists already, but {copy} is missing: copy {file} there")
    if not installation.has_units:
        return "\n".join(installation.add_units())
    return f"{UNCHANGED}: the node {installed.settings.local_ip} is installed in {installation.conf}"


def already_started(node: BackgroundNode) -> str | None:
    """Return the line to print if `start -d` finds the node running already, or else None.

    This waits for a node that is still starting, and raises `CommandRefused` if it never responds.
    """
    for _ in Timeout(START_TIMEOUT_S).polls(POLL_S):
        if not node.is_running:
            return None
        report = node.own_report()
        if report is not None and not report.is_stopping:
            return f"{UNCHANGED}: the node runs as process {report.pid}: {start_progress(report).words}"
    raise CommandRefused(f"a process uses {node.directory}, but no node responds: see its log, or stop it")


def already_stopped(confs: Sequence[Path]) -> str | None:
    """Return the line to print if `stop` finds no node running, or else None.

    The result is also None without any configuration, so that `stop` still fails if it was run in the wrong directory.
    """
    directories = [Path(load(conf, to_start=False).settings.data_dir) for conf in confs]
    if not directories or any(is_in_use(each / LOCK_FILE) for each in directories):
        return None
    return f"{UNCHANGED}: no node runs in {' or '.join(map(str, directories))}"


def already_removed(asked: Address, node: str, identifier: NodeId | None) -> str | None:
    """Return the line to print if `remove` finds `node`, which is `HOST[:META_PORT]`, removed already, or else None.

    This asks the node at `asked`. An address that never had a member does not count as removed.
    """
    # A removed node that has exited cannot list the nodes of its host.
    means_silent_node = host_without_port(node) == asked[0] and ask_report(asked, timeout_ms=2_000) is None
    target = asked if means_silent_node else member_address(asked, node)
    if (asked == target and _is_removed_here(target, identifier)) or is_removed(asked, target, identifier):
        return f"{UNCHANGED}: the node at {address_text(target)} was removed"
    return None


def _is_removed_here(target: Address, identifier: NodeId | None) -> bool:
    """Tell whether the data directory on this machine records that the node at `target` was removed.

    This is needed because, on the machine of a removed node, no member responds any more.
    """
    try:
        identity = decode_identity(Path(configured_node().data_dir, IDENTITY_FILE).read_bytes())
    except OSError, ClusterError:
        return False
    is_meant = (identity.address.ip, identity.address.meta_port) == target and identifier in (None, identity.identifier)
    if not is_meant or identity.tombstone is None:
        return False
    report = ask_report(target, timeout_ms=2_000)
    return report is None or report.node.identifier == identity.identifier
