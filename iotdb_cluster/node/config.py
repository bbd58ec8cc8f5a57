"""Reads a configuration folder: `iotdb-cluster.yaml` of this project, or `iotdb-cluster.properties` of the original.

Any mistake in a file raises `StartRefused`, with one line that names file, key and value.
"""

import ipaddress
import os
import re
import socket
import stat
import textwrap
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields, replace
from pathlib import Path

import yaml

from iotdb_cluster.errors import Fault, StartRefused
from iotdb_cluster.settings import SECRET_VARIABLE, Settings, settings_from, similar_name

YAML_NAME = "iotdb-cluster.yaml"
PROPERTIES_NAME = "iotdb-cluster.properties"

RENAMED = {"consistency_level": "read_consistency"}
"""Settings of the original, in lower case, that have another name here."""

WITHOUT_EFFECT = frozenset(
    {
        "enable_thrift_compression",
        "log_deletion_check_interval_second",
        "max_number_of_logs",
        "max_removed_log_size",
        "query_time_out_sec",
        "use_batch_in_catch_up",
    }
)
"""Settings of the original or of an earlier release, in lower case, that are accepted but have no effect."""

SECTIONS = {
    "address": "Addresses and ports of this node.",
    "cluster": "The cluster. Use the same values on all of its nodes.",
    "network": "Connections and messages, on all three ports.",
    "clients": "Sessions, queries and writes of clients.",
    "http": "The HTTP gateway, a separate process next to the node (docs/ingest.md).",
    "security": "Access to the ports between nodes.",
    "raft": "Timeouts and limits of the Raft groups. Use the same values on all nodes.",
    "storage": "Folders, files and memory.",
    "logging": "The log of the node.",
}


@dataclass(frozen=True, slots=True)
class Configuration:
    settings: Settings
    file: Path
    notices: tuple[str, ...] = ()


def load(place: Path, *, to_start: bool = True) -> Configuration:
    """Read the configuration from a folder or a file; raises `StartRefused`.

    A relative `data_dir` starts at the folder above the configuration, wherever the node was started. Only a start
    needs the secret, which may be in the environment of another terminal.
    """
    file = _find(place)
    try:
        text = file.read_text(encoding="utf-8")
    except (OSError, UnicodeDecodeError) as error:
        raise StartRefused(f"{file}: cannot be read: {error}") from error
    notices: list[str] = []
    try:
        values = _from_properties(text, notices) if file.suffix == ".properties" else _from_yaml(text, notices)
        settings = settings_from(values | _secret(values, file.resolve().parent))
        if to_start:
            check_secret(settings)
    except StartRefused as error:
        raise StartRefused(f"{file}: {error}") from error
    if values.get("cluster_secret") and file.stat().st_mode & stat.S_IROTH:
        notices.append(f"every user of this machine can read cluster_secret: let only the node's user read {file}")
    home = file.resolve().parent.parent
    settings = replace(settings, data_dir=str(home / Path(settings.data_dir).expanduser()))
    return Configuration(settings, file, (*notices, *warnings_about(settings)))


def _secret(values: Mapping[str, object], folder: Path) -> dict[str, object]:
    if secret := os.environ.get(SECRET_VARIABLE):
        return {"cluster_secret": secret}
    if not (name := values.get("cluster_secret_file")):
        return {}
    file = folder / Path(str(name)).expanduser()
    try:
        return {"cluster_secret": file.read_text(encoding="utf-8").strip()}
    except (OSError, UnicodeDecodeError) as error:
        raise StartRefused(f"cluster_secret_file = {name}: cannot be read: {error}") from error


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
    address = _address_of(settings.local_ip)
    if _is_loopback(address) and not all(_is_loopback(_address_of(seed.ip)) for seed in settings.seeds):
        raise Fault(
            f"local_ip = {settings.local_ip}: this machine takes the name for {address}, where other machines cannot "
            "connect: correct /etc/hosts, or set bind_address to the address of this machine or to 0.0.0.0"
        )


def _address_of(host: str) -> str:
    """The address of a host; empty if the name is unknown."""
    try:
        return str(socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)[0][4][0])
    except socket.gaierror:
        return ""


def _is_loopback(address: str) -> bool:
    return address != "" and ipaddress.ip_address(address).is_loopback


def warnings_about(settings: Settings) -> tuple[str, ...]:
    if settings.is_loopback_only or (settings.username, settings.password) != ("root", "root"):
        return ()
    way_out = "set password before the first start, or say ALTER USER root SET PASSWORD"
    return (f"listening on {settings.bind_address} with the account root/root that everybody knows: {way_out}",)


def as_yaml() -> str:
    """The text of `conf/iotdb-cluster.yaml`: every setting with its meaning and its default."""
    return "\n".join(_yaml_lines()) + "\n"


