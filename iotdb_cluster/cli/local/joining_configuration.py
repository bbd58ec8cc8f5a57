"""Writes the configurations for machines that are to join an existing cluster: `iotdb-cluster init --join`."""

import os
import secrets
import shlex
import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from iotdb_cluster.cli.local.installation import START_COMMAND, can_listen_on
from iotdb_cluster.cli.local.new_configuration import (
    PLAIN_TEXT_WARNING,
    REQUIRE_TLS,
    address_settings,
    check_unused,
    directory_settings,
    split_zones,
    write_directory,
)
from iotdb_cluster.cli.local.systemd_units import SERVICE_CONF
from iotdb_cluster.client.admin.calls import ask_report
from iotdb_cluster.client.admin.changes.reports import survey_from
from iotdb_cluster.client.connections.cluster_secrets import remember_configuration
from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.errors import CommandRefused, NotAuthenticated, RequestError, StatusCode
from iotdb_cluster.health.advice import advice_for, missing_majority
from iotdb_cluster.health.survey import HealthSurvey
from iotdb_cluster.health.zone_verdict import ZonePlan
from iotdb_cluster.protocol.network.local_node import known_members
from iotdb_cluster.server.node.configuration.config import Configuration, load
from iotdb_cluster.server.node.configuration.config_text import with_settings
from iotdb_cluster.server.node.configuration.variables import variable_of
from iotdb_cluster.settings import SeedNode, Settings, host_fault, is_loopback, new_secret, seed_nodes_text
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, is_in_use
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE
from iotdb_cluster.system.lookups import exists
from iotdb_cluster.system.new_files import write_file
from iotdb_cluster.types.identity import Node, address_text
from iotdb_cluster.types.status.report import Report
from iotdb_cluster.types.zones import zone_of

if TYPE_CHECKING:
    from iotdb_cluster.cli.local.authority import Authority

TLS_FILES = ("tls_ca", "tls_cert", "tls_key")
OF_ONE_MACHINE = frozenset(
    {
        *TLS_FILES,
        *("local_ip", "bind_address", "http_bind_address", "http_nodes", "http_tls_cert", "http_tls_key"),
        *("pg_bind_address", "data_dir", "log_file", "cluster_secret_file", "password_file", "zone"),
    }
)
"""The settings that are specific to one machine, so that a new machine does not inherit them."""

LOGIN_MS = 10_000


def write_joining_configurations(
    conf: Path, directory: Path, hosts: Sequence[str], *, systemd: bool, authority_directory: Path | None
) -> list[str]:
    """Write a directory in `directory` for each host that joins the node in `conf`. Returns what to tell the user.

    If that node lacks the secret or the TLS that the new ones get, its configuration is changed, too. Raises
    `CommandRefused` or `StartRefused` before anything is written.
    """
    existing = load(conf)
    report = _running_report(existing)
    survey = None if report is None else survey_from(report)
    growth = _Growth(existing, survey, *split_zones(hosts), authority_directory is not None)
    growth.check()
    changes = growth.changes()
    changed_file = _changed_content(existing, changes) if changes else None
    nodes = {directory / host: growth.settings_of(host, changes, systemd=systemd) for host in growth.hosts}
    for values in nodes.values():
        Settings(**values)
    check_unused(nodes)
    authority = None if authority_directory is None else _authority(authority_directory, existing.settings)

    lines = [authority.advice] if authority else []
    if changed_file is not None:
        lines += _change_existing(existing, changed_file, authority)
        lines.append(f"changed {', '.join(changes)} in {existing.source}")
    for home, values in nodes.items():
        has_default_zone = existing.chosen_zone is None
        lines += write_directory(home, values, authority, systemd=systemd, has_default_zone=has_default_zone)
        if existing.settings.has_tls:
            # While an authority is being replaced, this file holds both.
            write_file(home / "conf" / "tls" / "ca.pem", Path(existing.settings.tls_ca).read_bytes(), 0o644)
    lines.append("the cluster keeps its users and passwords")
    return [
        *lines,
        *growth.warnings(),
        *growth.warnings_of_silence(),
        *growth.forecast(),
        *growth.next_steps(directory, needs_restart=bool(changes), systemd=systemd),
    ]


