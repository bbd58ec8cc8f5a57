"""Reads the configuration of a node: a file in its configuration directory, and the variables that override it.

The file is `iotdb-cluster.yaml`, or the `iotdb-cluster.properties` of IoTDB 0.10. A mistake raises `StartRefused`,
with one line that names the file or the variable, and usually the key and the value. Some mistakes cause only a notice,
such as an unknown variable beside a file.
"""

import ipaddress
import os
import socket
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from iotdb_cluster.errors import Fault, StartRefused
from iotdb_cluster.machine_zones import machine_zone
from iotdb_cluster.protocol.network.local_node import has_run_here, known_members
from iotdb_cluster.server.node.configuration.chosen_zone import is_default_in, notices_about_default
from iotdb_cluster.server.node.configuration.config_formats import settings_in
from iotdb_cluster.server.node.configuration.paths import RelativePaths, as_named, holds_node
from iotdb_cluster.server.node.configuration.variables import (
    SETTING_OF,
    describes_node,
    settings_in_environment,
    unknown_variables,
    variable_of,
    without_settings,
)
from iotdb_cluster.settings import SECRETS, SeedNode, Settings, is_loopback, seed_nodes_text
from iotdb_cluster.system.journald import print_error
from iotdb_cluster.system.lookups import is_file
from iotdb_cluster.system.option_defaults import CONFIGURED
from iotdb_cluster.system.secret_files import read_secret
from iotdb_cluster.types.helpers.passwords import DEFAULT_COST, ROUNDS_MAX_COUNT, Cost
from iotdb_cluster.types.helpers.placeholders import NOT_REPLACED, has_placeholder
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.messages.remedies import how_to_set_password
from iotdb_cluster.types.processes.exits import sql_not_served
from iotdb_cluster.types.status.report import Report

YAML_NAME = "iotdb-cluster.yaml"
PROPERTIES_NAME = "iotdb-cluster.properties"
ANY_NAME = (YAML_NAME, "iotdb-cluster.yml", PROPERTIES_NAME)

HASH_ROUNDS_VARIABLE = "IOTDB_PASSWORD_HASH_ROUNDS"
"""The environment variable that replaces scrypt's `p` for new password hashes. Tests with many nodes set it to 1."""

PID_FILE = "node.pid"
"""The file with the process id, which exists in the data directory while the node serves."""


ENVIRONMENT = "the environment"


@dataclass(frozen=True, slots=True)
class Configuration:
    settings: Settings
    file: Path | None
    """The configuration file, or None if only environment variables describe the node."""
    notices: tuple[str, ...] = ()
    chosen: Mapping[str, Any] = field(default_factory=dict, compare=False, repr=False)
    """The settings that the file or a variable names, as they are given."""
    from_variables: tuple[str, ...] = ()
    """The names of the settings that come from a variable."""
    chosen_zone: str | None = None
    """The time zone of the HTTP port: `http_time_zone`, or else `time_zone`. None means the zone of the machine."""

    @property
    def source(self) -> str:
        return ENVIRONMENT if self.file is None else str(self.file)

    @property
    def summary(self) -> str:
        sources = [] if self.file is None else [str(as_named(self.file))]
        sources += map(variable_of, self.from_variables)
        return f"using {', '.join(sources)}; the data is in {self.settings.data_dir}"

    def print_notices(self) -> None:
        """Print the notices as warnings, for a command whose user does not see the log."""
        for notice in self.notices:
            print_error(f"warning: {notice}")


