"""Known mistakes in the moving of slots: each must be found in clusters that grow and shrink, within its budget."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Any

from iotdb_cluster.cluster.controllers.moves import controller as move_controller
from iotdb_cluster.cluster.controllers.moves.copy_progress import CopyProgress
from iotdb_cluster.cluster.controllers.moves.sources import MoveSource, SourceChooser
from iotdb_cluster.cluster.datagroup.copies.file_offers import FileOffers
from iotdb_cluster.cluster.datagroup.copies.installs import LoggedInstalls
from iotdb_cluster.cluster.datagroup.copies.moves import GroupMoveState
from iotdb_cluster.cluster.datagroup.held_slots import HeldSlots
from iotdb_cluster.cluster.raft.messages import AppendRequest
from iotdb_cluster.errors import SlotMoving
from iotdb_cluster.protocol.payloads.moves import GroupStep, named_slots
from iotdb_cluster.protocol.payloads.plans import target_of
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.storage.timeseries.store import GroupStore
from iotdb_cluster.storage.timeseries.store_moves import StoreMoves
from iotdb_cluster.topology.moves import GroupSlots, Move, MoveBook, MoveRecord, MoveStep, Role
from iotdb_cluster.types.helpers.versioned_cache import VersionedCache
from iotdb_cluster.types.identity import EntryId, GroupId
from iotdb_cluster.types.plans import BlockListPlan, BlockPlan, Plan, PlanKind
from tests.sim.bugs.group.bugs import Bug

BUGS: list[Bug] = []


def bug(owner: Any, attribute: str, budget: int) -> Callable[[Any], Any]:
    """Enter the decorated function as a mistake at that place; `original` is what it replaces."""

    def enter(make: Callable[[Any], Any]) -> Any:
        BUGS.append(Bug(make.__name__, owner, attribute, make(vars(owner)[attribute]), budget))
        return make

    return enter


@bug(GroupMoveState, "lacks_files", budget=40)
def install_entry_is_stored_without_its_files(original: Any) -> Any:
    """The gate is open: a member acknowledges an install whose files it does not have."""

    def lacks_files(self: GroupMoveState, request: AppendRequest) -> None:
        return None

    return lacks_files


@bug(SourceChooser, "for_rest", budget=40)
def rest_is_never_copied(original: Any) -> Any:
    """What was copied while the source served is installed, without what came until the fence."""

    async def for_rest(self: SourceChooser, record: MoveRecord, progress: CopyProgress) -> MoveSource:
        source = await original(self, record, progress)
        bulk = progress.replica.store.moves.staging(record.move.number).content()
        return source if bulk is None else replace(source, content=bulk, paths=("",) * len(bulk.files), history=None)

    return for_rest


def _one_step_early(original: Any, role: Role, last: MoveStep, early: MoveStep) -> Any:
    def due(slots: GroupSlots, book: MoveBook, group: GroupId) -> tuple[tuple[MoveStep, Move], ...]:
        found: Iterable[tuple[MoveStep, Move]] = original(slots, book, group)
        too_early = (
            (early, record.move)
            for record in book.records
            if record.move.role_of(group) is role and record.decision is None
            if all(slots.state_of(slot).step is last for slot in record.move.slots)
        )
        return (*found, *too_early)

    return due


@bug(move_controller, "due_steps", budget=40)
def released_before_the_flip(original: Any) -> Any:
    """The old group deletes a slot as soon as it is fenced."""
    return _one_step_early(original, Role.SOURCE, MoveStep.FENCE, MoveStep.RELEASE)


@bug(move_controller, "due_steps", budget=40)
def opened_before_the_flip(original: Any) -> Any:
    """The new group serves a slot as soon as it is installed."""
    return _one_step_early(original, Role.TARGET, MoveStep.INSTALL, MoveStep.OPEN)


@bug(GroupStore, "release_databases", budget=40)
def released_data_stays(original: Any) -> Any:
    """The old group's store keeps what it has given away."""

    def release(self: GroupStore, entry_id: EntryId, databases: Iterable[str]) -> None:
        self.mark_applied(entry_id)

    return release


@bug(StoreMoves, "remover", budget=40)
def files_of_a_move_stay_when_it_is_over(original: Any) -> Any:
    """Files and the record of a move are never removed: orphans."""

    def remover(self: StoreMoves, manifest: Manifest, kept: frozenset[str]) -> Callable[[], None] | None:
        return None

    return remover


@bug(GroupStore, "install_move", budget=40)
def deletions_do_not_move(original: Any) -> Any:
    """What was deleted and not yet carried out in the files comes back with the slot."""

    def install(self: GroupStore, entry_id: EntryId, move: int, content: Any, spread: Any) -> None:
        original(self, entry_id, move, replace(content, deletions=()), spread)

    return install


DISCARD_BUG = Bug("log_keeps_installs_whose_files_are_gone", LoggedInstalls, "last_up_to", lambda self, index: 0, 5)
"""A flush does not shorten the log past an install. To be found by an abort after the install."""


def _staging_record_is_served() -> Bug:
    """A member serves the bulk that it has recorded, and pulls a move again after a start."""

    def offer_install(self: FileOffers, install: GroupStep) -> Any:
        content = self._member.store.moves.staging(install.move).content()
        return self._offer_staged(install.move, content, is_paged=not install.names_files)

    second = Bug("logged_move_is_pulled_again", LoggedInstalls, "has_move", lambda self, move: False, 0)
    return Bug("staging_record_is_served", FileOffers, "offer_install", offer_install, budget=5, also=second)


RESTART_BUG = _staging_record_is_served()
"""To be found by a restart between the install and its commit, which random faults rarely hit."""


def _blocks_pass_the_fence() -> Bug:
    """The old group takes blocks behind the fence, and the copy for the new group lacks them. Two checks prevent it."""
    refusals_of, check_slots = GroupMoveState.refusals, HeldSlots.check
    block_kinds = PlanKind.BLOCK, PlanKind.BLOCK_LIST

    def refusals(self: GroupMoveState, plans: Sequence[bytes]) -> dict[int, SlotMoving]:
        kinds = [target_of(named_slots(plan)[1])[0] for plan in plans]
        return {at: why for at, why in refusals_of(self, plans).items() if kinds[at] not in block_kinds}

    def check(self: HeldSlots, plan: Plan, named: Sequence[int] = ()) -> None:
        if not isinstance(plan, BlockPlan | BlockListPlan):
            check_slots(self, plan, named)

    second = Bug("blocks_are_applied_behind_the_fence", HeldSlots, "check", check, 0)
    return Bug("blocks_pass_the_fence", GroupMoveState, "refusals", refusals, budget=5, also=second)


BLOCK_BUG = _blocks_pass_the_fence()
"""To be found by clients that write blocks only: a fence lasts for moments."""

PREPARED_ROW_BUG = Bug(
    "prepared_rows_outlast_the_fence",
    VersionedCache,
    "get",
    lambda self, version, key: self._content.values.get(key),
    5,
)
"""A missed expiry: the old group takes single rows behind the fence, and the copy for the new group lacks them."""
