"""Runs a gateway: `python -m iotdb_cluster.apps.gateway --node HOST:PORT`; `iotdb-cluster gateway` does the same."""

import gc
import logging
import os
import signal
import sys
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from iotdb_cluster.client.connections.tls_flags import with_tls_flags
from iotdb_cluster.errors import ClusterError, StartRefused
from iotdb_cluster.system.hangups import outlive_hangups
from iotdb_cluster.system.journald import LogHandler, is_journal, print_error, with_priority
from iotdb_cluster.system.machine_memory import read_memory
from iotdb_cluster.types.dates.time_zones import normalised
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.processes.gateway_proof import GATEWAY_KEY_VARIABLE

if TYPE_CHECKING:
    from iotdb_cluster.apps.gateway.process import GatewayProcess

DEFAULT_NODE = "127.0.0.1:55560"

app = typer.Typer(add_completion=False, pretty_exceptions_enable=False, rich_markup_mode=None)


@app.command(context_settings={"help_option_names": ["-h", "--help"]})
@with_tls_flags
def gateway(
    node: Annotated[
        list[str] | None,
        typer.Option(
            metavar="HOST:CLIENT_PORT",
            show_default=f"IOTDB_NODE, or {DEFAULT_NODE}",
            help="A node; repeat it or use commas for others.",
        ),
    ] = None,
    host: Annotated[str, typer.Option(metavar="ADDRESS", help="Address to listen on.")] = "127.0.0.1",
    port: Annotated[int, typer.Option("--port", metavar="PORT", help="Port to listen on.")] = 18080,
    probe_port: Annotated[
        int, typer.Option(metavar="PORT", show_default="none", help="Also serve /livez and /readyz here, without TLS.")
    ] = 0,
    pg_address: Annotated[
        str | None, typer.Option(metavar="HOST:PG_PORT", help="The PostgreSQL port of a node, for standard SQL.")
    ] = None,
    time_zone: Annotated[
        str | None,
        typer.Option(metavar="ZONE", show_default="this machine's", help="For requests without a Time-Zone."),
    ] = None,
    tls_cert: Annotated[Path | None, typer.Option(metavar="FILE", help="PEM certificate chain, for HTTPS.")] = None,
    tls_key: Annotated[Path | None, typer.Option(metavar="FILE", help="Its private key.")] = None,
    tls_name: Annotated[str, typer.Option(metavar="HOST", help="Load it only if --ca-file trusts it for HOST.")] = "",
    allow_http: Annotated[bool, typer.Option("--allow-http", help="Serve HTTP beside HTTPS, on one port.")] = False,
    client_ca: Annotated[Path | None, typer.Option(metavar="FILE", help="Require client certificates from it.")] = None,
    body_max_mb: Annotated[int, typer.Option(metavar="MB", help="Largest request, after decompression.")] = 32,
    until_input_ends: Annotated[
        bool, typer.Option("--until-input-ends", help="Exit when standard input closes.")
    ] = False,
) -> None:
    """Run an HTTP gateway for a running cluster.

    It serves collectors, Grafana, Prometheus and browsers. Every node starts one by itself, so this command is for
    other machines.

    \b
    Example:
      iotdb-cluster gateway --node 10.0.0.1:55560 --node 10.0.0.2:55560
    """
    from iotdb_cluster.apps.gateway.process import GatewayProcess
    from iotdb_cluster.apps.gateway.settings import BODIES_MAX_BYTES, GatewaySettings
    from iotdb_cluster.client.connections.cluster_secrets import tls_for
    from iotdb_cluster.client.connections.failover import parse_address, parse_addresses
    from iotdb_cluster.system.allocators import keep_freed_memory, watch_leftovers
    from iotdb_cluster.tls import Certificates, CheckedCertificates, Tls
    from iotdb_cluster.types.helpers.name_caches import forget_names

    outlive_hangups()
    _set_up_log()
    try:
        if (tls_cert is None) != (tls_key is None):
            missing = "--tls-key" if tls_cert else "--tls-cert"
            raise StartRefused(f"{missing} is missing: HTTPS needs --tls-cert and --tls-key")
        if client_ca and (allow_http or not tls_cert):
            raise StartRefused("--client-ca needs --tls-cert, and cannot be combined with --allow-http")
        nodes = tuple(parse_addresses(node or os.environ.get("IOTDB_NODE", DEFAULT_NODE).split()))
        own, to_nodes = Certificates(client_ca, tls_cert, tls_key), tls_for(nodes[0])
        if tls_cert and tls_name:
            trusted = client_ca or (to_nodes.certificates.files[0] if to_nodes else None)
            own = CheckedCertificates(trusted, tls_cert, tls_key, host=tls_name, is_caller=bool(client_ca))
        tls = Tls(own, not allow_http, bool(client_ca)) if tls_cert else None
        for each in filter(None, (to_nodes, tls)):
            each.certificates.contexts()  # a wrong file is told now, not with each request
        settings = GatewaySettings(
            nodes=nodes,
            key=os.environ.get(GATEWAY_KEY_VARIABLE, ""),
            host=host,
            port=port,
            probe_port=probe_port,
            tls=tls,
            pg_address=parse_address(pg_address) if pg_address else None,
            time_zone=normalised(time_zone) if time_zone else None,
            body_max_bytes=body_max_mb * MIB,
            bodies_max_bytes=read_memory().share_mb(16, least_mb=2 * body_max_mb, most_mb=BODIES_MAX_BYTES // MIB)
            * MIB,
        )
        keep_freed_memory()
        process = GatewayProcess(settings)
        gc.freeze()  # The libraries live as long as the process, so a collection need not look at them.
        watch_leftovers(forget_names, collects_garbage=True)
        if until_input_ends:
            threading.Thread(target=_stop_at_end_of_input, args=(process,), daemon=True).start()
        # This line tells the parent process the address, and that the gateway accepts connections.
        print(process.address, flush=True)
        # uvicorn raises the signal again after it has stopped. Without these handlers that would kill the process.
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda _number, _frame: None)
        process.run()
    except (ClusterError, ValueError) as error:
        print_error(f"iotdb-cluster gateway: {getattr(error, 'message', error)}")
        raise typer.Exit(2) from error


