"""The command `resolve` (docs/recovery.md, "Replicas that differ")."""

from collections.abc import Iterator, Sequence
from datetime import UTC
from itertools import islice
from typing import TYPE_CHECKING, Annotated

import typer

from iotdb_cluster.cli.backup_commands import administrator_calls
from iotdb_cluster.cli.options import NodeOption, PasswordOption, TimeoutOption, UserOption, complain, say
from iotdb_cluster.errors import CommandRefused
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.messages.wording import counted

if TYPE_CHECKING:
    from iotdb_cluster.apps.disputes.differences import DifferingPoint, DifferingSeries
    from iotdb_cluster.apps.disputes.replicas import Dispute, Replicas

SHOWN_DISPUTES = 5
"""The number of disputes (time ranges in which replicas differ) that are shown in detail. Any others are only named."""

UNRESOLVED = 3
"""The exit status while replicas differ, or may differ."""


def resolve(
    names: Annotated[
        list[str] | None,
        typer.Argument(metavar="[DISPUTE]...", help="Only these disputes, as this command names them."),
    ] = None,
    take: Annotated[
        str | None, typer.Option(metavar="HOST:META_PORT", help="Give all replicas the points of this node.")
    ] = None,
    all_: Annotated[bool, typer.Option("--all", help="With --take: all disputes, without their names.")] = False,
    series: Annotated[int, typer.Option(metavar="N", min=1, help="Show at most N series of a dispute.")] = 10,
    points: Annotated[int, typer.Option(metavar="N", min=1, help="Show at most N points of a series.")] = 3,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
    timeout_s: TimeoutOption = 3_600.0,
) -> None:
    """Show where replicas differ, and take the side you choose.

    Without --take, it changes nothing. With it, the other nodes keep their replaced files in the directory `damaged`.

    The exit status is 3 if it shows a dispute, or if a node does not respond.

    \b
    Example:
      iotdb-cluster resolve
      iotdb-cluster resolve 5f3a09c1 --take 10.0.0.2:9003
    """
    from iotdb_cluster.apps.disputes.replicas import Replicas

    if all_ and (names or take is None):
        raise CommandRefused("--all goes with --take, and without the name of a dispute")
    if take is not None and not (names or all_):
        raise CommandRefused("--take needs the name of a dispute, or --all. 'iotdb-cluster resolve' shows the names")
    with administrator_calls(node, user, password) as calls:
        replicas = Replicas(calls)
        disputes = _named(replicas.disputes(), names or ())
        silent = list(replicas.silent.values())
        if not disputes:
            say("no replicas are known to differ. 'iotdb-cluster status' shows how far they were compared")
        elif take is None:
            _show(replicas, disputes, series, points)
        else:
            _take(replicas, disputes, take, timeout_s)
    for reason in silent:
        complain(f"{reason}. Its replicas were left out: run this command again when it is back")
    if silent or (disputes and take is None):
        raise typer.Exit(UNRESOLVED)


def _named(disputes: Sequence[Dispute], names: Sequence[str]) -> list[Dispute]:
    if unknown := sorted(set(names) - {dispute.name for dispute in disputes}):
        raise CommandRefused(
            f"there is no dispute {unknown[0]!r}. It may have ended or changed: run 'iotdb-cluster resolve' again"
        )
    return [dispute for dispute in disputes if not names or dispute.name in names]


def _take(replicas: Replicas, disputes: Sequence[Dispute], address: str, timeout_s: float) -> None:
    from iotdb_cluster.apps.disputes.resolution import Resolution
    from iotdb_cluster.cli.progress_bar import ProgressBar

    with ProgressBar() as bar:
        # A wrong choice for any dispute is refused before the first change.
        resolutions = [
            Resolution(replicas, dispute, _voter_at(address, replicas, dispute), bar, timeout_s) for dispute in disputes
        ]
        for dispute, resolution in zip(disputes, resolutions, strict=True):
            replaced = resolution.run()
            bar.stop()
            equal = ", ".join(map(replicas.address_of, replicas.responding(dispute)))
            say(f"dispute {dispute.name}: the points of {address} are now on {equal}")
            for node in replaced:
                say(f"  {replicas.address_of(node)} keeps its former files in 'damaged', in its data directory")


