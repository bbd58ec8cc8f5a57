"""Looks up host names, and remembers their addresses (docs/internals/wire/cluster.md, "Names and addresses").

The system's resolver has no cache and takes no timeout. With one dead name server of two, each look-up needs five
seconds, which is more than most calls have. So look-ups run in threads of their own, and callers use the last result.
"""

import os
import socket
import threading
import time
from functools import lru_cache

from iotdb_cluster.errors import LookUpFailed

FRESH_S = 1.0
"""How long a result is used without a new look-up."""

REFRESH_WAIT_S = 0.1
"""How long a caller waits for a new result before it uses the old one. A nearby name server is faster."""

OLD_S = 60.0
OLD_WAIT_S = 1.0
"""How long a caller waits for a new look-up if the last result is older than `OLD_S`.

The address may well have changed, so even a distant name server gets time to respond.
"""

SLOW_S = 2.0
"""The duration from which a look-up is reported as slow."""

WATCH_S = 10.0
"""The age at which a status report renews a result, because a node with open connections looks nothing up."""

NAMES_MAX_COUNT = 1_024


class HostName:
    """The cached addresses of one host name. Thread-safe; at most one look-up runs at a time."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._guard = threading.Lock()
        self._is_idle = threading.Event()
        """An event that is set while no look-up runs."""
        self._is_idle.set()
        self._begun_at_s = 0.0
        self._ended_at_s: float | None = None
        self._took_s = 0.0
        self._error: str | None = None
        self._ips: tuple[str, ...] = ()
        """The last good result. Any error keeps it, because some systems call a name unknown if no server responds."""
        self._failed_at_s: dict[str, float] = {}
        """Those of `_ips` that did not lead to the wanted server at their last attempt."""

    def addresses(self, timeout_s: float) -> list[str]:
        """Return the addresses in the order in which to try them; raises `LookUpFailed`.

        The first look-up of a name may outlast `timeout_s`. Otherwise a command could never use a slow name server.
        """
        self._refresh(FRESH_S)
        if self._ended_at_s is None:
            self._is_idle.wait()
        elif not self._ips:
            self._is_idle.wait(timeout_s)
        else:
            is_old = self._begun_at_s - self._ended_at_s > OLD_S
            wait_s = OLD_WAIT_S if is_old else REFRESH_WAIT_S
            if self._took_s < wait_s:
                self._is_idle.wait(max(0.0, self._begun_at_s + wait_s - time.monotonic()))
        with self._guard:
            if not self._ips:
                raise LookUpFailed(f"{self.trouble}: check the name, and the name servers of this machine")
            return sorted(self._ips, key=lambda ip: self._failed_at_s.get(ip, 0.0))

    def note_failure(self, ip: str) -> None:
        """Record that an address has failed, so that the other addresses are tried first from now on."""
        with self._guard:
            self._failed_at_s[ip] = time.monotonic()

    def note_success(self, ip: str) -> None:
        with self._guard:
            self._failed_at_s.pop(ip, None)

    @property
    def trouble(self) -> str | None:
        """A description of the last look-up if it has failed or was slow, and otherwise None."""
        if self._error is not None:
            fallback = ", so its last known address is used" if self._ips else ""
            return f"the look-up of {self._name} has failed ({self._error}){fallback}"
        if self._took_s >= SLOW_S:
            return f"the look-up of {self._name} took {self._took_s:.0f} s"
        if self._ended_at_s is None and time.monotonic() - self._begun_at_s >= SLOW_S:
            return f"the look-up of {self._name} has got no response yet"
        return None

    def watch(self) -> str | None:
        """Return `trouble` without waiting, and begin a new look-up if the last one is older than `WATCH_S`."""
        self._refresh(WATCH_S)
        return self.trouble

    def _refresh(self, older_than_s: float) -> None:
        """Begin a look-up if one is due."""
        with self._guard:
            is_fresh = self._ended_at_s is not None and time.monotonic() - self._ended_at_s < older_than_s
            if is_fresh or not self._is_idle.is_set():
                return
            self._is_idle.clear()
            self._begun_at_s = time.monotonic()
        try:
            threading.Thread(target=self._ask_resolver, name="look_up", daemon=True).start()
        except RuntimeError:
            # Python starts no thread while it exits, but a program may write its last rows then.
            self._ask_resolver()

    def _ask_resolver(self) -> None:
        ips = self._ips
        cause: str | None = "it was interrupted"
        try:
            ips = _look_up(self._name)
            cause = None
        except OSError as error:
            cause = error.strerror or str(error)
        except ValueError:
            cause = "it is no valid host name"
        finally:
            self._store(ips, cause)

    def _store(self, ips: tuple[str, ...], error: str | None) -> None:
        with self._guard:
            self._ips = ips
            self._error = error
            self._failed_at_s = {ip: at_s for ip, at_s in self._failed_at_s.items() if ip in ips}
            self._ended_at_s = time.monotonic()
            self._took_s = self._ended_at_s - self._begun_at_s
            self._is_idle.set()


def _look_up(name: str) -> tuple[str, ...]:
    results = socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
    # This asks no server. Unlike `address[0]`, its result names the interface of a link-local address.
    numeric = socket.NI_NUMERICHOST | socket.NI_NUMERICSERV
    return tuple(dict.fromkeys(socket.getnameinfo(address, numeric)[0] for *_, address in results))


host_name = lru_cache(NAMES_MAX_COUNT)(HostName)
"""The `HostName` that all connections of this process share."""

# A forked child has none of the threads, so a lock could stay taken for ever. Windows cannot fork.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=host_name.cache_clear)
