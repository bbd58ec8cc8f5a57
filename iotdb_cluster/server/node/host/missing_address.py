"""The remedy for a node whose machine lacks the address to listen on, for example after DHCP has changed it."""

from iotdb_cluster.protocol.network.local_node import has_run_here, known_members
from iotdb_cluster.settings import Settings, is_loopback
from iotdb_cluster.types.identity import is_host_name

_PAGE = "'If an address changes' in docs/configuration.md"


def remedy_for_missing_address(settings: Settings) -> str:
    """Return the advice for a node that cannot listen on its address.

    A cluster knows a node by its `local_ip` for good. So a machine can do without that address only if no other node
    calls it there.
    """
    if not has_run_here(settings):
        return f"correct local_ip and seed_nodes. Behind NAT, {_listen_everywhere(settings)} instead"
    if is_host_name(settings.local_ip) or settings.bind_address != settings.local_ip:
        return _listen_everywhere(settings)
    if len(known_members(settings)) > 1:
        return f"give it back to this machine, because the other nodes call it there: see {_PAGE}"
    certificate = f". Clients on other machines then need a new certificate of the node: see {_PAGE}"
    return f"keep local_ip, and {_listen_everywhere(settings)}{certificate if settings.has_tls else ''}"


def _listen_everywhere(settings: Settings) -> str:
    """Return the advice to listen on all interfaces.

    The advice does not mention the HTTP and PostgreSQL ports if they listen only on a loopback address.
    """
    names = ("bind_address", "http_bind_address", "pg_bind_address")
    outer = [name for name in names if name == "bind_address" or not is_loopback(getattr(settings, name))]
    may_use_ipv6 = ":" in settings.local_ip or is_host_name(settings.local_ip)
    everywhere = '"::"' if may_use_ipv6 else "0.0.0.0"
    return f"set {' and '.join(outer)} to {everywhere}"
