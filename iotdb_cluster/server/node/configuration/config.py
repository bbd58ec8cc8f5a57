"""Reads a configuration directory: `iotdb-cluster.yaml`, or the `iotdb-cluster.properties` of IoTDB 0.10.

Any mistake in a file raises `StartRefused`, with one line that names file, key and value.
"""

import ipaddress
import os
import socket
import stat
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from iotdb_cluster.errors import Fault, StartRefused
from iotdb_cluster.protocol.network.local_node import known_members
from iotdb_cluster.server.node.configuration.config_formats import settings_in
from iotdb_cluster.settings import SECRET_VARIABLE, Settings
from iotdb_cluster.types.identity import address_text
from iotdb_cluster.types.passwords import DEFAULT_COST, ROUNDS_MAX_COUNT, Cost

YAML_NAME = "iotdb-cluster.yaml"
PROPERTIES_NAME = "iotdb-cluster.properties"
ANY_NAME = (YAML_NAME, "iotdb-cluster.yml", PROPERTIES_NAME)

HASH_ROUNDS_VARIABLE = "IOTDB_PASSWORD_HASH_ROUNDS"
"""Replaces the `p` of scrypt for new password hashes. A test suite that starts many nodes sets it to 1."""

PID_FILE = "node.pid"
"""In the data directory while the node serves."""


@dataclass(frozen=True, slots=True)
class Configuration:
    settings: Settings
    file: Path
    notices: tuple[str, ...] = ()
    chosen: Mapping[str, Any] = field(default_factory=dict, compare=False, repr=False)
    """The settings that the file names, as it has them."""

    @property
    def summary(self) -> str:
        return f"using {self.file.resolve()}; the data is in {self.settings.data_dir}"


def load(place: Path, *, to_start: bool = True) -> Configuration:
    """Read the configuration from a directory or a file; raises `StartRefused`.

    A relative `data_dir` starts at the directory above the configuration, wherever the node was started. Only a start
    needs the secret, which may be in the environment of another terminal.
    """
    file = _find(place)
    try:
        data = file.read_bytes()
    except OSError as error:
        raise StartRefused(f"{file}: cannot be read: {error.strerror}") from error
    notices: list[str] = []
    try:
        values = settings_in(file, data, notices)
        settings = Settings(**values | _secret(values, file.resolve().parent))
        if to_start:
            check_secret(settings)
    except StartRefused as error:
        raise StartRefused(f"{file}: {error}") from error
    if values.get("cluster_secret") and file.stat().st_mode & stat.S_IROTH:
        notices.append(f"every user of this machine can read cluster_secret: let only the node's user read {file}")
    home = file.resolve().parent.parent
    paths: dict[str, Any] = {
        name: str(file.resolve().parent / Path(getattr(settings, name)).expanduser())
        for name in ("tls_ca", "tls_cert", "tls_key")
        if settings.has_tls
    }
    settings = replace(settings, data_dir=str(home / Path(settings.data_dir).expanduser()), **paths)
    return Configuration(settings, file, (*notices, *warnings_about(settings)), values)


def _secret(values: Mapping[str, object], directory: Path) -> dict[str, str]:
    if secret := os.environ.get(SECRET_VARIABLE):
        return {"cluster_secret": secret}
    if not (name := values.get("cluster_secret_file")):
        return {}
    file = directory / Path(str(name)).expanduser()
    try:
        return {"cluster_secret": file.read_text(encoding="utf-8").strip()}
    except (OSError, UnicodeDecodeError) as error:
        raise StartRefused(f"cluster_secret_file = {name}: cannot be read: {error}") from error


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

    Debian writes such a line for the machine's own name into /etc/hosts. systemd-resolved answers so until the network
    is up, so another start may help.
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
    """The address of a host, if its name is known and stands for a loopback address."""
    try:
        address = str(socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)[0][4][0])
    except socket.gaierror:
        return None
    return address if ipaddress.ip_address(address).is_loopback else None


def warnings_about(settings: Settings) -> tuple[str, ...]:
    if settings.is_loopback_only or (settings.username, settings.password) != ("root", "root"):
        return ()
    way_out = "set password before the first start, or run ALTER USER root SET PASSWORD"
    return (f"listening on {settings.bind_address} with the account root/root that everybody knows: {way_out}",)


def files_in(directory: Path) -> list[Path]:
    """The configuration files in a directory. Other spellings of the names count only if the usual ones are absent."""
    usual = [directory / name for name in (YAML_NAME, PROPERTIES_NAME) if os.path.isfile(directory / name)]
    return usual or sorted(file for file in directory.glob("*") if file.name.lower() in ANY_NAME)


def _find(place: Path) -> Path:
    if place.is_file():
        return place
    files = files_in(place)
    if len(files) > 1:
        raise StartRefused(f"{place}: has both {files[0].name} and {files[1].name}; keep one of them")
    if not files:
        raise StartRefused(
            f"{place}: has neither {YAML_NAME} nor {PROPERTIES_NAME}; pass another directory with -c CONF_DIR, or "
            "write a configuration with 'iotdb-cluster init'"
        )
    return files[0]


def client_addresses(settings: Settings) -> list[str]:
    """The client ports for the programs beside a node: its own, and then those of the other nodes."""
    own = address_text((settings.local_ip, settings.local_client_port))
    # The other machines usually have the same client port.
    members = [address_text((member.ip, settings.local_client_port)) for member in known_members(settings)]
    others = [node.strip() for node in settings.http_nodes.split(",")] if settings.http_nodes else members
    return list(dict.fromkeys([own, *others]))


def sql_port_notice(settings: Settings, *, is_served: bool) -> str:
    """The line that `start` prints about the PostgreSQL port."""
    if not is_served:
        return f"warning: standard SQL is not served: pg_port {settings.pg_port} is not free; the log has the cause"
    return f"standard SQL: psql -h {settings.pg_host} -p {settings.pg_port} -U {settings.username}"
