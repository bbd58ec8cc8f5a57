"""The command `iotdb-cluster pipe`."""

import re
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from iotdb_cluster.cli.options import NodeOption, PasswordOption, UserOption, complain, or_from_file, say
from iotdb_cluster.errors import ClusterError, CommandRefused, RequestError
from iotdb_cluster.system.hangups import outlive_hangups
from iotdb_cluster.types.helpers.sizes import KIB
from iotdb_cluster.types.messages.wording import counted, plural
from iotdb_cluster.types.paths import check_database, stored_path

if TYPE_CHECKING:
    from iotdb_cluster.apps.pipe.client import PipeClient
    from iotdb_cluster.apps.pipe.saved_values import SavedValues
    from iotdb_cluster.apps.pipe.sender import PipeSender
    from iotdb_cluster.apps.pipe.verification import Mismatch, Verdict
    from iotdb_cluster.client.connections.failover import Address
    from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeOptions

REFUSED_STATUS = 2
"""The exit status if starting again would not help. A service manager should then not restart the sender."""
_DIFFERENCES_SHOWN = 200
_OVERWRITE = "If the edge is right, --overwrite DIRECTORY saves what the centre has there, and then replaces it"


class _Stopped(BaseException):
    """The exception that SIGINT or SIGTERM raises in the sender.

    It interrupts the current call, which might otherwise wait a long time on a dead link.
    """


def _option(metavar: str, text: str, *names: str, **more: Any) -> Any:
    return typer.Option(*names, metavar=metavar, help=text, **{"show_default": False, **more})


def _of_centre(metavar: str, text: str, name: str, **more: Any) -> Any:
    return _option(metavar, text, envvar=f"IOTDB_TO_{name}", **more)


def pipe(
    name: Annotated[str, typer.Argument(metavar="NAME", help="Names the pipe on both sides, such as its edge.")],
    database: Annotated[str, _option("PATH", "The database at the edge.")],
    to: Annotated[list[str], _option("HOST:CLIENT_PORT", "Nodes of the centre, repeated or with commas.")],
    target: Annotated[
        str | None, _option("PATH", "The database at the centre.", "--as", show_default="the same path")
    ] = None,
    every: Annotated[str, _option("DURATION", "How often changes are sent.", show_default=True)] = "10s",
    deletes: Annotated[bool, typer.Option("--deletes", help="Replicate DELETE to the centre, too.")] = False,
    once: Annotated[bool, typer.Option("--once", help="Exit when all points from before the start are sent.")] = False,
    verify: Annotated[
        bool, typer.Option("--verify", help="Only compare the sides; exit with 1 if they differ.")
    ] = False,
    adopt: Annotated[bool, typer.Option("--adopt", help="Take over a target, after this edge was restored.")] = False,
    repair: Annotated[
        bool, typer.Option("--repair", help="As --once, but compare all points, and send those that differ.")
    ] = False,
    overwrite: Annotated[
        Path | None,
        _option("DIRECTORY", "As --repair, but the edge wins all conflicts. The replaced values are saved here first."),
    ] = None,
    max_kbit: Annotated[float | None, _option("NUMBER", "The most kbit/s on the link.", min=1)] = None,
    to_user: Annotated[str, _of_centre("NAME", "User name at the centre.", "USER", show_default=True)] = "root",
    to_password: Annotated[
        str, _of_centre("TEXT", "Password at the centre.", "PASSWORD", callback=or_from_file)
    ] = "root",
    to_tls: Annotated[
        bool, typer.Option("--to-tls", help="TLS to the centre, with the system's certificate authorities.")
    ] = False,
    to_ca_file: Annotated[
        str | None, _of_centre("FILE", "TLS to the centre, with this certificate authority.", "CA_FILE")
    ] = None,
    to_cert_file: Annotated[str | None, _of_centre("FILE", "A client certificate for the centre.", "CERT_FILE")] = None,
    to_key_file: Annotated[str | None, _of_centre("FILE", "Its private key.", "KEY_FILE")] = None,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
) -> None:
    """Copy a database to another cluster, and keep it up to date.

    It sends the history, and then all changes, until it is stopped. --node names the edge, which has the database. The
    passwords can come from IOTDB_PASSWORD and IOTDB_TO_PASSWORD.

    \b
    iotdb-cluster pipe ulm --database root.plant --to centre.example:6667 --as root.ulm
    """
    import structlog

    from iotdb_cluster.apps.pipe.client import PipeClient
    from iotdb_cluster.apps.pipe.pace import Pace, Timer
    from iotdb_cluster.apps.pipe.sender import PipeSender
    from iotdb_cluster.cli.target import client_nodes
    from iotdb_cluster.server.node.host.logging import set_up_logging
    from iotdb_cluster.settings import Settings, is_loopback

    repairs = repair or overwrite is not None
    with _exit_if_refused():
        if verify and (once or adopt):
            raise CommandRefused("--verify changes nothing, so it takes neither --once nor --adopt")
        if verify and repairs:
            raise CommandRefused("--verify changes nothing, so it takes neither --repair nor --overwrite")
        nodes = _centre_nodes(to)
        options = _pipe_options(name, database, nodes, target or database, every, deletes=deletes)
        tls = _centre_tls(to_ca_file, to_cert_file, to_key_file, is_wanted=to_tls)
        timer = Timer()
        edge = PipeClient("at the edge", client_nodes(node), user, password, options.database, Pace(timer))
        centre = PipeClient("at the centre", nodes, to_user, to_password, options.target, Pace(timer, max_kbit), **tls)
        centre.ca_flag = "--to-ca-file"
    set_up_logging(Settings(log_file=""))
    if not tls["tls"] and not all(is_loopback(host) for host, _ in nodes):
        log = structlog.get_logger()
        log.warning("pipe_without_tls", remedy="anybody on the link can read the password and the points: --to-ca-file")
    with closing(edge), closing(centre), _saving_in(overwrite, centre) as saved:
        if verify:
            _verify(edge, centre, options)
            return
        sender = PipeSender(edge, centre, options, once=once or repairs, may_adopt=adopt, repairs=repairs, saved=saved)
        _send(centre, sender)


