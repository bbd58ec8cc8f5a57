"""What the gateway tells the process that reads an upload. It travels as one line of JSON."""

from typing import Any, NamedTuple

Event = dict[str, Any]
"""A line of that process: progress, which has a `step`, or at the end the outcome."""

OUT_OF_MEMORY = 3
"""The exit status of a process that has reached its limit on memory."""


class ImportTask(NamedTuple):
    """One preview or import, with the login of its user and the limits of its process."""

    name: str
    path: str
    options: dict[str, Any]
    """As the client sent them."""
    skip_bad: bool
    is_dry_run: bool

    nodes: list[str]
    user: str
    password: str
    time_zone: str | None
    configuration: dict[str, str]
    """For the login. It names the address of the client to the node."""
    tls_mode: str
    tls_files: list[str | None]
    timeout_ms: int

    unpacked_max_bytes: int
    memory_max_mb: int
    cpu_max_s: int