def load(place: Path, *, to_start: bool = True, environment: Mapping[str, str] = os.environ) -> Configuration:
    """Read the configuration from a directory or a file, and from the environment; raises `StartRefused`.

    A relative `data_dir` starts at the directory above the configuration, wherever the node was started. The cluster
    secret is required only with `to_start`, because other commands may run in a terminal whose environment lacks it.
    """
    variables = settings_in_environment(environment)
    file = None if _needs_no_file(place, environment) else _find(place)
    notices: list[str] = []
    paths = RelativePaths(place if file is None else file.parent, file, notices)
    try:
        notices += _check_unknown(environment, has_file=file is not None)
        written = {} if file is None else _settings_in_file(file, notices)
        defaults = _defaults_without_file(variables) if file is None else {}
        chosen = _overridden(written, variables)
        settings = _with_paths(Settings(**defaults | chosen | _secrets_in_files(chosen, paths)), paths)
        if file is not None and "data_dir" in variables:
            _check_leaves_no_data(settings, replace(settings, data_dir=written.get("data_dir", "")), file)
        if to_start:
            check_secret(settings)
    except StartRefused as error:
        raise StartRefused(f"{file or ENVIRONMENT}: {error}") from error
    notices += _placeholder_notices(settings, chosen)
    notices += _client_password_notices(settings, environment)
    if to_start and not settings.time_zone and not (zone := machine_zone()).is_known:
        notices.append(zone.warning("time_zone: Europe/Berlin"))
    chosen_zone = settings.time_zone or None
    if settings.http_time_zone:
        chosen_zone = settings.http_time_zone
    elif chosen_zone and file is not None and "time_zone" not in variables and is_default_in(file, chosen_zone):
        notices += notices_about_default(settings)
        chosen_zone = None
    return Configuration(settings, file, tuple(notices), chosen, tuple(variables), chosen_zone)


def load_file(place: Path) -> Configuration:
    """Read a node's configuration from its file alone, as a system service would see it.

    The settings in this process's environment are ignored, except for the cluster secret.
    """
    return load(place, to_start=False, environment=without_settings(os.environ))


def is_configured(directory: Path) -> bool:
    """Tell whether a node is configured, by a file in `directory` or by environment variables."""
    return bool(files_in(directory)) or _needs_no_file(directory, os.environ)


def _needs_no_file(place: Path, environment: Mapping[str, str]) -> bool:
    """Return True if environment variables describe the node, and `place` has no configuration file.

    A directory that the user has named must exist, because a mistyped one would drop all settings of its file.
    """
    return describes_node(environment) and (place == CONFIGURED or os.path.isdir(place)) and not _may_have_file(place)


def _may_have_file(place: Path) -> bool:
    """Tell whether `place` is or contains a configuration file, or is a directory that this user cannot read."""
    is_closed = os.path.isdir(place) and not os.access(place, os.R_OK | os.X_OK)
    return is_closed or os.path.isfile(place) or bool(files_in(place))


def _settings_in_file(file: Path, notices: list[str]) -> dict[str, Any]:
    try:
        data = file.read_bytes()
    except OSError as error:
        raise StartRefused(f"cannot be read: {error.strerror}") from error
    values = settings_in(file, data, notices)
    if values.get("cluster_secret") and file.stat().st_mode & stat.S_IROTH:
        notices.append(f"every user of this machine can read cluster_secret: let only the node's user read {file}")
    return values


def _check_unknown(environment: Mapping[str, str], *, has_file: bool) -> Iterator[str]:
    """Yield a notice for each `IOTDB_` environment variable that nothing reads.

    Without a configuration file, a variable that looks like a misspelt setting raises `StartRefused`, as a misspelt key
    in a file does. With a file it causes only a notice, because it may be a variable of the user's own, which earlier
    releases have accepted.
    """
    for variable, meant in unknown_variables(environment).items():
        problem = f"{variable}: there is no such variable{f'; did you mean {meant}?' if meant else ''}"
        if meant in SETTING_OF and not has_file:
            raise StartRefused(problem)
        yield problem


def _defaults_without_file(variables: Mapping[str, Any]) -> dict[str, Any]:
    """Return the defaults of `seed_nodes` and `replica_num` for a node that only environment variables describe.

    A node that names neither its address nor other nodes is a single node. A missing variable raises `StartRefused`.

    `data_dir` has no default, because a container would lose the data in a directory that is not a volume. `seed_nodes`
    has no default if `local_ip` is not a loopback address, because each of three machines would bootstrap a cluster of
    its own.
    """
    if "data_dir" not in variables:
        raise StartRefused(f"{variable_of('data_dir')} is not set: without a configuration file, it names the data")
    given = Settings(**variables)
    if "seed_nodes" in variables:
        return {"replica_num": min(given.replica_num, len(given.seeds))}
    alone = seed_nodes_text([SeedNode(given.local_ip, given.local_meta_port, given.local_data_port)])
    if not is_loopback(given.local_ip):
        raise StartRefused(f"{variable_of('seed_nodes')} is not set: list the first nodes, or {alone} for a single one")
    return {"seed_nodes": alone, "replica_num": 1}


