"""The commands `backup`, `restore` and `publish` (docs/backup.md, docs/analyse.md)."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, nullcontext
from datetime import UTC, datetime
from pathlib import Path
from time import time_ns
from typing import TYPE_CHECKING, Annotated
from uuid import uuid4

import typer

from iotdb_cluster.cli.file_commands import time_named
from iotdb_cluster.cli.options import NodeOption, PasswordOption, UserOption, complain, say, zone_named
from iotdb_cluster.errors import ClusterError, CommandRefused, Corruption
from iotdb_cluster.system.option_defaults import DECODED_MAX_MB, DECODED_USUAL_MB
from iotdb_cluster.types.dates.time_zones import zone_of
from iotdb_cluster.types.helpers.sizes import size_text
from iotdb_cluster.types.messages.wording import counted
from iotdb_cluster.types.paths import stored_path
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME, Precision

if TYPE_CHECKING:
    from iotdb_cluster.apps.backup.archive import Archive, BackupGeneration
    from iotdb_cluster.apps.backup.pruning import Hold
    from iotdb_cluster.apps.backup.publishing import Publisher
    from iotdb_cluster.apps.backup.restores import Restorer
    from iotdb_cluster.apps.copying.calls import ClusterCalls
    from iotdb_cluster.cli.merge_command import MergeCommand
    from iotdb_cluster.cli.progress_bar import ProgressBar
    from iotdb_cluster.types.spans import Span

PLACE = "A directory, or s3://BUCKET/PREFIX."
DatabasesOption = Annotated[
    list[str] | None, typer.Option("--database", metavar="PATH", show_default="all", help="A database; repeatable.")
]
DecodedMaxOption = Annotated[
    int, typer.Option(metavar="MB", min=DECODED_USUAL_MB, help="Decode no files whose rows need more memory at once.")
]

FAILED_AFTER_BACKUP = 3
"""The exit status when the backup was made, but something failed afterwards.

