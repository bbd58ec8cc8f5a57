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
    """The client addresses of the nodes.

    Requests go to the first node that responds, while `/readyz` and `/metrics` always use the first address.
    """
    host: str = "127.0.0.1"
    port: int = 18080
    probe_port: int = 0
    """An additional port without TLS that serves only `/livez` and `/readyz`, or 0 for none."""
    key: str = field(default="", repr=False)
    """The secret key that the gateway got from the node that started it, or an empty string.

    With it, the gateway may tell that node the addresses of its clients.
    """
    tls: Tls | None = None
    pg_address: Address | None = None
    """The PostgreSQL port of a node, which runs standard SQL for the gateway."""
    time_zone: str | None = None
    """The time zone for statements in IoTDB's SQL whose request names none. None means the zone of this machine."""

    body_max_bytes: int = 32 * MIB
    """The maximum size of a request body, both before and after decompression."""
    bodies_max_bytes: int = BODIES_MAX_BYTES
    """The maximum total size of the bodies in memory, counting both their received and decompressed forms.

    Requests beyond the limit get the status 503.
    """
    uploads_max_bytes: int = 2_048 * MIB
    """The maximum total size of one user's uploads, and the maximum size of one unpacked upload.

    The uploads of all users together may take twice as much.
    """
    connections_max_count: int = 8_000
    threads: int = 32
    """The number of requests that run at once for each kind of work, such as quick requests or long statements.

    The others wait in the queue of their kind.
    """
    queue_max_count: int = 512
    """The maximum number of requests that wait for a thread, for each kind of work. Others get the status 503."""
    sessions_max_count: int = 256

    head_timeout_s: float = 20.0
    """The time within which the headers of a request must arrive, counted from a new connection or their first byte."""
    body_timeout_s: float = 20.0
    """How long a request's body may stall, or a client may not read the response, before the request is cancelled."""
    write_timeout_ms: int = 4_000
    """The timeout of a write.

    Telegraf waits for 5 s and most other collectors longer, so they get a 503 in time, and send the batch again.
    """
    query_timeout_ms: int = 60_000
    stop_timeout_s: int = 10
    """How long running requests may take after SIGTERM."""