def _overridden(written: Mapping[str, Any], variables: Mapping[str, Any]) -> dict[str, Any]:
    """Merge the settings of the file with those of the variables, which take precedence.

    A variable with a secret, such as the password, also overrides the setting that names a file with that secret.
    """
    replaced = {f"{name}_file" for name in SECRETS if name in variables}
    return {name: value for name, value in {**written, **variables}.items() if name not in replaced}


def _secrets_in_files(chosen: Mapping[str, Any], paths: RelativePaths) -> dict[str, Any]:
    secrets = {}
    for name in SECRETS:
        setting = f"{name}_file"
        if not (value := chosen.get(setting)):
            continue
        try:
            secret = read_secret(paths.file(setting, str(value)), keeps_byte_order_mark=name == "cluster_secret")
        except ValueError as error:
            raise StartRefused(f"{setting} = {value}: {error}") from error
        if not secret and name == "password":
            raise StartRefused(f"{setting} = {value}: the file is empty; write the password into it")
        secrets[name] = secret
    return secrets


def _with_paths(settings: Settings, paths: RelativePaths) -> Settings:
    names = ["tls_ca", "tls_cert", "tls_key"] if settings.has_tls else []
    names += ["http_tls_cert", "http_tls_key"] if settings.http_tls_cert else []
    files: dict[str, Any] = {name: str(paths.file(name, getattr(settings, name))) for name in names}
    return replace(settings, data_dir=str(paths.data_directory(settings.data_dir)), **files)


def _check_leaves_no_data(settings: Settings, by_file: Settings, file: Path) -> None:
    """Raise `StartRefused` if the `data_dir` variable names a place without a node, but the file's has this node."""
    if holds_node(Path(settings.data_dir)):
        return
    directory = RelativePaths(file.parent, file, []).data_directory(by_file.data_dir)
    if has_run_here(replace(settings, data_dir=str(directory)), on_same_port=True):
        raise StartRefused(
            f"{variable_of('data_dir')} names {settings.data_dir}, which holds no node, but this node has its data in "
            f"{directory}: unset the variable, or move the data there"
        )


def _placeholder_notices(settings: Settings, chosen: Mapping[str, Any]) -> Iterator[str]:
    for name in settings.placeholder_secrets:
        yield f"{name} is only a placeholder, which others can guess: change it (docs/security.md); {NOT_REPLACED}"
    for name, value in chosen.items():
        if name not in SECRETS and isinstance(value, str) and has_placeholder(value):
            yield f"{name} = {value}: is used as it is; {NOT_REPLACED}"


def _client_password_notices(settings: Settings, environment: Mapping[str, str]) -> Iterator[str]:
    """Yield a notice if a new node is started with a client's password variable, but with the default password.

    Whoever does so has probably meant the password of the main account.
    """
    if settings.password != Settings().password or holds_node(Path(settings.data_dir)):
        return
    for variable, setting in (("IOTDB_PASSWORD", "password"), ("IOTDB_PASSWORD_FILE", "password_file")):
        if environment.get(variable, "") not in ("", settings.password):
            yield f"{variable} is the login of clients: a node takes its first password from {variable_of(setting)}"


def password_cost() -> Cost:
    """The cost of the password hashes that this node makes; raises `StartRefused`."""
    rounds = os.environ.get(HASH_ROUNDS_VARIABLE) or str(DEFAULT_COST.p)
    if not rounds.isdecimal() or not 1 <= int(rounds) <= ROUNDS_MAX_COUNT:
        raise StartRefused(f"{HASH_ROUNDS_VARIABLE} = {rounds!r}: must be a number from 1 to {ROUNDS_MAX_COUNT}")
    return DEFAULT_COST._replace(p=int(rounds))