It keeps `iotdb-backup.service` from making the same backup again.
"""


def backup(
    dest: Annotated[str, typer.Argument(help=PLACE)],
    keep: Annotated[int | None, typer.Option(metavar="N", min=1, help="Then remove all but N generations.")] = None,
    list_: Annotated[bool, typer.Option("--list", help="Only show the generations.")] = False,
    verify: Annotated[bool, typer.Option("--verify", help="Only read all files, as a restore would.")] = False,
    from_dir: Annotated[
        list[Path] | None,
        typer.Option(metavar="NODE_DIR", help="Read the data directory of a stopped node instead; repeatable."),
    ] = None,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
    check_every: Annotated[
        int, typer.Option(metavar="N", min=1, help="Read each old file of DEST only in one of N runs.")
    ] = 1,
    decoded_max_mb: DecodedMaxOption = DECODED_MAX_MB,
) -> None:
    """Back up the cluster while it runs.

    Each run adds a generation with every write that was acknowledged before it began, and copies only new files.
    """
    from iotdb_cluster.apps.backup.archive import GENERATIONS, open_archive
    from iotdb_cluster.apps.backup.backups import back_up
    from iotdb_cluster.apps.backup.checking import CheckPlan
    from iotdb_cluster.apps.backup.places import scratch_disk
    from iotdb_cluster.apps.backup.sources import RunningCluster, Source
    from iotdb_cluster.apps.backup.stopped_nodes import StoppedNodes
    from iotdb_cluster.cli.progress_bar import ProgressBar
    from iotdb_cluster.cli.rescue_report import report_rescue

    if (list_ or verify) and (keep or from_dir):
        raise CommandRefused("--list and --verify change nothing, so they go without --keep and --from-dir")
    if (list_ or verify) and check_every > 1:
        raise CommandRefused("--check-every is for making a backup. --verify always reads all files")
    if list_ or verify:
        _inspect(dest, decoded_max_mb, lists=list_, verifies=verify)
        return
    began = datetime.now(UTC)
    with ExitStack() as stack:
        calls = None if from_dir else stack.enter_context(administrator_calls(node, user, password))
        bar = stack.enter_context(ProgressBar())
        stopped = StoppedNodes(from_dir, stack.enter_context(scratch_disk()), bar.say) if from_dir else None
        archive = stack.enter_context(open_archive(dest, to_write=True, decoded_max_mb=decoded_max_mb))
        if archive.place.is_open_to_others(GENERATIONS):
            bar.say(f"other users can read {dest}, and its permissions cannot be changed: restrict the mount or share")
        before = next(archive.readable(lambda damage: bar.say(str(damage))), None)
        source: Source | None = stopped
        if calls is not None:
            source = stack.enter_context(closing(RunningCluster(calls, before.nodes if before else {})))
        assert source is not None, "it is one of the two"
        made = back_up(source, archive, before, began, bar, CheckPlan.of(archive, check_every, keep))
        bar.stop()
        say(f"generation {described(made)}; {size_text(archive.copied_bytes)} copied")
        miswritten = archive.files.known_damage(made.files)
        for damage in miswritten:
            complain(str(damage))
        if stopped is not None:
            report_rescue(stopped.findings, made, from_dir or (), dest)
        _record_and_prune(calls, archive, made, keep)
        if miswritten:
            complain(
                f"the backup is made, but has {counted(len(miswritten), 'invalid data file')} of the cluster. "
                "Keep the earlier generations, and run 'iotdb-cluster status'"
            )
            raise typer.Exit(FAILED_AFTER_BACKUP)


def _record_and_prune(calls: ClusterCalls | None, archive: Archive, made: BackupGeneration, keep: int | None) -> None:
    from iotdb_cluster.apps.backup.pruning import prune
    from iotdb_cluster.apps.copying.calls import state_of
    from iotdb_cluster.cluster.metagroup.backups import BackupMade, encode_step

    try:
        if calls is not None:
            calls.call("backupStep", encode_step(BackupMade(0)), None)
        if keep is not None:
            state = made.state if calls is None else state_of(calls)
            for line in prune(archive, keep, state, lambda damage: complain(str(damage))):
                say(line)
    except (ClusterError, OSError) as error:
        complain(f"the backup is complete, but it was not recorded in the cluster, or older ones are left: {error}")
        raise typer.Exit(FAILED_AFTER_BACKUP) from error


def described(generation: BackupGeneration) -> str:
    from iotdb_cluster.apps.backup.archive import number_of, time_of

    size = size_text(sum(file.size for file in generation.files))
    missing = f", without {', '.join(generation.missing)}" if generation.missing else ""
    began = f"{time_of(generation.name).astimezone():%Y-%m-%d %H:%M:%S %z}"
    return f"{number_of(generation.name)} of {began}: {counted(len(generation.databases), 'database')}, {size}{missing}"


def _inspect(dest: str, decoded_max_mb: int, *, lists: bool, verifies: bool) -> None:
    from iotdb_cluster.apps.backup.archive import open_archive

    with open_archive(dest, to_write=False, decoded_max_mb=decoded_max_mb) as archive:
        archive.chosen(None)
        is_readable = _list(archive) if lists else True
        is_whole = _verify(archive) if verifies else True
    if not (is_readable and is_whole):
        raise typer.Exit(1)


def _list(archive: Archive) -> bool:
    is_whole = True
    for name in archive.names():
        try:
            say(described(archive.load(name)))
        except Corruption as damage:
            complain(str(damage))
            is_whole = False
    return is_whole


def _verify(archive: Archive) -> bool:
    from iotdb_cluster.apps.backup.archive import number_of
    from iotdb_cluster.apps.backup.backups import damage_in
    from iotdb_cluster.cli.progress_bar import ProgressBar

    harmed: set[str] = set()
    with ProgressBar() as bar:
        for damage, names in damage_in(archive, bar):
            bar.say(str(damage))
            harmed.update(names)
    verdicts = {name: "damaged" if name in harmed else _verdict_on_size(archive, name) for name in archive.names()}
    for name, verdict in verdicts.items():
        say(f"generation {number_of(name)} is {verdict}")
    return all(verdict == "whole" for verdict in verdicts.values())


def _verdict_on_size(archive: Archive, name: str) -> str:
    from iotdb_cluster.apps.backup.backups import check_sizes

    try:
        check_sizes(archive, archive.load(name))
    except CommandRefused as refusal:
        return f"not verified: {refusal}"
    return "whole"


def restore(
    source: Annotated[str, typer.Argument(help=PLACE)],
    databases: DatabasesOption = None,
    as_: Annotated[str | None, typer.Option("--as", metavar="PATH", help="A new name for the one database.")] = None,
    at: Annotated[str | None, typer.Option(metavar="N", show_default="the newest", help="A generation.")] = None,
    without_ttl: Annotated[bool, typer.Option("--without-ttl", help="Do not restore times to live.")] = False,
    with_ttl: Annotated[bool, typer.Option("--with-ttl", help="Restore them, even if points expire at once.")] = False,
    merge: Annotated[bool, typer.Option("--merge", help="Write the missing points into the live database.")] = False,
    patterns: Annotated[
        list[str] | None,
        typer.Option("--path", metavar="PATTERN", help="Merge only these series, such as root.a.d.**; repeatable."),
    ] = None,
    start: Annotated[str, typer.Option(metavar="TIME", help="Merge from this time on, such as 2024-02-01T10:00.")] = "",
    end: Annotated[str, typer.Option(metavar="TIME", help="Merge up to this time, included.")] = "",
    time_zone: Annotated[
        str | None, typer.Option(metavar="ZONE", show_default="the zone of this machine", help="For --start and --end.")
    ] = None,
    overwrite: Annotated[bool, typer.Option("--overwrite", help="Let the merge replace existing points.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Only count what the merge would do.")] = False,
    decoded_max_mb: DecodedMaxOption = DECODED_MAX_MB,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
    skip_damaged: Annotated[
        bool, typer.Option("--skip-damaged", help="Leave out the data files that cannot be read, and list them.")
    ] = False,
) -> None:
    """Restore a backup into a running cluster of any size.

    It never overwrites a database or changes a user. After an interruption, repeat the command. Without --database,
    it also adds the users, roles and continuous queries that the cluster lacks.

    With --merge, it adds the series, points, tables and views that a database lacks, even if that is in use. That
    undoes a wrong DELETE or DROP TABLE.
    """
    from iotdb_cluster.apps.backup.archive import open_archive
    from iotdb_cluster.apps.backup.backups import without_unreadable
    from iotdb_cluster.apps.backup.merges import MergeOptions
    from iotdb_cluster.apps.backup.pruning import held
    from iotdb_cluster.apps.backup.rescue.findings import rows_of_file
    from iotdb_cluster.apps.backup.restores import Restorer
    from iotdb_cluster.apps.copying.calls import state_of
    from iotdb_cluster.cli.merge_command import MergeCommand
    from iotdb_cluster.cli.progress_bar import ProgressBar
    from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
    from iotdb_cluster.types.patterns import Pattern

    if with_ttl and without_ttl:
        raise CommandRefused("choose one of --with-ttl and --without-ttl")
    if merge and (with_ttl or without_ttl):
        raise CommandRefused("--merge changes no time to live, so it goes without --with-ttl and --without-ttl")
    if not merge and (patterns or start or end or time_zone or overwrite or dry_run):
        raise CommandRefused("--path, --start, --end, --time-zone, --overwrite and --dry-run need --merge")
    with ExitStack() as stack:
        archive = stack.enter_context(open_archive(source, to_write=False, decoded_max_mb=decoded_max_mb))
        calls = stack.enter_context(administrator_calls(node, user, password))
        bar = stack.enter_context(ProgressBar())
        name = archive.chosen(at)
        task = [state_of(calls).cluster_id.hex(), *sorted(databases or ()), as_ or ""]
        if merge:
            task += [start, end, *(patterns or ())]
        hold = stack.enter_context(held(archive, name, task, bar.say))
        generation = archive.load(name)
        targets = _targets(generation, databases, as_)
        _mention_last_copies(archive, generation, list(targets), bar)
        skipped: list[DataFile] = []
        if skip_damaged:
            generation, skipped = without_unreadable(archive, generation, targets, bar)
        for file in skipped:
            bar.say(f"left out: {rows_of_file(file, generation.state.precision)}")
        if merge:
            chosen = [Pattern.of_statement(stored_path(pattern)) for pattern in patterns or ()]
            span = _span_of(start, end, time_zone, generation.state.precision)
            options = MergeOptions(chosen, span, overwrites=overwrite, is_dry_run=dry_run)
            command = MergeCommand(calls, archive, generation, targets, options)
            bar.say(f"merging generation {described(generation)}")
            _merge(command, hold, bar, is_dry_run=dry_run)
        else:
            restorer = Restorer(calls, archive, generation, targets, bar, uuid4().hex)
            to_do = restorer.check()
            if not with_ttl:
                _check_expiry(restorer, to_do, with_ttl=not without_ttl)
            bar.say(f"restoring generation {described(generation)}")
            with hold.until_finished():
                _restore(restorer, to_do, bar, with_ttl=not without_ttl, is_whole_backup=not (databases or as_))
        _report_damage(archive.files.known_damage([*skipped, *generation.files]))


def _report_damage(damaged: Sequence[Corruption]) -> None:
    for damage in damaged:
        complain(f"{damage.path}: {damage.what}")
    if damaged:
        raise CommandRefused(
            f"the restore has finished, but points of {counted(len(damaged), 'damaged file')} may be missing or wrong. "
            "'restore --merge --at N' adds those that an earlier generation has"
        )


def _targets(generation: BackupGeneration, databases: Sequence[str] | None, new_name: str | None) -> dict[str, str]:
    """Map each chosen database of the backup to the path that it will have in the cluster."""
    from iotdb_cluster.apps.backup.archive import number_of

    paths = _chosen(databases, list(generation.databases), f"generation {number_of(generation.name)}")
    if new_name is not None and len(paths) != 1:
        raise CommandRefused(f"--as renames one database, but there are {len(paths)}: choose it with --database")
    return {path: stored_path(new_name or path) for path in paths}


def _merge(command: MergeCommand, hold: Hold, bar: ProgressBar, *, is_dry_run: bool) -> None:
    with nullcontext() if is_dry_run else hold.until_finished():
        is_complete = command.run(bar)
    if not is_complete:
        raise CommandRefused(
            "some points do not fit their series. To get them, "
            "restore beside the database with --as and without --merge"
        )
    if command.refusals:
        raise CommandRefused("\n  ".join(["tables or views are missing:", *command.refusals]))


def _restore(
    restorer: Restorer, paths: Sequence[str], bar: ProgressBar, *, with_ttl: bool, is_whole_backup: bool
) -> None:
    for path in paths:
        points = restorer.restore(path, with_ttl=with_ttl)
        bar.stop()
        say(f"{restorer.targets[path]}: {counted(points, 'point')} restored")
    if is_whole_backup:
        restorer.restore_accounts()
        restorer.restore_rules(with_ttl=with_ttl)
    if restorer.refusals:
        raise CommandRefused(
            "\n  ".join(["the restore has finished, but tables or views are missing:", *restorer.refusals])
        )


def _mention_last_copies(archive: Archive, chosen: BackupGeneration, paths: Sequence[str], bar: ProgressBar) -> None:
    """Tell the user if an earlier generation has the last copy of rows that the chosen generation has lost.

    A generation is one run of `backup`.

    A nightly backup may have run between the loss of a file and the merge that should bring its rows back.
    """
    from iotdb_cluster.apps.backup.archive import number_of
    from iotdb_cluster.apps.backup.last_copies import last_copies
    from iotdb_cluster.apps.backup.parts import losses_in

    if any(losses_in(chosen.databases[path]) for path in paths):
        for copy in last_copies(archive.readable(lambda damage: bar.say(str(damage)))):
            if copy.database in paths and number_of(copy.name) < number_of(chosen.name):
                bar.say(copy.advice(archive.place.name))


def _span_of(start: str, end: str, time_zone: str | None, precision: Precision) -> Span:
    first, last = (time_named(text, zone_of(zone_named(time_zone)), precision) for text in (start, end))
    if first is not None and last is not None and first > last:
        raise CommandRefused(f"--start {start} is later than --end {end}")
    return LEAST_TIME if first is None else first, GREATEST_TIME if last is None else last


def _check_expiry(restorer: Restorer, paths: Sequence[str], *, with_ttl: bool) -> None:
    now_ms = time_ns() // 1_000_000
    expiring = [path for path in paths if restorer.would_expire(path, now_ms, with_ttl=with_ttl)]
    if expiring and with_ttl:
        raise CommandRefused(
            f"the time to live of {', '.join(expiring)} would delete restored points at once, so nothing was "
            "restored. --without-ttl keeps all points, and --with-ttl lets them expire. If they should not be "
            "that old, check the clocks of the nodes and of this machine"
        )
    if expiring:
        targets = ", ".join(restorer.targets[path] for path in expiring)
        raise CommandRefused(
            f"this cluster has a time to live for a path in {targets} that would delete restored points at once, "
            "so nothing was restored. SHOW ALL TTL lists it: remove it with UNSET TTL, or choose another name with --as"
        )


def publish(
    dest: Annotated[str, typer.Argument(help=PLACE)],
    databases: DatabasesOption = None,
    keep_expired: Annotated[
        bool | None,
        typer.Option(
            "--keep-expired/--no-keep-expired",
            show_default="as in the last run",
            help="Keep published points that a TTL deletes, and dropped databases.",
        ),
    ] = None,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
) -> None:
    """Bring a copy for DuckDB, Polars, pandas or Spark up to date.

    It is DEST/DATABASE/date=YYYY-MM-DD/data.parquet. Later runs replace only the days that have changed.
    """
    from iotdb_cluster.apps.backup.places import open_place, scratch_disk
    from iotdb_cluster.apps.backup.published_copy import RECORDS, PublishedCopy
    from iotdb_cluster.apps.backup.publishing import Publisher
    from iotdb_cluster.apps.backup.sources import RunningCluster
    from iotdb_cluster.cli.progress_bar import ProgressBar

    with (
        administrator_calls(node, user, password) as calls,
        open_place(dest, "a published copy", (RECORDS,), to_write=True) as place,
        scratch_disk() as scratch,
        ProgressBar() as bar,
        ExitStack() as stack,
    ):
        copy = PublishedCopy(place)
        preferred = {group: node for record in copy.records.values() for group, node in record.nodes}
        source = stack.enter_context(closing(RunningCluster(calls, preferred)))
        _chosen(databases, source.state.databases, "the cluster")
        if keep_expired is not None:
            copy.set_keeps_expired(keeps=keep_expired)
        publisher = Publisher(source, copy, scratch, bar)
        source.read_whole(lambda: _publish_databases(publisher, databases, bar), bar)


def _publish_databases(publisher: Publisher, named: Sequence[str] | None, bar: ProgressBar) -> None:
    """Publish the named databases, or all of them and remove the dropped ones.

    A dropped database may have been renamed, so its copy stays until the others are up to date. It goes first only if
    a new database needs its name, from which it differs only in case.
    """
    paths = _chosen(named, publisher.source.state.databases, "the cluster")
    dropped = [] if named else publisher.dropped()
    namesakes = [path for path in dropped if publisher.copy.has_name_like(path, paths)]
    _remove_dropped(publisher, namesakes)
    for path in paths:
        changed, days = publisher.publish(path)
        bar.stop()
        say(f"{path}: {counted(days, 'day')}, {changed:,} changed")
    _remove_dropped(publisher, [path for path in dropped if path not in namesakes])


def _remove_dropped(publisher: Publisher, dropped: Sequence[str]) -> None:
    for path in dropped:
        if publisher.copy.keeps_expired:
            say(f"{path}: kept, although the database was dropped, because this copy keeps expired points")
        else:
            publisher.copy.remove(path)
            say(f"{path}: removed, because the database was dropped")


def _chosen(named: Sequence[str] | None, known: Sequence[str], where: str) -> list[str]:
    paths = list(dict.fromkeys(map(stored_path, named))) if named else list(known)
    for path in paths:
        if path not in known:
            raise CommandRefused(f"{where} has no database {path}. It has: {', '.join(known) or 'none'}")
    return paths


@contextmanager
def administrator_calls(node: Sequence[str] | None, user: str, password: str) -> Iterator[ClusterCalls]:
    from iotdb_cluster.apps.copying.calls import ClusterCalls
    from iotdb_cluster.cli.target import client_nodes, logged_in
    from iotdb_cluster.client.connections.cluster_secrets import tls_for
    from iotdb_cluster.client.connections.logins import Account
    from iotdb_cluster.types.devices import STRONG_READS
    from iotdb_cluster.types.dialect import SqlDialect

    logged_in(node, user, password, needs_quorum=True).close()
    nodes = client_nodes(node)
    # On a replica that lags, a merge would miss existing points, and overwrite them.
    account = Account(
        user,
        password,
        "UTC",
        SqlDialect.V2020,
        tls=tls_for(nodes[0]),
        configuration={STRONG_READS: "true"},
    )
    with closing(ClusterCalls(nodes, account)) as calls:
        yield calls