def _yaml_lines() -> Iterator[str]:
    yield "# All settings of a node, with their defaults. `make fix` generates this file from settings.py:"
    yield "# copy it to change settings. Units: _ms milliseconds, _mb MiB, _bytes bytes."
    for section, heading in SECTIONS.items():
        yield f"\n# ---- {heading}"
        for item in fields(Settings):
            if item.metadata["section"] == section:
                yield ""
                yield from textwrap.wrap(
                    item.metadata["meaning"], width=110, initial_indent="# ", subsequent_indent="# "
                )
                yield f"{item.name}: {_yaml_scalar(item.default)}"


def _yaml_scalar(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    return str(value) if isinstance(value, int) else '"' + str(value) + '"'


def _find(place: Path) -> Path:
    if place.is_file():
        return place
    files = [place / name for name in (YAML_NAME, PROPERTIES_NAME) if (place / name).is_file()]
    if len(files) > 1:
        raise StartRefused(f"{place}: has both {YAML_NAME} and {PROPERTIES_NAME}; keep one of them")
    if not files:
        raise StartRefused(
            f"{place}: has neither {YAML_NAME} nor {PROPERTIES_NAME}; name a folder that has (-c CONF_DIR)"
        )
    return files[0]


class _StrictLoader(yaml.SafeLoader):
    """Refuses a duplicate key. YAML libraries silently drop one of them."""

    def construct_mapping(self, node: yaml.MappingNode, deep: bool = False) -> dict[object, object]:
        keys = [self.construct_object(key, deep=True) for key, _ in node.value]
        for key in keys:
            if keys.count(key) > 1:
                raise StartRefused(f"{key}: is set twice")
        return super().construct_mapping(node, deep=deep)


def _from_yaml(text: str, notices: list[str]) -> dict[str, object]:
    """The settings in a YAML file. Those without effect are added to `notices`."""
    try:
        values = yaml.load(text, Loader=_StrictLoader)  # a SafeLoader
    except yaml.YAMLError as error:
        raise StartRefused(f"is not YAML: {' '.join(str(error).split())}") from error
    if values is None:
        return {}
    if not isinstance(values, dict):
        raise StartRefused("must be lines of 'setting: value'")
    for key in sorted(WITHOUT_EFFECT & values.keys()):
        notices.append(f"{key} = {str(values.pop(key)).lower()}: has no effect here")
    seeds = values.get("seed_nodes")
    if isinstance(seeds, list):
        values["seed_nodes"] = ",".join(str(seed) for seed in seeds)
    return values


def _from_properties(text: str, notices: list[str]) -> dict[str, object]:
    """The settings in a Java properties file. Those without effect are added to `notices`."""
    kinds = {item.name: type(item.default) for item in fields(Settings)}
    values: dict[str, object] = {}
    for key, value in _properties(text):
        name = RENAMED.get(key.lower(), key.lower())
        if name in WITHOUT_EFFECT:
            notices.append(f"{key} = {value}: has no effect here")
        elif name not in kinds:
            raise StartRefused(f"{key} = {value}: there is no such setting{similar_name(name, kinds)}")
        else:
            values[name] = _converted(key, value, kinds[name])
    return values


def _converted(key: str, value: str, kind: type) -> object:
    if kind is int:
        if re.fullmatch(r"[+-]?[0-9]+", value) is None:
            raise StartRefused(f"{key} = {value!r}: must be a whole number")
        return int(value)
    if kind is bool:
        if value.lower() not in ("true", "false"):
            raise StartRefused(f"{key} = {value!r}: must be true or false")
        return value.lower() == "true"
    # The original skips empty parts of a list.
    return ",".join(part.strip() for part in value.split(",") if part.strip()) if key.lower() == "seed_nodes" else value


def _properties(text: str) -> Iterator[tuple[str, str]]:
    """Keys and values as `java.util.Properties.load` reads them: the last line of a key counts."""
    logical = re.sub(r"(?m)(?<!\\)((?:\\\\)*)\\\n[ \t\f]*", r"\1", text.replace("\r\n", "\n").replace("\r", "\n"))
    for line in logical.split("\n"):
        stripped = line.strip(" \t\f")
        if stripped and stripped[0] not in "#!":
            match = re.match(r"((?:\\.|[^\\=: \t\f])+)[ \t\f]*(?:[=:][ \t\f]*)?(.*)", stripped, re.DOTALL)
            if match is None:
                raise StartRefused(f"{stripped}: is not KEY=VALUE")
            yield _unescaped(match[1]), _unescaped(match[2])


def _unescaped(text: str) -> str:
    special = {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}

    def one(match: re.Match[str]) -> str:
        code = match[1]
        return chr(int(code[1:], 16)) if len(code) == 5 else special.get(code, code)

    return re.sub(r"\\(u[0-9A-Fa-f]{4}|.)", one, text)


if __name__ == "__main__":
    print(as_yaml(), end="")  # noqa: T201  # `make fix` writes the file from it
