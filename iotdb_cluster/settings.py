"""All settings of a node: name with unit, default, meaning and allowed values.

`conf/iotdb-cluster.yaml` is generated from this file by `make fix`. `Settings(...)` raises `StartRefused` for an
invalid value, with one line that names the setting and usually the value. An invalid secret is not shown.
"""

import ipaddress
import re
import secrets
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, fields
from difflib import get_close_matches
from enum import Enum
from typing import Any

from iotdb_cluster.errors import RequestError, StartRefused
from iotdb_cluster.machine_zones import machine_zone
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.helpers.passwords import is_default_password
from iotdb_cluster.types.helpers.placeholders import NOT_REPLACED, is_placeholder, placeholder_hint
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import address_text, is_every_address
from iotdb_cluster.types.precision import Precision
from iotdb_cluster.types.zones import zone_fault

Check = Callable[[Any], str | None]
"""A validator of a setting. It returns the rule that a value breaks, or None if the value is allowed."""


SECRET_VARIABLE = "IOTDB_CLUSTER_SECRET"
"""The environment variable that overrides `cluster_secret`."""

SECRET_MIN_CHARACTERS = 16

LOG_MEMORY_ENTRIES = 20_000
LOG_MEMORY_MB = 32
"""The limits on the applied entries that a log keeps in memory, unless the user sets others."""


def new_secret() -> str:
    return secrets.token_hex(32)


class Section(Enum):
    """A part of the configuration file. The value is its heading."""

    ADDRESS = "Addresses and ports of this node."
    CLUSTER = "The cluster. Use the same values on all of its nodes."
    NETWORK = "Connections and messages."
    CLIENTS = "Sessions, queries and writes of clients."
    HTTP = "The HTTP gateway, a separate process next to the node."
    POSTGRESQL = "Standard SQL on the PostgreSQL port. The first connection starts a separate process for it."
    SECURITY = "Encryption, and access to the ports between nodes."
    RAFT = "Timeouts and limits of the Raft groups. Use the same values on all nodes."
    STORAGE = "Directories, files and memory."
    LOGGING = "The log of the node."

    def setting[T: (int, bool, str)](
        self, default: T, meaning: str, check: Check | None = None, *, secret: bool = False
    ) -> T:
        """Declare a field of `Settings` in this section."""
        return field(default=default, repr=not secret, metadata={"section": self, "meaning": meaning, "check": check})


def _between(low: int, high: int) -> Check:
    return lambda value: None if low <= value <= high else f"must be from {low} to {high}"


def _one_of(*allowed: str) -> Check:
    return lambda value: None if value in allowed else f"must be one of {', '.join(allowed)}"


def _not_empty(value: str) -> str | None:
    return None if value.strip() else "must not be empty"


def _cluster_id(value: str) -> str | None:
    is_valid = re.fullmatch("([0-9a-f]{16}){0,2}", value)
    return None if is_valid else "must be 16 or 32 hexadecimal digits in lower case, or empty"