@dataclass(frozen=True)
class _Growth:
    """The plan for adding the new `hosts` to the cluster of an existing node.

    `survey` is None if that node is not running.
    """

    existing: Configuration
    survey: HealthSurvey | None
    hosts: Sequence[str]
    zones: Mapping[str, str]
    """The zone that the user has named for each host, or the empty string."""
    has_authority: bool

    @property
    def members(self) -> tuple[Node, ...]:
        return () if self.survey is None else self.survey.members

    def _member_at(self, host: str) -> Node | None:
        address = (host, self._settings.local_meta_port)
        return next((node for node in self.members if node.meta_address == address), None)

    @property
    def _further_hosts(self) -> list[str]:
        """Return the hosts that do not have the address of a member."""
        return [host for host in self.hosts if self._member_at(host) is None]

    @property
    def _silent(self) -> list[Node]:
        """Return the members that do not respond, except those that are being removed."""
        if self.survey is None:
            return []
        return [node for node in self.survey.silent if self.survey.state_of(node.identifier) != "leaving"]

    @property
    def _irreplaceable(self) -> list[Node]:
        """Return the unresponsive members that the cluster would refuse to replace."""
        return [node for node in self._silent if self.survey and missing_majority(self.survey, node)]

    @property
    def _awaited(self) -> list[Node]:
        """Return the unresponsive members that a new node may have to wait for.

        A member that a new host can replace by having its address is left out.
        """
        replaced = set(map(self._member_at, self.hosts)).difference(self._irreplaceable)
        return [node for node in self._silent if node not in replaced]

    @property
    def _predecessors(self) -> dict[str, Node]:
        """Map hosts with new addresses to the unresponsive members that they should replace, if those are lost for
        good.

        Hosts and replaceable members are paired in order, and any that are left over are omitted.
        """
        replaceable = [node for node in self._awaited if node not in self._irreplaceable]
        return dict(zip(self._further_hosts, replaceable, strict=False))

    @property
    def _settings(self) -> Settings:
        return self.existing.settings

    @property
    def _turns_tls_on(self) -> bool:
        return self.has_authority and not self._settings.has_tls

    @property
    def _leaves_loopback(self) -> bool:
        """Tell whether the existing node is on a loopback address, and either lacks a secret or gets a new host that is
        not on loopback.

        A new node on the same machine must then take its place.
        """
        has_reachable_host = not all(map(is_loopback, self.hosts))
        return is_loopback(self._settings.local_ip) and (has_reachable_host or not self._settings.cluster_secret)

    @property
    def _own_address(self) -> str:
        return address_text((self._settings.local_ip, self._settings.local_meta_port))

    def check(self) -> None:
        self._check_hosts()
        has_default_password = (self._settings.username, self._settings.password) == ("root", "root")
        if not self.members and (has_default_password or self._leaves_loopback or self._turns_tls_on):
            raise CommandRefused(f"the node of {self.existing.source} does not run; start it first")
        if has_default_password and _accepts_default_password(self._settings):
            raise CommandRefused(
                "root still has the password root, which a node accepts only from its own machine. Change it "
                """first: iotdb-cluster sql -e "ALTER USER root SET PASSWORD 'NEW_PASSWORD'" (clients that log in as """
                "root then need the new one)"
            )
        if self._leaves_loopback:
            self._check_successor()
        elif not all(map(is_loopback, self.hosts)) and (
            local := next((node for node in self.members if is_loopback(node.ip)), None)
        ):
            address = address_text(local.meta_address)
            raise CommandRefused(f"other machines cannot reach {address}; run 'iotdb-cluster remove {address}' first")
        if self._turns_tls_on:
            self._check_tls_switch()

    def _check_hosts(self) -> None:
        if not self.hosts:
            raise CommandRefused("--join needs the address of each new machine: iotdb-cluster init ADDRESS --join")
        for host in self.hosts:
            if fault := host_fault(host):
                raise CommandRefused(f"{host!r}: {fault}")
            if self.hosts.count(host) > 1:
                raise CommandRefused(f"{host} is listed twice")
            if host == self._settings.local_ip:
                raise CommandRefused(f"{host} is the address of the existing node; pass only those of new machines")
            if self._settings.zone and not self.zones[host]:
                raise CommandRefused(f"{host} has no zone, but the existing node has one: pass {host}@ZONE")
            if is_loopback(host) and not is_loopback(self._settings.local_ip):
                raise CommandRefused(f"{host}: the other machines cannot reach this address; pass the real one")

    def _check_successor(self) -> None:
        unreachable = f"other machines cannot reach the existing node at {self._own_address}"
        if len(self.members) > 1:
            raise CommandRefused(
                f"{unreachable}, and its cluster has {len(self.members)} nodes. Only a single node can move to another "
                "address: remove the others, or use 'iotdb-cluster backup' and 'restore' with a new cluster"
            )
        if len(self.hosts) > 1 or not _is_own_address(self.hosts[0]):
            raise CommandRefused(
                f"{unreachable}. First move it: pass only the address at which others reach this machine, not "
                f"{' '.join(self.hosts)}"
            )

    def _check_tls_switch(self) -> None:
        if len(self.members) > 1:
            raise CommandRefused(
                f"the {len(self.members)} nodes of this cluster have no TLS. Leave out --tls and --authority, or "
                "switch them first: see 'Switching a running cluster' in docs/security.md"
            )
        if self.existing.file is not None and exists(key := self.existing.file.parent / Settings().tls_key):
            raise CommandRefused(f"{key} exists, but TLS is off: turn it on with that key, or move the file away")

    def changes(self) -> dict[str, str]:
        """Return the settings that the existing node must change in order to work with the new nodes."""
        changes = {} if self._settings.cluster_secret else {"cluster_secret": new_secret()}
        if self._turns_tls_on:
            # A node that is about to leave serves its clients as before.
            changes |= {"peer_tls": "require"} if self._leaves_loopback else REQUIRE_TLS
            changes |= {name: getattr(Settings(), name) for name in TLS_FILES if name in self.existing.chosen}
        return changes

    def settings_of(self, host: str, changes: Mapping[str, str], *, systemd: bool) -> dict[str, Any]:
        settings = self._settings
        members = [SeedNode(node.ip, node.meta_port, node.data_port) for node in self.members] or known_members(
            settings
        )
        added = [SeedNode(each, settings.local_meta_port, settings.local_data_port) for each in self.hosts]
        values = {name: value for name, value in self.existing.chosen.items() if name not in OF_ONE_MACHINE}
        values |= address_settings(host, self.zones[host]) | directory_settings(systemd=systemd)
        values["seed_nodes"] = seed_nodes_text(
            {(seed.ip, seed.meta_port): seed for seed in (*members, *added)}.values()
        )
        if self.survey is not None:
            values["cluster_id"] = self.survey.newest.cluster_id
        values["cluster_secret"] = changes.get("cluster_secret", settings.cluster_secret)
        if settings.password == "root":
            # The cluster's password counts. This one keeps the default from ever being valid on the new machine.
            values["password"] = secrets.token_hex(10)
        else:
            values["password"] = settings.password
        if self._turns_tls_on:
            values |= REQUIRE_TLS
        if self._leaves_loopback:
            # Both nodes have the same ports, so this one cannot listen on all interfaces. Its seed node will leave.
            own = address_text((host, settings.local_client_port))
            values |= {"bind_address": host, "http_bind_address": host, "pg_bind_address": host, "http_nodes": own}
        return values

    def warnings(self) -> list[str]:
        settings, lines = self._settings, []
        has_tls = settings.has_tls or self._turns_tls_on
        if self._leaves_loopback:
            ports = filter(None, (settings.http_port, settings.pg_port, settings.rpc_port, settings.local_client_port))
            lines.append(
                f"warning: once the old node is removed, nothing listens on {settings.local_ip} any more. Before that, "
                f"point collectors, Grafana and other clients to {self.hosts[0]} (ports {', '.join(map(str, ports))})"
                f"{', with TLS and ca.pem' if has_tls else ''}"
            )
        elif self._turns_tls_on:
            lines.append("warning: after its restart, the existing node requires TLS; give ca.pem to all its clients")
        if not has_tls:
            lines.append(PLAIN_TEXT_WARNING)
        elif not self.has_authority:
            lines.append(
                "warning: the cluster uses TLS, and no certificate was issued. Put node.pem and node.key into each "
                "conf/tls, or delete the new directories and pass --authority DIR"
            )
        return lines

    def warnings_of_silence(self) -> list[str]:
        if self.survey is None:
            return []
        return [
            f"warning: {address_text(node.meta_address)} does not respond, and a new node may have to wait for it. "
            f"{advice_for(self.survey, node).text}."
            for node in self._awaited
        ]

    def forecast(self) -> list[str]:
        """Return the line that says whether the cluster survives the loss of a zone after all steps.

        There is no line if the cluster would have a single zone, if an unresponsive member would remain, or if the
        existing node is not running or is to leave its loopback address.
        """
        if self.survey is None or self._leaves_loopback or len(self._awaited) > len(self._predecessors):
            return []
        plan = ZonePlan.of_cluster(self.survey).without(node.identifier for node in self._predecessors.values())
        for host in self.hosts:
            plan = plan.with_node(address_text((host, self._settings.local_meta_port)), zone_of(self.zones[host], host))
        return (replace(plan, replica_num=Settings().replica_num) if self._gets_replicas else plan).forecast()

    @property
    def _gets_replicas(self) -> bool:
        """Tell whether the new hosts bring the cluster up to enough nodes for the default replica count."""
        return len(self.members) < Settings().replica_num <= len(self.members) + len(self._further_hosts)

    def next_steps(self, directory: Path, *, needs_restart: bool, systemd: bool) -> list[str]:
        steps = []
        if needs_restart and self.existing.file is not None:
            conf = self.existing.file.parent
            option = shlex.join(["-c", str(conf)])
            by_hand = f"iotdb-cluster stop {option} && iotdb-cluster start -d {option}"
            restart = "systemctl restart iotdb-cluster" if conf == SERVICE_CONF else by_hand
            steps.append(f"restart the existing node: '{restart}'")
        if self._irreplaceable:
            addresses = ", ".join(address_text(node.meta_address) for node in self._irreplaceable)
            steps.append(f"start {addresses} again")
        for host in self.hosts:
            where = (
                f"in {directory / host},"
                if self._leaves_loopback
                else f"copy {directory / host} to its machine, and there"
            )
            steps.append(f"{where} run {self._commands_of(host, systemd=systemd)}")
        if self._leaves_loopback:
            steps.append(f"there, run 'iotdb-cluster remove {self._own_address}'")
        elif self._gets_replicas:
            steps.append(f"run 'iotdb-cluster replicas {Settings().replica_num}', so that one node may fail")
        return [f"next: {step}" for step in steps]

    def _commands_of(self, host: str, *, systemd: bool) -> str:
        if systemd:
            usual = f"'iotdb-cluster install .' and '{START_COMMAND}'"
        elif (old := self._member_at(host)) is not None:
            usual = f"'iotdb-cluster replace {old.identifier}'"
        else:
            usual = "'iotdb-cluster add -d'"
        if (silent := self._predecessors.get(host)) is None:
            return usual
        replacement = f"'iotdb-cluster replace {silent.identifier}'"
        if systemd:
            # The unit replaces only a member at its own address.
            replacement = (
                f"'iotdb-cluster install .' and {replacement} as in 'Adding or replacing a machine' of docs/nodes.md"
            )
        address = address_text(silent.meta_address)
        return f"{replacement} if {address} is lost for good. Otherwise, start that node first, and run {usual}"