def _pipe_options(
    name: str, database: str, nodes: list[Address], target: str, every: str, *, deletes: bool
) -> PipeOptions:
    from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeOptions
    from iotdb_cluster.types.identity import address_text
    from iotdb_cluster.types.pipes import check_pipe_name

    check_pipe_name(name)
    source_path = stored_path(database)
    target_path = stored_path(target)
    for path in (source_path, target_path):
        check_database(path)
    addresses = ",".join(map(address_text, nodes))
    return PipeOptions(name, source_path, addresses, target_path, _interval(every), deletes)


def _centre_tls(ca_file: str | None, cert_file: str | None, key_file: str | None, *, is_wanted: bool) -> dict[str, Any]:
    """Return the TLS arguments for the session with the centre (the receiving cluster).

    They come from the `--to-...` options. The TLS flags and variables without "to" apply to the edge (the sending
    cluster).
    """
    from iotdb_cluster.tls import Certificates

    has_tls = is_wanted or any((ca_file, cert_file, key_file))
    if has_tls:
        Certificates(ca_file, cert_file, key_file).contexts()  # A file that cannot be loaded is no reason to wait.
    return {"tls": has_tls, "ca_file": ca_file, "cert_file": cert_file, "key_file": key_file}


@contextmanager
def _saving_in(directory: Path | None, centre: PipeClient) -> Iterator[SavedValues | None]:
    """Provide the store in which `--overwrite` saves the receiving cluster's values, or None if there is no directory.

    On exit, tell the user what was saved, however the sender has ended.
    """
    from iotdb_cluster.apps.pipe.saved_values import SavedValues

    if directory is None:
        yield None
        return
    saved = SavedValues(directory, centre)
    with _exit_if_refused():
        saved.check_directory()
    try:
        yield saved
    finally:
        _tell_saved(saved)


@contextmanager
def _exit_if_refused() -> Iterator[None]:
    """Turn a `ClusterError` into a message and exit status 2.

    The usual status 1 would mean that the two clusters differ, or that starting again may help.
    """
    try:
        yield
    except ClusterError as error:
        complain(error.message if isinstance(error, RequestError) else str(error))
        sys.exit(REFUSED_STATUS)


def _send(centre: PipeClient, sender: PipeSender) -> None:
    from iotdb_cluster.sql.names import quoted
    from iotdb_cluster.types.pipes import PipeRefused

    def stop(*_: object) -> None:
        _on_signals(signal.SIG_DFL)  # A second one ends the process at once.
        raise _Stopped

    outlive_hangups()
    try:
        try:
            _on_signals(stop)
            sender.run()
        finally:
            _on_signals(signal.SIG_DFL)
    except _Stopped:
        sender.end("it was told to stop")
        sys.exit(1 if sender.once else 0)
    except RequestError as error:
        stays = sender.end(error.message)
        complain(error.message)
        if stays:
            complain(f"the edge keeps unsent points for this pipe, until you run DROP PIPE {quoted(sender.pipe.name)}")
        sys.exit(REFUSED_STATUS if isinstance(error, PipeRefused) else 1)
    sender.end(None)
    _tell_outcome(centre, sender)


def _tell_outcome(centre: PipeClient, sender: PipeSender) -> None:
    """Print how many points the sender has sent. Raises `CommandRefused` if the two clusters may still differ."""
    counts = sender.counts
    kilobytes = centre.pace.link_bytes / KIB
    deleted = f", and deleted {counts.deleted_points:,}" if counts.deleted_points else ""
    say(f"sent {counts.points:,} {plural(counts.points, 'point')} in {kilobytes:,.0f} kB{deleted}")
    if counts.expired_points:
        say(f"{counts.expired_points:,} points were older than the TTL of the centre")
    if shortfalls := list(_shortfalls(sender)):
        raise CommandRefused(". ".join(shortfalls))


