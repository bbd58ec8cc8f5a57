"""Tells systemd that the node is ready, is alive or is stopping, by the protocol of sd_notify."""

import os
import socket
import threading
from collections.abc import Callable
from contextlib import suppress


def notify(state: str) -> None:
    """Send a state to the service manager, if there is one. It never blocks, and ignores errors."""
    address = os.environ.get("NOTIFY_SOCKET")
    if not address:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel, suppress(OSError):
        channel.setblocking(False)
        # A leading @ stands for a zero byte. Such a name is an abstract socket, not a file.
        channel.sendto(state.encode(), "\0" + address[1:] if address[0] == "@" else address)


def watchdog_interval_s() -> float | None:
    """The interval of watchdog messages: half of systemd's timeout. None if systemd expects none."""
    microseconds = os.environ.get("WATCHDOG_USEC", "")
    is_meant = os.environ.get("WATCHDOG_PID", str(os.getpid())) == str(os.getpid())
    return int(microseconds) / 2_000_000 if microseconds.isdigit() and is_meant else None


def send_watchdog_messages(call_soon: Callable[[Callable[[], None]], None], end: threading.Event) -> None:
    """Tell systemd regularly that the node lives, until `end` is set. Needs a thread of its own.

    `call_soon` sends each message from the node's event loop. So if that loop hangs, systemd restarts the node.

    It returns at once if systemd expects no such messages.
    """
    interval_s = watchdog_interval_s()
    while interval_s is not None and not end.wait(interval_s):
        call_soon(lambda: notify("WATCHDOG=1"))