def _changed_content(existing: Configuration, changes: Mapping[str, str]) -> bytes:
    """Return the new content of the existing node's configuration file.

    Raises `CommandRefused` if the node's environment variables would have to change instead.
    """
    if existing.file is None or changes.keys() & existing.from_variables:
        raise CommandRefused(
            f"the existing node needs other values of {', '.join(map(variable_of, changes))}, and this command cannot "
            "change its variables: set them (docs/security.md), restart it, and run this command again"
        )
    return with_settings(existing.file, changes)


def _running_report(existing: Configuration) -> Report | None:
    """Fetch the report of the existing node, or return None if it is not running."""
    settings = existing.settings
    if not is_in_use(Path(settings.data_dir, LOCK_FILE)):
        return None
    remember_configuration(settings)
    try:
        report = ask_report((settings.local_ip, settings.local_meta_port))
    except NotAuthenticated:
        report = None
    if report is None:
        raise CommandRefused(f"the node of {existing.source} does not respond; if that file has changed, restart it")
    if report.blind:
        raise CommandRefused(
            f"the node of {existing.source} has not met its cluster yet; 'iotdb-cluster status' says why"
        )
    return report


def _accepts_default_password(settings: Settings) -> bool:
    session = InternalSession([(settings.local_ip, settings.local_client_port)], "root", "root", dialect="2020")
    try:
        session.open(within_ms=LOGIN_MS)
    except RequestError as error:
        if error.code != StatusCode.WRONG_LOGIN_PASSWORD_ERROR:
            raise
        return False
    session.close()
    return True


