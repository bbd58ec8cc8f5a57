"""What the repair of a replica has learnt about the other members, and which ranges none of them serves."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice

from iotdb_cluster.cluster.controllers.repairs.range_offers import RangeOffers
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.spans import overlaps
from iotdb_cluster.types.status.report import UnavailableReport
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

REPORTED_RANGES = 16


class RangeSearch:
    """Records what each member could serve during a repair, and reports the ranges that nobody has.

    A *round* asks each member for the damaged ranges. Only the repair thread changes this object, and any thread may
    read `reports`.
    """

    def __init__(self) -> None:
        self.reports: tuple[UnavailableReport, ...] = ()
        self.may_rebuild = True
        """False once a file that was written again has failed its verification. The repair then only copies whole time
        ranges.
        """
        self.without_twins: set[NodeId] = set()
        """The members that had a file with the same series, time range and row count as a damaged local one, but other
        points.
        """
        self._served: set[UnknownRange] = set()
        self._refused: dict[NodeId, set[UnknownRange]] = {}
        self._with_invalid: set[NodeId] = set()
        self._given_up: dict[NodeId, set[UnknownRange]] = {}
        self._unusable: dict[bytes, UnknownRange] = {}
        """The time ranges of fetched files that turned out to be unusable, by the files' digests.

        The members that hold these files may not notice the damage for weeks.
        """

    def note_offers(self, source: NodeId, offers: RangeOffers) -> None:
        self._served |= offers.served
        self._refused.setdefault(source, set()).update(offers.refused)
        if any(unknown.cause is UnknownCause.INVALID for unknown in offers.helper.unknown):
            self._with_invalid.add(source)
        self._given_up.setdefault(source, set()).update(each for each in offers.refused if _is_given_up(each, offers))

    def note_unusable(self, file: DataFile, cause: UnknownCause) -> None:
        self._unusable[file.digest] = UnknownRange(file.database, file.min_time, file.max_time, cause, file.digest)

    async def with_unusable(self, offer: RemoteHistory) -> RemoteHistory:
        """Return a member's offer in which the time ranges of files that earlier fetches found unusable are marked as
        not to be copied.
        """
        unknown = list(offer.unknown)
        for digest, times in self._unusable.items():
            listed = await offer.periods(times.database, last=times.first) if offer.database(times.database) else []
            periods = await offer.periods_with_files(times.database, listed[-1:]) if listed else []
            if any(file.digest == digest for period in periods for file in period.files):
                unknown.append(times)
        return replace(offer, unknown=tuple(unknown))

    def may_serve_invalid(self, source: NodeId) -> bool:
        """Tell whether it is worth accepting wrongly written (invalid) files from the member `source`, as a last
        resort.

        That is so if it has such files, and has refused a time range that is corrupt here and that no other member
        serves.
        """
        return source in self._with_invalid and bool(self.decayed_and_unserved(self._refused[source]))

    def given_up_by(self, source: NodeId, others: Sequence[NodeId]) -> set[UnknownRange]:
        """Return the damaged time ranges that all other members have refused, and in which `source` has recorded a file
        as lost.

        Replicas that did not know of their damage yet may have outvoted `source` for lacking these rows. Their votes
        must not block the repair once none of them can serve the rows either.
        """
        refused = [self._refused.get(node, set()) for node in others]
        return self._given_up.get(source, set()).intersection(*refused) - self._served

    def decayed_and_unserved(self, ranges: Iterable[UnknownRange]) -> list[UnknownRange]:
        return [each for each in ranges if each.cause is UnknownCause.DECAYED and each not in self._served]

    def end_round(self, member: DataGroupMember | None, others: Sequence[NodeId]) -> None:
        """Update `reports`, and forget the responses of this round. `member` is None while the replica is closed."""
        self.reports = () if member is None else tuple(islice(self._unavailable(member, others), REPORTED_RANGES))
        self._served = set()
        self._refused = {}
        self._with_invalid = set()
        self._given_up = {}

    def _unavailable(self, member: DataGroupMember, others: Sequence[NodeId]) -> Iterator[UnavailableReport]:
        """Yield a report for each damaged range that no member serves.

        A range that is served but still waits, for example for disk space, is left out.
        """
        store = member.store
        for file in filter(None, map(store.files.data_file, sorted(store.health.damaged_paths))):
            for unknown in store.history.damaged_ranges([file]) - self._served:
                yield UnavailableReport(
                    NodeId(member.group),
                    unknown.database,
                    unknown.first,
                    unknown.last,
                    path=f"{store.history.directory}/{file.directory_path}",
                    is_invalid=unknown.cause is UnknownCause.INVALID,
                    awaited=tuple(node for node in others if unknown not in self._refused.get(node, ())),
                )


def _is_given_up(damaged: UnknownRange, offers: RangeOffers) -> bool:
    """Return True if the other replica has recorded a lost file in a damaged time range, and this replica has no such
    record yet.
    """
    ours, theirs = offers.own.database(damaged.database), offers.helper.database(damaged.database)
    return ours is not None and theirs is not None and any(overlaps(damaged, span) for span in theirs.lost_since(ours))
