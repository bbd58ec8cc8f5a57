"""Ports for servers in tests. No two test processes on a machine get the same ones.

A port that is only free at the moment would not do: another process may take it before its node has started, or while
the node is down. So each process locks a range, below those of outgoing connections and of `iotdb-cluster local`.
"""

import fcntl
import itertools
import os
import random
import socket
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from iotdb_cluster.client.connections import cluster_secrets

RANGES = [range(first, first + 500) for first in range(7_000, 15_000, 500)]
RPC_PORTS = 50
"""The first ports of a range are for `rpc_port` and `pg_port` of local clusters, which count upwards."""

_numbers = itertools.count()


def _lock_file(name: str) -> int:
    """Open a file that all users of the machine share."""
    path = Path(tempfile.gettempdir(), f"iotdb-cluster-tests-{name}.lock")
    try:
        file = os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDONLY, 0o644)
    except FileExistsError:
        # With fs.protected_regular, Linux refuses O_CREAT for another user's file in /tmp, even to root.
        return os.open(path, os.O_RDONLY)
    os.fchmod(file, 0o644)  # The umask may have shut the other users out.
    return file


@cache
def own_range() -> range:
    """The ports of this process, until it ends."""
    for ports in RANGES:
        file = _lock_file(str(ports.start))
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(file)
        else:
            return ports
    raise RuntimeError(f"more than {len(RANGES)} test processes need ports")


def unused_ports() -> Iterator[int]:
    """Ports that nobody listens on. Every second one is left out, so a test may use `port + 1`."""
    ports = own_range()[RPC_PORTS::2]
    for _ in ports:
        port = ports[next(_numbers) % len(ports)]
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        _forget_nodes_at({port, port + 1})
        yield port


def _forget_nodes_at(ports: set[int]) -> None:
    """The client remembers a node's secret and TLS by its address, and an earlier test may have had these ports."""
    for remembered in (cluster_secrets._known, cluster_secrets._known_tls):
        for host, port in list(remembered):
            if port in ports:
                del remembered[host, port]


@contextmanager
def default_ports() -> Iterator[None]:
    """Hold this while `iotdb-cluster local` runs: two that start together choose the same ports for their gateways."""
    file = _lock_file("default")
    try:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
    finally:
        os.close(file)


def own_network() -> str:
    """On loopback addresses of their own, the default ports are free."""
    return f"127.{random.randrange(1, 255)}.{random.randrange(255)}."