def _is_own_address(host: str) -> bool:
    """Tell whether a node on this machine can listen at `host`. A name that resolves to loopback does not count."""
    if not can_listen_on(host):
        return False
    address = str(socket.getaddrinfo(host, 0, type=socket.SOCK_STREAM)[0][4][0])
    return host == address or not is_loopback(address)


def _authority(directory: Path, settings: Settings) -> Authority:
    from iotdb_cluster.cli.local.authority import Authority  # slow to import, and rarely needed

    authority = Authority(directory, may_create=not settings.has_tls)
    if settings.has_tls and not authority.is_among(Path(settings.tls_ca)):
        raise CommandRefused(
            f"the authority in {directory} is not in {settings.tls_ca}, so the nodes would not trust it"
        )
    return authority


def _change_existing(existing: Configuration, content: bytes, authority: Authority | None) -> list[str]:
    """Write the changed configuration of the existing node, and issue a certificate for it if it had no TLS but gets it
    now.
    """
    assert existing.file is not None
    file, settings = existing.file.resolve(), existing.settings
    written, lines = [file], []
    if authority is not None and not settings.has_tls:
        tls = existing.file.parent / "tls"
        lines.append(authority.issue(tls, hosts=[settings.local_ip]))
        written += [tls, *tls.iterdir()]
    write_file(file, content, 0o600)
    if os.geteuid() == 0:
        # Under systemd, root runs this command, but another user runs the node.
        owner = Path(settings.data_dir, IDENTITY_FILE).stat()
        for path in written:
            os.chown(path, owner.st_uid, owner.st_gid)
    return lines
