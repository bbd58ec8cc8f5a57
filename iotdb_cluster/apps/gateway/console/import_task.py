"""The task that the gateway sends, as one line of JSON, to the process that reads an upload."""

from typing import Any, NamedTuple

Event = dict[str, Any]
"""One line of output of the import process: either progress, which has the key `step`, or the final outcome."""

OUT_OF_MEMORY = 3
"""The exit status of a process that has reached its limit on memory."""


class ImportTask(NamedTuple):
    """One preview or import, with the login of its user and the limits of its process."""

    name: str
    path: str
    options: dict[str, Any]
    """The options of the importer, as the client sent them."""
    skip_bad: bool
    overwrite: bool
    """If True, the import may replace stored points by other values."""
    is_dry_run: bool

    nodes: list[str]
    user: str
    password: str
    time_zone: str | None
    configuration: dict[str, str]
    """Extra fields for the login, which tell the node the address of the HTTP client."""
    tls_mode: str
    tls_files: list[str | None]
    timeout_ms: int

    unpacked_max_bytes: int
    memory_max_mb: int
    cpu_max_s: int
