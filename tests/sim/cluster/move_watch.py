"""Slots on their way between groups, judged at every step that a member applies (invariants 21 to 23, and 34)."""

from collections.abc import Callable, Iterable, Iterator, Sequence

from iotdb_cluster.cluster.datagroup.copies.installs import digest_of
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.errors import RequestError
from iotdb_cluster.protocol.payloads.moves import GroupStep, install_in, read_step
from iotdb_cluster.storage.timeseries.jobs.move_content import MoveContent
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.topology.moves import (
    DROPPED_AFTER,
    SERVING_AFTER,
    Adoption,
    Decision,
    GroupSlots,
    MoveBook,
    MoveStep,
)
from iotdb_cluster.types.buckets import bucket_of
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.entries import Entry
from iotdb_cluster.types.identity import EntryId, GroupId, LogIndex, Slot
from tests.storage.timeseries.content_hash import content_hash, series_hash
from tests.storage.timeseries.manifests import load_manifest

DECISION_BEFORE = {
    MoveStep.OPEN: Decision.FLIPPED,
    MoveStep.RELEASE: Decision.FLIPPED,
    MoveStep.UNFENCE: Decision.ABORTED,
    MoveStep.DISCARD: Decision.ABORTED,
}
"""What the meta log must have said of a move before a group may take such a step."""

UNCHANGED_AT = frozenset({MoveStep.INSTALL, MoveStep.OPEN, MoveStep.UNFENCE})
"""Steps behind which a slot holds what it held behind the fence: nothing has written to it since."""


class MoveWatch:
    """`fault` is told of each violation. A group stands where the furthest of its members does: that is its log."""

    def __init__(self, fault: Callable[[str], None]) -> None:
        self._fault = fault
        self._slots: dict[GroupId, GroupSlots] = {}
        self._newest: dict[GroupId, LogIndex] = {}
        self._decisions: dict[int, Decision] = {}
        self._fenced: dict[int, str] = {}
        """By move: the hash of the content behind its fence."""
        self.installs = 0
        """Moves of slots with something in them that a member has installed."""

    def attach(self, member: DataGroupMember) -> None:
        """Look at this member's steps from now on."""
        self._slots.setdefault(member.group, member.slots.states)
        apply_step = member.moves.apply

        def watched(entry_id: EntryId, step: GroupStep) -> None:
            before = member.slots.states
            apply_step(entry_id, step)
            self._look_at(member, entry_id.index, before, step)

        adopt = member.slots.adopt

        def watched_adoption(adoption: Adoption) -> tuple[str, ...]:
            new = adopt(adoption)
            if new and self._is_news(member, member.store.applied.index):
                for fault in self._faults_of_writers(adoption.slots):
                    self._fault(f"{fault} (group {member.group} adopts {new})")
            return new

        self._watch_installs(member)
        vars(member.moves)["apply"] = watched
        vars(member.slots)["adopt"] = watched_adoption

    def _watch_installs(self, member: DataGroupMember) -> None:
        """After each turn, the member can serve the files of every install in its log."""
        log, entries_saved, after_turn = member.raft.log, member.entries_saved, member.after_turn
        installs = _installs_among(log.entries(log.first_index, log.last_index))

        def watched_entries(entries: Sequence[Entry]) -> None:
            installs.update(_installs_among(entries))
            entries_saved(entries)

        def watched_turn(now_ms: int) -> None:
            after_turn(now_ms)
            for entry_id, step in list(installs.items()):
                if entry_id.index < log.first_index or not log.contains(entry_id):
                    del installs[entry_id]
                elif fault := _fault_of_offer(member, step):
                    self._fault(f"34: {member.raft.me} has logged the install of move {step.move}, but {fault}")

        vars(member)["entries_saved"] = watched_entries
        vars(member)["after_turn"] = watched_turn

    def heard(self, book: MoveBook) -> None:
        """A node has applied so much of the meta log."""
        for record in book.records:
            if record.decision is not None:
                known = self._decisions.setdefault(record.move.number, record.decision)
                if known is not record.decision:
                    self._fault(f"21: move {record.move.number} is {known.value} and {record.decision.value}")

    def _look_at(self, member: DataGroupMember, index: LogIndex, before: GroupSlots, step: GroupStep) -> None:
        after = member.slots.states
        if after is before:
            return
        changed = [slot for slot in step.slots if after.state_of(slot) is not before.state_of(slot)]
        where = f"group {member.group} of {member.raft.me} at {step.kind.value} of move {step.move}"
        if self._is_news(member, index):
            for fault in self._faults_of_order(step, changed):
                self._fault(f"{fault} ({where})")
        for fault in self._faults_of_content(member, step, changed):
            self._fault(f"{fault} ({where})")

    def _is_news(self, member: DataGroupMember, index: LogIndex) -> bool:
        """True if no other member has come so far. The group then stands where this one does."""
        if is_news := index > self._newest.get(member.group, 0):
            self._newest[member.group], self._slots[member.group] = index, member.slots.states
        return is_news

    def _faults_of_order(self, step: GroupStep, changed: Iterable[Slot]) -> Iterator[str]:
        wanted, decision = DECISION_BEFORE.get(step.kind), self._decisions.get(step.move)
        if wanted is not decision and wanted is not None:
            number = 23 if step.kind in DROPPED_AFTER else 21
            yield f"{number}: the meta log has not {wanted.value} the move: {decision}"
        if step.kind is MoveStep.INSTALL and step.move not in self._fenced:
            yield "21: installed without a fence"
        yield from self._faults_of_writers(changed if step.kind in SERVING_AFTER else ())

    def _faults_of_writers(self, slots: Iterable[Slot]) -> Iterator[str]:
        for slot in slots:
            serving = [group for group, held in self._slots.items() if held.state_of(slot).is_serving]
            if len(serving) > 1:
                yield f"21: slot {slot} is served by groups {serving}"
                return

    def _faults_of_content(self, member: DataGroupMember, step: GroupStep, changed: Sequence[Slot]) -> Iterator[str]:
        store, parts = member.store, member.slots.in_slots(changed)
        whole = [path for path, buckets in parts.items() if buckets is None]
        series = [
            each
            for path, buckets in sorted(parts.items())
            for each in (store.schema.series(path) if buckets else ())
            if bucket_of(each.path.rpartition(".")[0]) in buckets
        ]
        paths = whole + [each.path for each in series]
        if step.kind in DROPPED_AFTER:
            if paths:
                yield f"23: {paths} are still here"
            return
        if any(store.history.disputes.verdict_on(path).outvoted for path in parts):
            return  # A scene has planted a wrong value here. The target must get the content of the other members.
        digest = content_hash(store, whole) + series_hash(store, series)
        if step.kind is MoveStep.FENCE and self._fenced.setdefault(step.move, digest) != digest:
            yield f"22: what is in {paths} differs between members"
        if step.kind in UNCHANGED_AT and self._fenced.get(step.move, digest) != digest:
            yield f"22: what is in {paths} is not what was behind the fence"
        self.installs += bool(paths) and step.kind is MoveStep.INSTALL


