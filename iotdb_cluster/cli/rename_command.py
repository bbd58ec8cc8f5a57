"""The command `rename` (docs/corrections.md, "Rename or move a device")."""

import sys
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Annotated

import typer

from iotdb_cluster.cli.backup_commands import administrator_calls
from iotdb_cluster.cli.options import NodeOption, PasswordOption, UserOption, complain, say
from iotdb_cluster.errors import CommandRefused, RequestError
from iotdb_cluster.types.messages.wording import plural
from iotdb_cluster.types.paths import stored_path

if TYPE_CHECKING:
    from iotdb_cluster.apps.rename.renaming import Renaming

STILL_WRITTEN = 3
"""The exit status if the old path is still being written."""
_LINES_MAX = 20
"""The most notes, and the most refusals, that are shown."""


def rename(
    old: Annotated[str, typer.Argument(metavar="OLD", help="A series, a device or a database, or a pattern.")],
    new: Annotated[str, typer.Argument(metavar="NEW", help="Its new path. If that exists, the two are merged.")],
    yes: Annotated[bool, typer.Option("--yes", "-y", help="Do not ask for confirmation.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show and check the plan, and change nothing.")] = False,
    node: NodeOption = None,
    user: UserOption = "root",
    password: PasswordOption = "root",
) -> None:
    """Rename or move a series, a device or a database.

    It copies everything at and below OLD, with its TTL and the results of continuous queries, and deletes the old
    series once a comparison agrees. If it is interrupted, run it again. Both paths may have the same wildcards.

    The exit status is 3 if a collector still writes to OLD.

    \b
    Examples:
      iotdb-cluster rename root.plant.pmup root.plant.pump
      iotdb-cluster rename 'root.plant.*.temp' 'root.plant.*.celsius'
    """
    from iotdb_cluster.apps.rename.calls import RenameCalls
    from iotdb_cluster.apps.rename.path_moves import check_paths
    from iotdb_cluster.apps.rename.renaming import Renaming, StillWritten
    from iotdb_cluster.cli.progress_bar import ProgressBar

    old_path, new_path = stored_path(old), stored_path(new)
    check_paths(old_path, new_path)
    with administrator_calls(node, user, password) as calls, ProgressBar() as bar:
        renaming = Renaming(RenameCalls(calls), old_path, new_path, bar)
        plan, has_work = renaming.plan, renaming.plan.has_work
        refusals = plan.refusals or renaming.find_conflicts()
        bar.stop()
        if has_work:
            say("\n".join(_plan_lines(renaming)))
        if refusals:
            raise CommandRefused("\n  ".join(["nothing was changed, because:", *_first_lines(refusals)]))
        if has_work and not (dry_run or yes):
            _confirm()
        try:
            notes = [] if dry_run else renaming.run()
        except StillWritten as refusal:
            bar.stop()
            complain(str(refusal))
            raise typer.Exit(STILL_WRITTEN) from refusal
        except RequestError as error:
            error.message = f"{error.message.rstrip('.')}. No point is lost: repeat the command to finish the rename"
            raise
    for note in notes:
        say(f"Note: {note}")
    if not has_work:
        say(f"There is nothing left to rename: {old} does not exist, and {new} does.")
    else:
        say("This was a dry run: nothing has changed." if dry_run else f"{old} is now {new}.")


def _plan_lines(renaming: Renaming) -> Iterator[str]:
    from iotdb_cluster.apps.rename.path_moves import PathMove, pattern_text
    from iotdb_cluster.apps.rename.retention import ttl_text
    from iotdb_cluster.sql.names import current_path_text
    from iotdb_cluster.types.relations import full_name

    plan = renaming.plan
    yield f"Rename {pattern_text(plan.old)} to {pattern_text(plan.new)}:"
    yield from _first_lines(
        [
            f"  also rename {pattern_text(move.old)} to {pattern_text(move.new)}, which holds {move.part.content}"
            for move in plan.parts
        ]
    )
    if PathMove(plan.old, plan.new).has_wildcard and (matches := plan.matches):
        old, new = map(current_path_text, matches[0])
        yield f"  rename {len(matches):,} matching {plural(len(matches), 'path')}, such as {old} to {new}"
    for path in plan.new_databases:
        yield f"  create the database {current_path_text(path)}"
    yield from _first_lines(
        [f"  set the TTL of {current_path_text(rule)} to {ttl_text(ttl_ms)}" for rule, ttl_ms in plan.new_ttls.items()]
    )
    for stage in plan.stages:
        points, merged = renaming.points[stage.query], sum(pair.new is not None for pair in stage.pairs)
        what = f"{points:,} {plural(points, 'result' if stage.query else 'point')} in {len(stage.pairs):,} series"
        paths = f" of {stage.query} from {stage.old_text} to {stage.new_text}" if stage.query else ""
        yield f"  move {what}{paths}" + (f", and merge them into {merged:,} existing series" if merged else "")
        yield from _first_lines(
            [
                f"  widen {current_path_text(pair.new_path)} to {pair.after.type_name}"
                for pair in stage.pairs
                if pair.needs_widening
            ]
        )
    yield from _first_lines(
        [
            f"  move the {one.kind.noun} {one.full_name} to {full_name(plan.heir_of(one.database), one.name)}"
            for one in plan.relations
        ]
    )
    for path in plan.old_databases:
        yield f"  drop the emptied database {current_path_text(path)}"
    yield from _first_lines([f"Note: {note}" for note in plan.notes])


def _first_lines(lines: Sequence[str]) -> list[str]:
    more = len(lines) - _LINES_MAX
    return [*lines[:_LINES_MAX], *([f"  and {more:,} more"] if more > 0 else [])]


def _confirm() -> None:
    if not sys.stdin.isatty():
        raise CommandRefused("nothing was changed, because there is no terminal to ask at: add --yes")
    if not typer.confirm("Continue?"):
        raise CommandRefused("nothing was changed")