def _stop_at_end_of_input(process: GatewayProcess) -> None:
    # A thread that waits in `sys.stdin` holds its lock, and Python aborts if it finds that at its exit.
    while os.read(sys.stdin.fileno(), 1_024):
        pass
    process.stop()


def _add_priority(_logger: object, method: str, line: object) -> str:
    return with_priority(str(line), logging.getLevelNamesMapping().get(method.upper(), logging.ERROR))


def _set_up_log() -> None:
    """Set up logging as text on a terminal, and as JSON elsewhere.

    Tracebacks leave out local variables, which may hold passwords.
    """
    import structlog

    from iotdb_cluster.system.text_log import text_renderers

    as_json: list[structlog.typing.Processor] = [
        structlog.processors.format_exc_info,
        structlog.processors.JSONRenderer(),
    ]
    renderers = text_renderers(colors=True) if sys.stderr.isatty() else as_json
    shared: list[structlog.typing.Processor] = [
        structlog.processors.add_log_level,
        structlog.processors.TimeStamper(fmt="iso"),
    ]
    own = [*shared, *renderers, _add_priority] if is_journal(sys.stderr) else [*shared, *renderers]
    structlog.configure(processors=own, logger_factory=structlog.PrintLoggerFactory(sys.stderr))
    # Programs with a `Session` use `tls`, too, so it logs through the standard library.
    handler = LogHandler(sys.stderr)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=[*shared, structlog.stdlib.ExtraAdder()],
            processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *renderers],
        )
    )
    logging.getLogger("iotdb_cluster.tls").handlers[:] = [handler]


if __name__ == "__main__":
    app(prog_name="iotdb-cluster gateway")
