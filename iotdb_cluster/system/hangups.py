"""Keeps a service running when it gets SIGHUP.

Administrators and log rotation send this signal to make a service reload. By default it kills the process, and systemd
counts that as a clean exit, after which it does not start the service again.
"""

import os
import signal


def outlive_hangups() -> None:
    """Ignore SIGHUP in this process and its future children, unless it has a terminal. Call this in the main thread.

    A program that runs in a terminal still ends when that terminal is closed.
    """
    try:
        os.close(os.open(os.ctermid(), os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        signal.signal(signal.SIGHUP, signal.SIG_IGN)
