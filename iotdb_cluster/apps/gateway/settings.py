"""The settings of a gateway."""

from dataclasses import dataclass, field

from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.tls import Tls
from iotdb_cluster.types.helpers.sizes import MIB

BODIES_MAX_BYTES = 256 * MIB


@dataclass(frozen=True, slots=True, kw_only=True)
class GatewaySettings:
    """Where a gateway listens, which nodes it asks, and its limits."""

    nodes: tuple[Address, ...]
    """Client addresses. Requests go to the first node that answers. `/readyz` and `/metrics` use the first one."""
    host: str = "127.0.0.1"
    port: int = 18080
    probe_port: int = 0
    """A further port with only `/livez` and `/readyz`, without TLS; 0 for none."""
    key: str = field(default="", repr=False)
    """With the key of the node that has started it, the gateway names the addresses of its clients to that node."""
    tls: Tls | None = None
    pg_address: Address | None = None
    """The PostgreSQL port of a node, which runs standard SQL for the gateway."""
    time_zone: str | None = None
    """For statements in IoTDB's SQL whose request names no zone. None for that of this machine."""

    body_max_bytes: int = 32 * MIB
    """Largest body, also after decompression."""
    bodies_max_bytes: int = BODIES_MAX_BYTES
    """All bodies in memory at one time, as they came and decompressed. Further requests are answered 503."""
    uploads_max_bytes: int = 2_048 * MIB
    """The uploads of one user, and one of them unpacked. Those of all users may take twice as much."""
    connections_max_count: int = 8_000
    threads: int = 32
    """Requests of each kind of work that run at one time. The others wait in its queue."""
    queue_max_count: int = 512
    """Requests in each queue. Further ones are answered 503."""
    sessions_max_count: int = 256

    head_timeout_s: float = 20.0
    """The time for the headers of a request, from a new connection or their first byte."""
    body_timeout_s: float = 20.0
    """The gateway cancels a request if no byte of its body comes for so long, or if the client reads no answer."""
    write_timeout_ms: int = 4_000
    """Telegraf waits for 5 s, most others longer. So they get a 503 in time, and send the batch again."""
    query_timeout_ms: int = 60_000
    stop_timeout_s: int = 10
    """How long running requests may take after SIGTERM."""