def _shortfalls(sender: PipeSender) -> Iterator[str]:
    from iotdb_cluster.cluster.metagroup.losses import LossCause

    if sender.pipe.left_out:
        yield f"not all series were sent: {sender.pipe.left_out}"
    if losses := sender.losses:
        where = "SHOW PIPE LOSSES at the edge lists them"
        if len(losses) > len(sender.pipe.losses):
            where = "see the warnings above, and SHOW PIPE LOSSES at the edge"
        yield f"the sides may differ in {counted(len(losses), 'time range')}: {where}"
    if any(loss.cause in (LossCause.VALUES_KEPT, LossCause.LABELS_KEPT) for loss in losses):
        yield f"The centre has kept values or labels of its own. {_OVERWRITE}"


def _tell_saved(saved: SavedValues) -> None:
    from iotdb_cluster.apps.pipe.saved_values import LABELS_FILE

    if saved.point_count:
        values = plural(saved.point_count, "value")
        say(f"saved {saved.point_count:,} {values} of the centre in {saved.directory}, which import reads")
    if saved.series_count:
        say(f"saved the centre's labels of {saved.series_count:,} series in {saved.directory / LABELS_FILE}")


def _on_signals(handler: Callable[..., None] | signal.Handlers) -> None:
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, handler)


def _verify(edge: PipeClient, centre: PipeClient, options: PipeOptions) -> None:
    from iotdb_cluster.apps.pipe.verification import Verification
    from iotdb_cluster.cli.progress_bar import ProgressBar

    with _exit_if_refused(), ProgressBar() as bar:
        bar.begin("comparing", None)
        verdict = Verification(
            edge,
            centre,
            options.name,
            with_surplus=options.carries_deletes,
            show=lambda note: bar.update(0, None, note),
        ).run()
    for sentence in verdict.differences[:_DIFFERENCES_SHOWN]:
        say(sentence)
    if verdict.skipped_points:
        skipped = verdict.skipped_points
        say(f"skipped {skipped:,} {plural(skipped, 'point')} of the edge: older than the TTL of the centre")
    if verdict.differences:
        shown = f", of which {_DIFFERENCES_SHOWN} are shown" if len(verdict.differences) > _DIFFERENCES_SHOWN else ""
        count = counted(len(verdict.differences), "difference")
        raise CommandRefused(f"the sides are not equal: {count}{shown}. {_remedy_text(verdict.mismatches)}")
    say(_proof_text(verdict, with_surplus=options.carries_deletes))


def _remedy_text(mismatches: set[Mismatch]) -> str:
    from iotdb_cluster.apps.pipe.verification import Mismatch

    remedies = {
        Mismatch.MISSING: "--repair sends what is missing at the centre",
        Mismatch.CONFLICT: _OVERWRITE,
        Mismatch.OTHER_TYPE: "For a series with two types, follow 'A series is left out' in docs/pipes.md",
        Mismatch.SURPLUS: (
            "What only the centre has may be the only copy, so it stays, unless the sender still has a DELETE to send. "
            "--verify without --deletes ignores it"
        ),
    }
    if Mismatch.CONFLICT in mismatches:
        # A repair would replace the centre's values without a copy. --overwrite sends the missing points, too.
        mismatches = mismatches - {Mismatch.MISSING}
    return ". ".join(remedy for kind, remedy in remedies.items() if kind in mismatches)


def _proof_text(verdict: Verdict, *, with_surplus: bool) -> str:
    text = f"the centre has all {verdict.points:,} points of the edge"
    if verdict.skipped_points:
        text = f"the centre has the {verdict.points:,} compared {plural(verdict.points, 'point')} of the edge"
    if not with_surplus:
        return text
    if verdict.expired_until is None:
        return f"{text}, and no others"
    return (
        f"{text}. It may have others up to {verdict.expired_until}, which the edge's expiry has reached, but none later"
    )


def _centre_nodes(texts: list[str]) -> list[Address]:
    from iotdb_cluster.client.connections.failover import parse_addresses

    if any("@" in text for text in texts):
        raise CommandRefused("--to has a login: set IOTDB_TO_USER and IOTDB_TO_PASSWORD instead")
    try:
        return parse_addresses(texts)
    except ValueError as error:
        raise CommandRefused(f"--to: {error}") from error


def _interval(text: str) -> int:
    from iotdb_cluster.sql.times import duration_of
    from iotdb_cluster.types.pipes import INTERVAL_RANGE_MS

    interval_ms = duration_of(text) if re.fullmatch(r"([0-9]{1,9}(ms|s|m|h|d))+", text) else 0
    if not INTERVAL_RANGE_MS[0] <= interval_ms <= INTERVAL_RANGE_MS[1]:
        raise CommandRefused(f"--every {text}: choose a duration from 100ms to 31d, such as 10s")
    return interval_ms
