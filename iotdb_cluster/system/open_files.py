"""The limit of open files, of which each connection needs one."""

import resource
from contextlib import suppress


def allow_open_files() -> None:
    """Raise this process's limit of open files as far as the system allows. Debian begins with 1,024."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
