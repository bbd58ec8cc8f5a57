"""Gets an *offer* (a pinned view of a replica's files) from this replica and one from a peer, both as of the same log
entry.

While a time range is being written, it differs between any two log indexes. So this replica holds committed entries
back, asks the peer to flush and make an offer, applies exactly up to the entry of that offer, and then flushes too.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace

import structlog

from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.errors import RequestError
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.types.identity import LogIndex
from iotdb_cluster.types.unknown_ranges import UnknownRange

log = structlog.get_logger()

HOLD_MS = 10_000
"""The longest time for which a replica delays applying committed entries, in order to flush at the same entry as a
peer.

Usually it waits only for two small flushes.
"""

AskHelper = Callable[[LogIndex, int], Awaitable[RemoteHistory]]
"""A function that gets a view of a peer's files which covers at least the given log index, within a timeout in
milliseconds.
"""

UnknownRangesOf = Callable[[Manifest], Iterable[UnknownRange]]
"""A function that returns the time ranges of a local manifest that should be taken from another replica."""


@contextmanager
def own_offer(member: DataGroupMember, unknown_of: UnknownRangesOf) -> Iterator[RemoteHistory]:
    """Yield a view of this replica's data files in the form in which peers offer theirs.

    The files stay on the disk until the body of the `with` ends.
    """
    store = member.store
    history, snapshot = store.history, store.snapshots.take()
    try:
        offer = RemoteHistory.of_manifest(
            snapshot.manifest, history.directory, lambda each: history.checksums_of(each.path, each.widened)
        )
        unknown = tuple(sorted(unknown_of(snapshot.manifest)))
        yield replace(offer, unknown=unknown, is_own=True)
    finally:
        store.snapshots.release(snapshot)


async def has_flushed_both(member: DataGroupMember, ask: AskHelper) -> bool:
    """Flush this replica and the peer behind `ask`, so that their next flushes are short. Return False if one lags, or
    cannot flush.
    """
    timeout_ms = member.context.settings.connection_time_out_ms
    try:
        helper = await ask(member.applied.index, timeout_ms)
        deadline = Deadline.after(member.context.clock, timeout_ms)
        await member.flushing.flush_up_to(helper.manifest.covered.index, deadline)
    except RequestError as refusal:
        log.info("replicas_not_level", group=member.group, reason=str(refusal))
        return False
    return True


async def offers_at_one_entry(
    member: DataGroupMember, ask: AskHelper, unknown_of: UnknownRangesOf, pins: ExitStack
) -> tuple[RemoteHistory, RemoteHistory]:
    """Flush this replica and a peer at the same log entry, and return a view of the files of each, this replica's
    first.

    `pins` keeps this replica's files on the disk. The replica still votes and acknowledges meanwhile, but it applies no
    later entries. So if it leads, its writers wait.
    """
    runtime = member.context.runtime
    deadline = Deadline.after(member.context.clock, HOLD_MS)
    try:
        await runtime.run_in_turn(lambda: member.apply_up_to(member.applied.index))
        helper = await ask(member.applied.index, HOLD_MS)
        index = helper.manifest.covered.index
        await runtime.run_in_turn(lambda: member.apply_up_to(index))
        await member.flushing.flush_up_to(index, deadline)
        return pins.enter_context(own_offer(member, unknown_of)), helper
    finally:
        runtime.call_soon(lambda: member.apply_up_to(None))
