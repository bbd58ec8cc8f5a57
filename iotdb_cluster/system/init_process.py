"""Does the work of an init process if a command is PID 1, as the main process of a container is.

The kernel drops a signal for which PID 1 has no handler, and makes PID 1 the parent of every orphan. Reaping orphans
inside the node would also take the exit statuses of its own children. So PID 1 forks, and the child runs the command.
"""

import os
import signal

_SENT_BY_KERNEL = 0x80
"""The `si_code` of a signal from the terminal. The terminal sends it to the child, too."""


def run_under_init() -> None:
    """If this process is PID 1, fork, act as init in the parent, and return only in the child.

    Call this first: before slow imports, and before any thread starts.
    """
    if os.getpid() != 1:
        return
    forwarded = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGQUIT, signal.SIGUSR1, signal.SIGUSR2)
    awaited = {signal.SIGCHLD, *forwarded}
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # If it were ignored, the kernel would discard the exit status.
    blocked_before = signal.pthread_sigmask(signal.SIG_BLOCK, awaited)
    child = os.fork()
    if child == 0:
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked_before)
        return
    while True:
        received = signal.sigwaitinfo(awaited)
        if received.si_signo == signal.SIGCHLD:
            _reap(child)
        elif received.si_code != _SENT_BY_KERNEL:
            os.kill(child, received.si_signo)


def _reap(child: int) -> None:
    """Collect all processes that have exited. If the child is among them, exit with its status, as a shell shows it."""
    while (exited := os.waitpid(-1, os.WNOHANG))[0]:
        pid, wait_status = exited
        if pid == child:
            status = os.waitstatus_to_exitcode(wait_status)
            os._exit(status if status >= 0 else 128 - status)
