"""Nodes, groups, terms and log positions."""

import ipaddress
from dataclasses import dataclass
from typing import NamedTuple, NewType

NodeId = NewType("NodeId", int)
"""The identifier of a node, an i32. It is never used again after its node was removed."""

GroupId = NewType("GroupId", int)
"""A Raft group: the identifier of a data group's header (its first node), or `META_GROUP`."""

META_GROUP = GroupId(1 << 32)
"""The identifier of the meta group. It lies outside of the i32 range, so no data group's header can have it."""

CLUSTER_ID_BYTES = 16

Term = int
LogIndex = int
Slot = int


class EntryId(NamedTuple):
    """The term and index that identify a log entry. Compares by term first, then by index, as Raft compares logs."""

    term: Term
    index: LogIndex  # type: ignore[assignment]  # hides a method of tuples that nobody needs here


BEFORE_FIRST = EntryId(0, 0)
"""The position before the first log entry, whose index is 1."""


@dataclass(frozen=True, slots=True)
class HardState:
    """Term and vote, which a member must never forget."""

    term: Term = 0
    vote: NodeId | None = None


@dataclass(frozen=True, slots=True)
class LeftMark:
    """State of a replica when its node left the group.

    Without it a node that comes back could vote twice in a term, or elect a leader that lacks committed entries.
    """

    hard_state: HardState
    last: EntryId


def address_text(address: tuple[str, int]) -> str:
    """Format an address as `host:port`, with brackets around an IPv6 address."""
    host, port = address
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def host_of(text: str) -> str:
    """Return the host in an `address_text`."""
    return text.rpartition(":")[0].strip("[]")


def is_host_name(host: str) -> bool:
    """Tell whether `host` is a name rather than an IP address."""
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return True
    return False


def host_to_reach(bind_address: str) -> str:
    """Return the host at which a program on the same machine reaches a port with this bind address.

    A port on `::` accepts IPv4, too, whereas `::1` may be missing.
    """
    return "127.0.0.1" if is_every_address(bind_address) else bind_address


def is_every_address(bind_address: str) -> bool:
    """True for `0.0.0.0` and `::`, on which a port listens on all addresses of its machine."""
    return not is_host_name(bind_address) and ipaddress.ip_address(bind_address).is_unspecified


def caller_ip(ip: str) -> str:
    """Return a caller's IP address without the prefix of IPv4-mapped addresses.

    A port on `::` sees an IPv4 caller as `::ffff:10.0.0.1`. Logs and limits need the same text on every port.
    """
    return ip.removeprefix("::ffff:") if "." in ip else ip


def is_same_machine(peer_ip: str, own_ip: str) -> bool:
    """Tell whether a connection comes from this machine, given the IP addresses of its two ends.

    That is so if the peer is on loopback, or at the address to which it has connected.
    """
    return peer_ip == own_ip or ipaddress.ip_address(caller_ip(peer_ip)).is_loopback


@dataclass(frozen=True, slots=True)
class Node:
    """The identifier, address and ports of a node, as in the Thrift struct `Node`."""

    ip: str
    meta_port: int
    identifier: NodeId
    data_port: int

    @property
    def meta_address(self) -> tuple[str, int]:
        return self.ip, self.meta_port

    @property
    def data_address(self) -> tuple[str, int]:
        return self.ip, self.data_port

    def __str__(self) -> str:
        return f"{self.ip}:{self.meta_port}:{self.data_port}#{self.identifier}"


@dataclass(frozen=True, slots=True, order=True)
class Start:
    """The identity of one start of a node's process.

    The members remember each other's starts. A data directory that lacks the last known start of its node is an old
    copy, such as a restored VM snapshot.
    """

    count: int
    random: int
