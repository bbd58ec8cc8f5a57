"""The flags for TLS that client commands, such as `sql`, `status` and `backup`, have in common."""

from collections.abc import Callable
from functools import wraps
from inspect import Parameter, signature
from typing import Annotated, Any

import typer

_OPTIONS = {
    "tls": typer.Option(metavar="off|allow|require", help="TLS to the nodes. One of the three files implies require."),
    "ca_file": typer.Option(metavar="FILE", help="The authority that the nodes' certificates must come from."),
    "cert_file": typer.Option(metavar="FILE", help="A client certificate, for ports that require one."),
    "key_file": typer.Option(metavar="FILE", help="Its private key."),
}


def with_tls_flags(command: Callable[..., None]) -> Callable[..., None]:
    """Add the TLS flags to a command. While the command runs, they apply to all connections of the process."""

    @wraps(command)
    def run(**arguments: Any) -> None:
        from iotdb_cluster.client.connections.cluster_secrets import tls_flags

        tls_flags[:] = [arguments.pop(name) for name in _OPTIONS]
        try:
            command(**arguments)
        finally:
            tls_flags.clear()

    added = [
        Parameter(name, Parameter.KEYWORD_ONLY, default=None, annotation=Annotated[str | None, option])
        for name, option in _OPTIONS.items()
    ]
    own = signature(command)
    run.__signature__ = own.replace(parameters=[*own.parameters.values(), *added])  # type: ignore[attr-defined]
    return run
