"""The command `iotdb-cluster`: runs a subcommand, and turns errors into messages."""

import io
import os
import sys
from typing import Annotated

import typer

from iotdb_cluster.cli.options import complain
from iotdb_cluster.cli.subcommands import Subcommands
from iotdb_cluster.errors import ClusterError, MalformedInput, NodeEnded, PathIllegal, ValueRefused
from iotdb_cluster.system.init_process import run_under_init
from iotdb_cluster.system.manual import with_manual_paths
from iotdb_cluster.system.terminal import protect_terminal

app = typer.Typer(
    name="iotdb-cluster",
    cls=Subcommands,
    help="A time-series database cluster. To try it, run 'iotdb-cluster demo' or 'iotdb-cluster start --single'.",
    epilog=with_manual_paths("\b\nThe manual begins at docs/README.md"),
    no_args_is_help=True,
    add_completion=False,
    pretty_exceptions_enable=False,
    rich_markup_mode=None,
    context_settings={"help_option_names": ["-h", "--help"]},
)


def _show_version(wanted: bool) -> None:
    if wanted:
        from iotdb_cluster.version import VERSION  # Reading the package's metadata is slow.

        print(f"iotdb-cluster {VERSION}")
        raise typer.Exit


@app.callback()
def _options(
    version: Annotated[
        bool, typer.Option("--version", callback=_show_version, is_eager=True, help="Show the version and exit.")
    ] = False,
) -> None:
    pass


def _widen_ascii_output() -> None:
    """Switch standard output from ASCII to UTF-8.

    In the C locale, names and values with other letters could not be printed. UTF-8 leaves ASCII text as it is.
    """
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.encoding == "ascii":
        sys.stdout.reconfigure(encoding="utf-8", errors=sys.stdout.errors)


def _use_utf_8_on_windows() -> None:
    """Use UTF-8 for redirected standard input and output.

    Windows would otherwise convert these streams by its code page, and change the line endings inside values.
    """
    if isinstance(sys.stdin, io.TextIOWrapper) and not sys.stdin.isatty():
        sys.stdin.reconfigure(encoding="utf-8-sig", errors="surrogateescape")
    if isinstance(sys.stdout, io.TextIOWrapper) and not sys.stdout.isatty():
        sys.stdout.reconfigure(encoding="utf-8", errors=sys.stdout.errors, newline="\n")


def main() -> None:
    """Run the command line. An expected error becomes a message on standard error and usually exit status 1.

    If a node that the command has started exits, the status is that of the node.
    """
    run_under_init()
    # We do no linear algebra, but importing numpy would start a busy thread for each core.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    _widen_ascii_output()
    if sys.platform == "win32":
        _use_utf_8_on_windows()
    protect_terminal()
    try:
        # On Windows, Click would expand `*`, `$` and `%` in all arguments, also in statements and passwords.
        app(windows_expand_args=False)
    except BrokenPipeError:
        # The reader of the output has closed it, as `head` does. Python must not write to it again at its end.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        sys.exit(1)
    except ClusterError as error:
        # This process itself has refused these, so a code of the interface would not help.
        complain(error.message if isinstance(error, ValueRefused | PathIllegal | MalformedInput) else str(error))
        sys.exit(error.status if isinstance(error, NodeEnded) else 1)
    except OSError as error:
        where = "" if error.filename is None else f"{error.filename}: "
        complain(f"{where}{error.strerror or error}")
        sys.exit(1)


if __name__ == "__main__":
    main()