def _installs_among(entries: Iterable[Entry]) -> dict[EntryId, GroupStep]:
    return {entry.id: read_step(entry.body) for entry in entries if install_in(entry.kind, entry.body)}


def _fault_of_offer(member: DataGroupMember, step: GroupStep) -> str | None:
    """Ask as a follower would. The offer itself is left out: it would displace those that the run needs."""
    found = member.installs.find(step.move, digest_of(step))
    if found is None:
        return "does not find it"
    sender = member._hooks.sender
    vars(sender)["offer_paths"] = lambda paths: None
    offer_staged = member.offers._offer_staged
    vars(member.offers)["_offer_staged"] = lambda move, content, is_paged: offer_staged(move, content, is_paged=False)
    try:
        data, paths = member.offers.offer_install(found)
    except RequestError as refusal:
        return f"refuses: {refusal}"
    finally:
        del vars(sender)["offer_paths"], vars(member.offers)["_offer_staged"]
    content, logged = MoveContent.decode(data), MoveContent.decode(step.content)
    if content != logged if step.names_files else content.without_files() != logged:
        return "offers other files"
    return next((f"lacks {path}" for path in paths if not member.context.disk.exists(path)), None)


def orphans(disk: Disk, members: Iterable[DataGroupMember]) -> list[str]:
    """Files in the directories of data groups that belong to no group here, or to a slot that it does not hold.

    To be asked when nothing has been under way for a while: what a move leaves is removed behind the next flush.
    """
    by_name = {str(member.group): member for member in members}
    found: list[str] = []
    for name in disk.list_directory("data"):
        member = by_name.get(name)
        if member is None:
            found.append(f"data/{name}")
            continue
        directory = f"data/{name}"
        manifest = load_manifest(disk, directory) or Manifest()
        named = {file.directory_path for file in manifest.files}
        for inside in disk.list_directory(directory):
            if inside == "moves":
                found += [f"{directory}/moves/{number}" for number in disk.list_directory(f"{directory}/moves")]
            if not inside.startswith("root."):
                continue
            is_held = bool(member.slots.states.held(inside)) and member.store.schema.has_database(inside)
            files = [f"{inside}/{file}" for file in disk.list_directory(f"{directory}/{inside}")]
            found += [f"{directory}/{file}" for file in files if not is_held or file not in named]
        found += [f"{directory}/{path}" for path in _of_other_buckets(member)]
    return found


def _of_other_buckets(member: DataGroupMember) -> Iterator[str]:
    """Series and whole files of buckets that the group does not hold."""
    states = member.slots.states
    for path in filter(states.slot_map.is_spread, member.store.schema.databases()):
        held = states.slot_map.buckets_in(path, states.held(path)) or frozenset()
        yield from (
            each.path
            for each in member.store.schema.series(path)
            if bucket_of(each.path.rpartition(".")[0]) not in held
        )
        files = member.store._state.databases[path].files
        yield from (file.directory_path for file in files if file.facts and held.isdisjoint(file.facts.shares.buckets))