def _voter_at(address: str, replicas: Replicas, dispute: Dispute) -> int:
    """Return the identifier of the node at this meta address.

    If a dead node and its successor share the address, the one that responds is chosen.
    """
    from iotdb_cluster.cli.target import address_of

    nodes = [node.identifier for node in replicas.state.nodes if node.meta_address == address_of(address)]
    if not nodes:
        voters = ", ".join(map(replicas.address_of, dispute.voters))
        raise CommandRefused(f"{address} is not the meta port of a node: choose one of {voters}")
    return min(nodes, key=lambda node: node in replicas.silent)


def _show(replicas: Replicas, disputes: Sequence[Dispute], series_limit: int, point_limit: int) -> None:
    from iotdb_cluster.sql.names import current_path_text

    for number, dispute in enumerate(disputes):
        first, last = _time_text(dispute.first, replicas), _time_text(dispute.last, replicas)
        say(f"dispute {dispute.name}: {current_path_text(dispute.database)} from {first} to {last}")
        if number < SHOWN_DISPUTES:
            _show_series(replicas, dispute, series_limit, point_limit)
            say("")
    if len(disputes) > SHOWN_DISPUTES:
        say("Pass the name of a dispute to see its values.")
    say("Decide which node is right. Two equal replicas can be wrong, if one has copied the other. Then run:")
    say(f"  iotdb-cluster resolve {disputes[0].name if len(disputes) == 1 else 'DISPUTE'} --take HOST:META_PORT")


def _show_series(replicas: Replicas, dispute: Dispute, series_limit: int, point_limit: int) -> None:
    from iotdb_cluster.apps.disputes.differences import DifferenceSearch
    from iotdb_cluster.cli.progress_bar import ProgressBar

    with ProgressBar() as bar:
        differing = list(islice(DifferenceSearch(replicas, dispute, bar).series(point_limit), series_limit + 1))
    for series in differing[:series_limit]:
        for line in _lines_of(series, replicas, dispute):
            say(f"  {line}")
    if len(differing) > series_limit:
        say("  further series differ: --series N shows more")
    if not differing:
        say("  the nodes that respond return equal points now")


def _lines_of(series: DifferingSeries, replicas: Replicas, dispute: Dispute) -> Iterator[str]:
    from iotdb_cluster.sql.names import current_path_text

    yield current_path_text(series.path)
    if len(set(series.counts.values())) > 1:
        counts = (f"{counted(count, 'point')} on {replicas.address_of(node)}" for node, count in series.counts.items())
        yield f"  has {', '.join(counts)}"
    for point in series.points:
        yield f"  at {_time_text(point.time, replicas)}"
        for node, text in _texts_of(point).items():
            yield f"    {replicas.address_of(node)}  {text}{'  (outvoted)' if node in dispute.outvoted else ''}"
    if series.has_more:
        yield "  further points differ: --points N shows more"


def _texts_of(point: DifferingPoint) -> dict[int, str]:
    """Format each node's value of a differing point.

    If different values look alike, as two kinds of NaN, two types or two long strings can, their bits are shown, too.
    """
    distinct = {value for value in point.values.values() if value is not None}
    look_alike = len({value.text for value in distinct}) < len(distinct)
    texts = {value: f"{value.text} [{value.bits}]" if look_alike else value.text for value in distinct}
    return {node: "no point" if value is None else texts[value] for node, value in point.values.items()}


def _time_text(time: int, replicas: Replicas) -> str:
    return exact_time_text(time, UTC, replicas.state.precision) or str(time)