def check_secret(settings: Settings) -> None:
    """Raise `StartRefused` for a node that other machines can reach without a secret."""
    if not settings.is_loopback_only and not settings.cluster_secret:
        raise StartRefused(
            f"cluster_secret is not set, and this node listens on {settings.bind_address}: whoever reaches it could "
            "change the cluster. 'iotdb-cluster secret' prints a new secret: give the same one to all machines"
        )


def check_address(settings: Settings) -> None:
    """Raise a `Fault` if `local_ip` is a name for a loopback address here, but other machines have to connect.

    Debian writes such a line for the machine's own name into /etc/hosts. systemd-resolved also resolves that name to a
    loopback address until the network is up, so a later start may succeed. Nothing is checked if `bind_address` differs
    from `local_ip`.
    """
    if settings.is_loopback_only or settings.bind_address != settings.local_ip:
        return
    address = _loopback_of(settings.local_ip)
    if address and not all(_loopback_of(member.ip) for member in known_members(settings)):
        raise Fault(
            f"local_ip = {settings.local_ip}: this machine takes the name for {address}, where other machines cannot "
            "connect: correct /etc/hosts, or set bind_address to the address of this machine or to 0.0.0.0"
        )


def _loopback_of(host: str) -> str | None:
    """Return the loopback address to which a host name resolves, or None if it is unknown or has another address."""
    try:
        address = str(socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)[0][4][0])
    except socket.gaierror:
        return None
    return address if ipaddress.ip_address(address).is_loopback else None


def default_password_warning(settings: Settings) -> str:
    """Return the warning for a node whose main account has the default password, or "" if it serves only loopback."""
    if all(map(is_loopback, settings.bind_addresses.values())):
        return ""
    return (
        f"{settings.username} still has the default password, so clients on other machines cannot log in as "
        f"{settings.username}. That password works only from the node's own machine. "
        f"{how_to_set_password(settings.username)}"
    )


def files_in(directory: Path) -> list[Path]:
    """The configuration files in a directory. Other spellings of the names count only if the usual ones are absent."""
    try:
        usual = [directory / name for name in (YAML_NAME, PROPERTIES_NAME) if is_file(directory / name)]
    except PermissionError:
        return []  # This user can neither use a file there nor replace one.
    except OSError as error:
        raise StartRefused(f"{error.filename}: {error.strerror}") from error
    if usual or not os.path.isdir(directory):
        return usual
    return sorted(file for file in directory.glob("*") if file.name.lower() in ANY_NAME)


def _find(place: Path) -> Path:
    if os.path.isfile(place):
        return place
    files = files_in(place)
    if len(files) > 1:
        raise StartRefused(f"{place}: has both {files[0].name} and {files[1].name}; keep one of them")
    if not files:
        raise StartRefused(
            f"{place}: has neither {YAML_NAME} nor {PROPERTIES_NAME}; pass another directory with -c CONF_DIR, "
            "write a configuration with 'iotdb-cluster init', or use environment variables (docs/configuration.md)"
        )
    return files[0]


def client_addresses(settings: Settings) -> list[str]:
    """Return the `host:port` addresses for the HTTP gateway or a local client: this node's, then the others'."""
    own = address_text((settings.local_ip, settings.local_client_port))
    # The other machines usually have the same client port.
    members = [address_text((member.ip, settings.local_client_port)) for member in known_members(settings)]
    others = [node.strip() for node in settings.http_nodes.split(",")] if settings.http_nodes else members
    return list(dict.fromkeys([own, *others]))


def sql_port_notice(settings: Settings, report: Report | None) -> str:
    """The line that `start` prints about the PostgreSQL port."""
    if report is None or not report.pg_port:
        return f"warning: standard SQL is not served: pg_port {settings.pg_port} is not free; the log has the cause"
    for process in report.failing_processes:
        if process.name == "standard_sql" and not process.has_served:
            return f"warning: {sql_not_served(process.exit_status)}"
    return f"standard SQL: psql -h {settings.pg_host} -p {settings.pg_port} -U {settings.username}"