def host_fault(host: str) -> str | None:
    """Return what is wrong with a host name or an address (IPv6 without brackets), or None if it is valid."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        labels = host.rstrip(".").split(".")
        named = len(host) <= 253 and all(
            re.fullmatch(r"[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?", x) for x in labels
        )
        if not named or re.fullmatch(r"[0-9.]+", host):
            return "must be an IPv4 or IPv6 address or a host name"
    return None


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def is_callable_address(host: str, port: int) -> bool:
    """Tell whether an address that an unauthenticated caller has named is well-formed enough to connect to.

    For some invalid addresses, sockets raise other errors than `OSError`.
    """
    is_plain = re.fullmatch(r"(?a)(?!.*\.\.)[\w.:-]+(%\w{1,15})?", host) is not None
    return is_plain and _advertised(host) is None and 0 < port < 65_536


def _advertised(host: str) -> str | None:
    """Return why other nodes could not connect to this host, or None if it is valid.

    The address for all interfaces, such as 0.0.0.0, is refused.
    """
    with suppress(ValueError):
        if ipaddress.ip_address(host).is_unspecified:
            return "must be an address that other nodes can connect to; to listen on every interface set bind_address"
    return host_fault(host)


def _bindable(host: str) -> str | None:
    return None if host == "" else host_fault(host)


def _time_zone_or_empty(name: str) -> str | None:
    try:
        normalised(name or "UTC")
    except RequestError:
        return "must be an offset such as +08:00 or a zone such as Asia/Shanghai"
    return None


def _long_enough(secret: str) -> str | None:
    if secret and len(secret) < SECRET_MIN_CHARACTERS:
        return f"must have at least {SECRET_MIN_CHARACTERS} characters: 'iotdb-cluster secret' prints one"
    return None


@dataclass(frozen=True, slots=True, order=True)
class SeedNode:
    """A node in `seed_nodes`."""

    ip: str
    meta_port: int
    data_port: int


def parse_seed_nodes(text: str) -> tuple[SeedNode, ...]:
    """Parse `ip:meta_port:data_port,...` and sort the nodes. IPv6 addresses need brackets. Raises `ValueError`."""
    seeds = []
    for part in (p.strip() for p in text.split(",")):
        match = re.fullmatch(r"(?:\[([0-9A-Fa-f:.%a-z]+)\]|([^:\[\]]+)):(\d{1,5}):(\d{1,5})", part)
        if match is None:
            raise ValueError(f"'{part}' is not ip:meta_port:data_port")
        seed = SeedNode(match[1] or match[2], int(match[3]), int(match[4]))
        if fault := _advertised(seed.ip):
            raise ValueError(f"'{seed.ip}' {fault}")
        if not (0 < seed.meta_port < 65_536 and 0 < seed.data_port < 65_536):
            raise ValueError(f"'{part}' has a port that is not from 1 to 65535")
        seeds.append(seed)
    if len({(s.ip, s.meta_port) for s in seeds}) != len(seeds):
        raise ValueError("a node is listed twice")
    return tuple(sorted(seeds))


def seed_nodes_text(seeds: Iterable[SeedNode]) -> str:
    return ",".join(f"{address_text((seed.ip, seed.meta_port))}:{seed.data_port}" for seed in seeds)


def _seeds(text: str) -> str | None:
    try:
        parse_seed_nodes(text)
    except ValueError as error:
        return f"must be ip:meta_port:data_port of each node, separated by commas; {error}"
    return None


ADDRESS, CLUSTER, NETWORK, CLIENTS, HTTP, POSTGRESQL, SECURITY, RAFT, STORAGE, LOGGING = Section

PORT = _between(1, 65_535)
RPC_PORT = 6667
"""The default port of Apache IoTDB's own clients."""
PG_PORT = 15_432
TIME_MS = _between(1, 86_400_000)
SIZE_MB = _between(1, 1_048_576)
COUNT = _between(1, 1_000_000_000)
TLS_MODE = _one_of("off", "allow", "require")


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """All settings of a node. Units: `_ms` milliseconds, `_s` seconds, `_mb` MB of 1,024 kB, `_bytes` bytes."""

    # The first names and defaults are those of IoTDB 0.10.
    local_ip: str = ADDRESS.setting(
        "127.0.0.1", "The address that this node gives to others: IPv4, IPv6 or a host name.", _advertised
    )
    local_meta_port: int = ADDRESS.setting(9003, "Port for the meta group and for operators.", PORT)
    local_data_port: int = ADDRESS.setting(40010, "Port for the data groups.", PORT)
    local_client_port: int = ADDRESS.setting(55560, "Port for clients.", PORT)
    rpc_port: int = ADDRESS.setting(
        RPC_PORT,
        "Second port for clients: the default of Apache IoTDB's own clients. 0: none. If another program uses it, the "
        "node starts without it.",
        _between(0, 65_535),
    )
    bind_address: str = ADDRESS.setting(
        "", "The address to listen on; 0.0.0.0 for all interfaces, :: also with IPv6. Empty: local_ip.", _bindable
    )
    avoid_leading: bool = ADDRESS.setting(
        False, "This node votes and stores data, but leads a group only when no other member can. For a small machine."
    )
    zone: str = ADDRESS.setting(
        "",
        "The name of what fails together with this node, such as a room or the host of several VMs. A new node takes a "
        "place at which its groups span zones. Empty: local_ip.",
        zone_fault,
    )
    seed_nodes: str = CLUSTER.setting(
        "127.0.0.1:9003:40010,127.0.0.1:9004:40011,127.0.0.1:9005:40012",
        "The first nodes, as ip:meta_port:data_port, separated by commas. Use the same list on all of them, and "
        "brackets for IPv6. Only read when a node starts for the first time.",
        _seeds,
    )
    bootstrap_listen_ms: int = CLUSTER.setting(
        -1,
        "How long a node with an empty directory listens for members of an earlier cluster before it bootstraps a new "
        "one. -1: three times election_timeout_max_ms, or not at all if only this machine can connect.",
        _between(-1, 86_400_000),
    )
    start_wait_s: int = CLUSTER.setting(
        0,
        "After a start of the whole cluster, how long a majority waits for the other nodes before it elects leaders. "
        "It always waits three times election_timeout_max_ms. Raise it before you start nodes from VM snapshots.",
        _between(0, 86_400),
    )
    cluster_name: str = CLUSTER.setting(
        "default", "Nodes of clusters with different names refuse each other.", _not_empty
    )
    cluster_id: str = CLUSTER.setting(
        "",
        "The id of this node's cluster, as 'iotdb-cluster status --json' shows it, or its first half. 'init' and "
        "'set-cluster-id' set it. A node with an empty directory joins only this cluster, and begins a new one only "
        "with the permit that those commands leave in the directory.",
        _cluster_id,
    )
    confirm_replacements: bool = CLUSTER.setting(
        True,
        "If 'start --auto' replaces a member because its directory is empty, 'status' warns, and no other member is "
        "replaced until ACCEPT REPLACEMENT. Turn it off on platforms that replace all disks on purpose.",
    )
    replica_num: int = CLUSTER.setting(
        3,
        "Copies of all data, each on another node. With 3, one node may fail; with 1 or 2, none. Only read when the "
        "cluster is bootstrapped; later, 'iotdb-cluster replicas N' changes it.",
        _between(1, 99),
    )
    timestamp_precision: str = CLUSTER.setting(
        Precision.MS.value,
        "The unit of the times of points: ms, us or ns. Only read when the cluster is bootstrapped.",
        _one_of(*Precision),
    )
    data_dir: str = STORAGE.setting(
        "",
        "The data directory. A relative path starts at the parent of the configuration directory. "
        "Empty: run/node-<local_meta_port>.",
    )

    max_concurrent_client_num: int = NETWORK.setting(
        1024,
        "Maximum number of connections to each port. Further ones are refused with a message.",
        _between(1, 100_000),
    )
    connection_time_out_ms: int = NETWORK.setting(
        20_000, "Maximum time to wait for the response of another node.", TIME_MS
    )
    frame_max_mb: int = NETWORK.setting(64, "Maximum size of a message.", _between(1, 1024))
    request_memory_limit_mb: int = NETWORK.setting(
        128,
        "Maximum size of the large requests of clients that are in progress. Further ones wait. One request at a "
        "time may exceed this limit. The default is lower with less than 8 GB of memory.",
        SIZE_MB,
    )
    element_max_count: int = NETWORK.setting(
        1_000_000, "Maximum number of elements in all lists, maps and structs of one message.", COUNT
    )
    frame_timeout_ms: int = NETWORK.setting(
        20_000, "Maximum time without progress while a message is received.", TIME_MS
    )
    send_timeout_ms: int = NETWORK.setting(20_000, "Maximum time without progress while a response is sent.", TIME_MS)

    write_deadline_ms: int = CLIENTS.setting(
        0,
        "A write that makes no progress for this time fails with an unknown outcome. 0: connection_time_out_ms.",
        _between(0, 86_400_000),
    )
    enable_auto_create_schema: bool = CLIENTS.setting(
        True, "Create unknown series on insert, with a type that fits the value."
    )
    database_max_count: int = CLIENTS.setting(
        2_000, "Maximum number of databases. Restores, pipes and continuous queries may create more.", COUNT
    )
    read_consistency: str = CLIENTS.setting(
        "strong",
        "strong: linearizable; mid: at most mid_lag_max_entries behind; weak: the data of this node.",
        _one_of("strong", "mid", "weak"),
    )
    mid_lag_max_entries: int = CLIENTS.setting(
        1000, "Maximum number of log entries that a mid read may be behind. Beyond, it is a strong read.", COUNT
    )
    fetch_size: int = CLIENTS.setting(
        10_000, "Maximum number of points in one response of a reader.", _between(1, 10_000_000)
    )
    read_open_max_count: int = CLIENTS.setting(1000, "Maximum number of open readers on this node.", COUNT)
    reader_idle_ms: int = CLIENTS.setting(
        300_000, "Close readers and queries after this time without a fetch.", TIME_MS
    )
    query_timeout_ms: int = CLIENTS.setting(
        60_000, "Maximum time for a statement. For a query, the time starts again with each fetch of rows.", TIME_MS
    )
    query_memory_limit_mb: int = CLIENTS.setting(
        256, "A query that needs more memory fails. The default is lower with less than 4 GB of memory.", SIZE_MB
    )
    query_running_max_count: int = CLIENTS.setting(
        3,
        "Maximum number of heavy statements that run at the same time, besides as many long ones. Further ones wait.",
        _between(1, 1_000),
    )
    query_open_max_count: int = CLIENTS.setting(1000, "Maximum number of open queries on this node.", COUNT)
    session_idle_ms: int = CLIENTS.setting(3_600_000, "Close a session after this time without a request.", TIME_MS)
    time_zone: str = CLIENTS.setting(
        "",
        "Time zone of a client that names none, on every port, such as Europe/Berlin. Empty: the zone of this machine.",
        _time_zone_or_empty,
    )
    username: str = CLIENTS.setting("root", "The main account, which may do everything.", _not_empty)
    password: str = CLIENTS.setting(
        "root",
        "First password of the main account. Change it before other machines can connect. Only read when the cluster "
        "is bootstrapped; later, ALTER USER changes it on all nodes.",
        secret=True,
    )
    password_file: str = CLIENTS.setting("", "A file with the password, to keep it apart from the settings.")

    http_port: int = HTTP.setting(
        18080,
        "Port of the gateway that the node starts for collectors, Grafana, Prometheus and browsers. 0: none.",
        _between(0, 65_535),
    )
    http_bind_address: str = HTTP.setting(
        "127.0.0.1", "The address on which the gateway listens; 0.0.0.0 or :: for every interface.", host_fault
    )
    http_probe_port: int = HTTP.setting(
        0,
        "A further port of the gateway, with only /livez and /readyz. It needs no TLS and no certificate, and gives no "
        "reasons. 0: none.",
        _between(0, 65_535),
    )
    http_nodes: str = HTTP.setting(
        "",
        "Client ports of the other nodes: HOST:PORT, separated by commas. The gateway asks them if this node does not "
        "respond, and shows their state. Empty: the known members with this node's local_client_port.",
    )
    http_tls_cert: str = HTTP.setting("", "A PEM certificate chain for HTTP, instead of tls_cert. Requires HTTPS.")
    http_tls_key: str = HTTP.setting("", "The file with the private key of http_tls_cert.")
    http_time_zone: str = HTTP.setting(
        "",
        "Overrides time_zone for REST and for standard SQL over HTTP. Empty: time_zone applies.",
        _time_zone_or_empty,
    )
    http_body_max_mb: int = HTTP.setting(32, "Maximum size of a request, also after decompression.", _between(1, 1024))

    pg_port: int = POSTGRESQL.setting(
        PG_PORT,
        "Port for standard SQL and PostgreSQL's clients, such as Grafana. 0: none. If another program uses it, the "
        "node starts without it.",
        _between(0, 65_535),
    )
    pg_bind_address: str = POSTGRESQL.setting(
        "127.0.0.1", "The address on which pg_port listens; 0.0.0.0 or :: for every interface.", host_fault
    )
    pg_connection_max_count: int = POSTGRESQL.setting(
        100, "Maximum number of connections to pg_port. Further ones are refused with a message.", _between(1, 10_000)
    )
    pg_query_max_count: int = POSTGRESQL.setting(
        6,
        "Maximum number of queries on pg_port that run at the same time. Further ones wait. The default is lower "
        "with less than 8 GB of memory.",
        _between(1, 1_000),
    )
    pg_memory_limit_mb: int = POSTGRESQL.setting(
        2_048,
        "Maximum memory of the process behind pg_port. Beyond that, its running queries fail. The default is lower "
        "with less than 8 GB of memory.",
        _between(256, 1_048_576),
    )
    pg_share_memory: bool = POSTGRESQL.setting(
        True,
        "A query on pg_port may exceed query_memory_limit_mb, by the memory that other queries leave free. The default "
        "is false if you set query_memory_limit_mb.",
    )
    pg_allow_unconfined: bool = POSTGRESQL.setting(
        False, "All users may use pg_port even if the kernel has no Landlock. Otherwise only the main account may."
    )

    cluster_secret: str = SECURITY.setting(
        "",
        "The nodes of a cluster prove to each other that they know this secret. Use the same one on all machines; "
        f"'iotdb-cluster secret' prints a new one. The environment variable {SECRET_VARIABLE} overrides it. "
        "Without a secret a node only listens on loopback, and shares a private one with the other nodes and the "
        "commands of its Linux user.",
        _long_enough,
        secret=True,
    )
    cluster_secret_file: str = SECURITY.setting(
        "", "A file with the cluster_secret, to keep it apart from the settings."
    )
    require_read_schema: bool = SECURITY.setting(
        True,
        "SHOW, COUNT and tag keys leave out the paths on which the user lacks READ_SCHEMA, which the privileges to "
        "read and write include. With false, every user sees all names and tags.",
    )
    open_cluster_ports: str = SECURITY.setting(
        "auto",
        "Whether the meta port and the data port accept requests from callers without the secret. They can "
        "then read, write and change nodes without a password. true, false, or auto: true on loopback until root "
        "has a password of its own, else false.",
        _one_of("auto", "true", "false"),
    )
    client_tls: str = SECURITY.setting(
        "off", "TLS on the client, HTTP and PostgreSQL ports: off, allow or require.", TLS_MODE
    )
    peer_tls: str = SECURITY.setting("off", "TLS on the meta and data ports: off, allow or require.", TLS_MODE)
    tls_ca: str = SECURITY.setting(
        "tls/ca.pem",
        "The trusted certificate authorities. The three TLS files are in PEM form, and a relative path starts at the "
        "configuration directory. Changed files are loaded without a restart.",
        _not_empty,
    )
    tls_cert: str = SECURITY.setting("tls/node.pem", "The node's certificate chain, for local_ip.", _not_empty)
    tls_key: str = SECURITY.setting("tls/node.key", "The private key of tls_cert.", _not_empty)
    tls_client_certificates: bool = SECURITY.setting(
        False, "Clients need a certificate from tls_ca, besides their password. Needs client_tls: require."
    )

    heartbeat_interval_ms: int = RAFT.setting(250, "Time between two heartbeats of a leader.", _between(1, 60_000))
    commit_heartbeat_interval_ms: int = RAFT.setting(
        50,
        "Minimum time between two extra heartbeats that announce commits. Faster writes get none.",
        _between(0, 60_000),
    )
    spare_append_delay_ms: int = RAFT.setting(
        50,
        "How long a leader collects entries for a follower that was not needed for the last majority. 0: not at all.",
        _between(0, 100),
    )
    election_timeout_min_ms: int = RAFT.setting(
        750, "Minimum time without a leader before it can be replaced.", TIME_MS
    )
    election_timeout_max_ms: int = RAFT.setting(
        1_500, "Maximum time without a leader before a node starts an election.", TIME_MS
    )
    leader_stall_timeout_ms: int = RAFT.setting(
        5_000, "A leader steps down if its waiting entries make no progress for this time.", TIME_MS
    )
    append_max_bytes: int = RAFT.setting(
        4 * MIB, "Maximum bytes of log entries in one request.", _between(1024, 512 * MIB)
    )
    append_max_entries: int = RAFT.setting(4_096, "Maximum number of log entries in one request.", COUNT)
    uncommitted_max_bytes: int = RAFT.setting(
        64 * MIB, "Maximum uncommitted bytes of a group. Beyond that, it refuses writes as busy.", COUNT
    )
    uncommitted_max_entries: int = RAFT.setting(
        100_000, "Maximum uncommitted entries of a group. Beyond that, it refuses writes as busy.", COUNT
    )
    inflight_appends_max: int = RAFT.setting(
        1, "Maximum number of append requests in flight to one follower.", _between(1, 64)
    )
    transfer_timeout_ms: int = RAFT.setting(1_500, "Maximum time to hand leadership over.", TIME_MS)
    raft_call_timeout_ms: int = RAFT.setting(
        1_500, "Maximum time for a heartbeat or a vote request, and without progress for log entries.", TIME_MS
    )
    snapshot_timeout_ms: int = RAFT.setting(
        600_000,
        "Maximum time without progress while a follower takes a snapshot. After that, it is sent again.",
        TIME_MS,
    )

    memtable_limit_mb: int = STORAGE.setting(
        64, "Maximum memory for new points of all groups. Beyond that, they are written to files.", SIZE_MB
    )
    read_cache_mb: int = STORAGE.setting(
        512,
        "Memory for what queries have read from the data files of all groups. The default is lower with less than 8 GB "
        "of memory.",
        _between(16, 1_048_576),
    )
    series_memory_limit_mb: int = STORAGE.setting(
        16_384,
        "Maximum memory for the names and tags of series, and for tables without time. Beyond that, new ones are "
        "refused. The default is lower with less than 64 GB of memory.",
        _between(1, 1_048_576),
    )
    flush_interval_s: int = STORAGE.setting(
        3_600,
        "New points are written to files after this time, and at a stop if they are few. 0: only when memory is full.",
        _between(0, 31_536_000),
    )
    segment_max_mb: int = STORAGE.setting(
        32, "Size at which a log segment ends and a new one begins.", _between(1, 1024)
    )
    log_keep_entries: int = STORAGE.setting(
        0,
        "Number of applied log entries that each group keeps for slow followers, and ten times as many for one that is "
        f"off. 0: {LOG_MEMORY_ENTRIES} in memory, and any number on disk.",
        _between(0, 1_000_000_000),
    )
    log_keep_mb: int = STORAGE.setting(
        0,
        "Maximum size of the applied log entries that each group keeps for followers that are slow or off. "
        f"With 0, the limit is the size of the group's data files, but at least {LOG_MEMORY_MB} MB, and only "
        f"{LOG_MEMORY_MB} MB stay in memory. A disk with little free space keeps less.",
        _between(0, 1_048_576),
    )
    catch_up_keep_mb: int = STORAGE.setting(
        256, "Additional log that a group keeps while a follower copies a snapshot.", SIZE_MB
    )
    slot_move_mb_per_second: int = STORAGE.setting(
        64, "Maximum rate at which this node copies files from other nodes.", SIZE_MB
    )
    slot_move_call_timeout_ms: int = STORAGE.setting(
        5_000,
        "When data moves to this node: maximum time without progress before another source is asked.",
        _between(100, 600_000),
    )
    slot_move_timeout_s: int = STORAGE.setting(
        600, "A move of data without any progress for this time is aborted and started again.", _between(1, 86_400)
    )
    disk_reserve_mb: int = STORAGE.setting(
        512, "With less free disk space, writes are refused.", _between(0, 1_048_576)
    )

    ttl_check_interval_ms: int = STORAGE.setting(60_000, "Time between two checks for expired points.", TIME_MS)
    ttl_max_wait_s: int = STORAGE.setting(
        604_800,
        "How long expired points stay for continuous queries that have yet to read them; 0 for not at all.",
        _between(0, 315_360_000),
    )

    log_level: str = LOGGING.setting(
        "info",
        "The lowest level that is logged: debug, info, warning or error. Audit lines are always written.",
        _one_of("debug", "info", "warning", "error"),
    )
    log_format: str = LOGGING.setting(
        "auto", "text, json, or auto: text on a terminal, else JSON.", _one_of("auto", "text", "json")
    )
    log_file: str = LOGGING.setting(
        "", "A file to log to (relative: in the data directory). Empty: standard error, or log/node.log with -d."
    )
    log_file_max_mb: int = LOGGING.setting(
        64, "Size at which a log file is renamed and a new one begins.", _between(1, 10_240)
    )
    log_file_keep_count: int = LOGGING.setting(5, "How many renamed log files are kept.", _between(0, 1000))

    def __post_init__(self) -> None:
        for item in fields(self):
            check_setting(item.name, getattr(self, item.name))
        self._check_together()
        # Fill in the defaults that depend on other settings.
        object.__setattr__(self, "bind_address", self.bind_address or self.local_ip)
        object.__setattr__(self, "write_deadline_ms", self.write_deadline_ms or self.connection_time_out_ms)
        object.__setattr__(self, "data_dir", self.data_dir or f"run/node-{self.local_meta_port}")

    def _check_together(self) -> None:
        ports = (self.local_meta_port, self.local_data_port, self.local_client_port)
        if len(set(ports)) != 3:
            raise StartRefused(
                f"local_meta_port, local_data_port, local_client_port = {ports}: must be three different ports"
            )
        if self.rpc_port in ports[:2]:
            raise StartRefused(f"rpc_port = {self.rpc_port}: nodes use this port among themselves")
        if self.http_port and self.http_port in (*ports, self.rpc_port):
            raise StartRefused(f"http_port = {self.http_port}: another port of the node has this number")
        if self.http_probe_port and self.http_probe_port in (*ports, self.rpc_port, self.http_port, self.pg_port):
            raise StartRefused(f"http_probe_port = {self.http_probe_port}: another port of the node has this number")
        if self.http_probe_port and not self.http_port:
            raise StartRefused(f"http_probe_port = {self.http_probe_port}: needs the gateway, but http_port is 0")
        if bool(self.http_tls_cert) != bool(self.http_tls_key):
            raise StartRefused("http_tls_cert and http_tls_key: set both or none")
        if self.tls_client_certificates and self.client_tls != "require":
            raise StartRefused(f"tls_client_certificates = true: needs client_tls = require, not {self.client_tls}")
        if self.election_timeout_min_ms < 2 * self.heartbeat_interval_ms:
            raise StartRefused(
                f"election_timeout_min_ms = {self.election_timeout_min_ms}: must be at least twice "
                f"heartbeat_interval_ms ({self.heartbeat_interval_ms})"
            )
        if self.election_timeout_max_ms <= self.election_timeout_min_ms:
            raise StartRefused(
                f"election_timeout_max_ms = {self.election_timeout_max_ms}: must be more than election_timeout_min_ms "
                f"({self.election_timeout_min_ms})"
            )
        if self.append_max_bytes > self.frame_max_mb * MIB // 2:
            raise StartRefused(
                f"append_max_bytes = {self.append_max_bytes}: must be up to half of frame_max_mb ({self.frame_max_mb})"
            )

    def check_for_new_cluster(self) -> None:
        """Raise `StartRefused` if a secret setting is only a placeholder, such as `${NAME}`.

        The default password is refused, too, if a port listens on all addresses. That is how containers listen, and
        their port forwarders can make every client look as if it were on the node's own machine.

        Only a new cluster is checked, because an existing cluster must keep working with the secret that it has.
        """
        if names := self.placeholder_secrets:
            raise StartRefused(
                f"{names[0]} = {getattr(self, names[0])!r}: a new cluster needs a real value, because anybody could "
                f"guess this one; {NOT_REPLACED}"
            )
        for name, address in self.bind_addresses.items() if is_default_password(self.password) else ():
            if is_every_address(address):
                raise StartRefused(
                    f"{name} = {address}: a new cluster that listens on all addresses needs a password of its own, "
                    "because anybody could guess the default one. Set password, password_file or IOTDB_ROOT_PASSWORD"
                )

    @property
    def bind_addresses(self) -> dict[str, str]:
        """The addresses on which the node has open ports, by the name of their setting."""
        addresses = {"bind_address": self.bind_address}
        addresses |= {"http_bind_address": self.http_bind_address} if self.http_port else {}
        return addresses | ({"pg_bind_address": self.pg_bind_address} if self.pg_port else {})

    @property
    def placeholder_secrets(self) -> list[str]:
        """The names of the secrets whose whole value is a placeholder, such as `${NAME}`."""
        return [name for name in SECRETS if is_placeholder(getattr(self, name))]

    @property
    def default_zone(self) -> str:
        """The id of the zone for clients that name none: `time_zone`, or else the zone of this machine."""
        return normalised(self.time_zone) if self.time_zone else machine_zone().zone_id

    @property
    def secret(self) -> bytes:
        return self.cluster_secret.encode()

    @property
    def are_cluster_ports_open(self) -> bool:
        """True if the meta and data ports serve callers without the secret, at least until root has a password."""
        return self.is_loopback_only if self.open_cluster_ports == "auto" else self.open_cluster_ports == "true"

    @property
    def has_tls(self) -> bool:
        return self.client_tls != "off" or self.peer_tls != "off"

    @property
    def pg_host(self) -> str:
        """The host at which clients reach `pg_port`."""
        with suppress(ValueError):
            if ipaddress.ip_address(self.pg_bind_address).is_unspecified:
                return self.local_ip
        return self.pg_bind_address

    @property
    def seeds(self) -> tuple[SeedNode, ...]:
        return parse_seed_nodes(self.seed_nodes)

    @property
    def log_memory_entries(self) -> int:
        return self.log_keep_entries or LOG_MEMORY_ENTRIES

    @property
    def log_memory_mb(self) -> int:
        return self.log_keep_mb or LOG_MEMORY_MB

    @property
    def member_call_ms(self) -> int:
        """The time within which a running node calls each member of its cluster, even if it has no leader."""
        return 3 * self.election_timeout_max_ms

    @property
    def listen_before_bootstrap_ms(self) -> int:
        if self.bootstrap_listen_ms >= 0:
            return self.bootstrap_listen_ms
        return 0 if self.is_loopback_only else self.member_call_ms

    @property
    def is_loopback_only(self) -> bool:
        """True if other machines cannot connect."""
        return is_loopback(self.bind_address)


FIELDS = {item.name: item for item in fields(Settings)}

SECRETS = tuple(name for name, item in FIELDS.items() if not item.repr)
"""The settings that are never shown. Each has a companion `NAME_file`, which names a file that holds it."""


def check_setting(name: str, value: object, *, shown_as: str = "") -> None:
    """Raise `StartRefused` unless `value` has the right type and is allowed.

    The message calls the setting `shown_as`, if that is given.
    """
    item = FIELDS[name]
    kind, check = type(item.default), item.metadata["check"]
    # bool is an int to Python, but `replica_num: true` is a mistake.
    if type(value) is not kind:
        fault = "must be " + {int: "a whole number", bool: "true or false", str: "a string"}[kind]
    else:
        fault = check and check(value)
    if fault:
        shown = repr(value) if item.repr else "(not shown)"
        raise StartRefused(f"{shown_as or name} = {shown}: {fault}{placeholder_hint(value)}")


def similar_name(name: str, known: Iterable[str]) -> str:
    """Return a hint at the setting with the most similar name, to be appended to a message. Empty if there is none."""
    near = get_close_matches(name.lower(), sorted(known), 1)
    return f"; did you mean {near[0]}?" if near else ""
