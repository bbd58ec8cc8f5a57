"""Decides which files a copy keeps, and which it fetches (docs/internals/storage.md, "Copies").

Replicas have the same points in different files, so files cannot be compared by name or by bytes. Instead, the plan
pairs up the *periods* of both sides (sets of files with overlapping time ranges) into the shortest ranges that divide a
period on neither side. Each such range is kept or fetched whole, because a single foreign file could bring back an
overwritten value. The local candidates are called *holdings*: the store's files, and files that were fetched earlier or
left by an earlier node.

In each time range, the result has exactly the visible points of that range's source, whatever the receiver held before.
The reason is that files are kept only with a proof, such as that the checksum of their points, or their key (a digest
of the files and their deletions), equals the source's. So the plan need not know what has happened to the points
meanwhile, nor which replica is ahead. Snapshots, repairs, moves and backups all use it.

The source of a time range is the offer itself, unless `range_sources.py` has chosen another one for it. That may be the
receiver, which keeps its own points in a disputed range if it can.
"""

import hashlib
from collections.abc import Awaitable, Callable, Container, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby
from typing import NamedTuple

from iotdb_cluster.cluster.transfer.range_sources import DatabaseSources, OfferedRun, RangeSources, RangeUnavailable
from iotdb_cluster.cluster.transfer.remote_history import RemoteHistory
from iotdb_cluster.protocol.payloads.periods import Detail
from iotdb_cluster.storage.timeseries.history.joining import ChosenPeriod, joined
from iotdb_cluster.storage.timeseries.history.periods import Period, deletions_of, hides_in, periods_of
from iotdb_cluster.storage.timeseries.memory.deletions import Deletion
from iotdb_cluster.storage.timeseries.parquet.manifest import DatabaseContent, DataFile, Manifest
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.identity import Node
from iotdb_cluster.types.periods import Checksum, PeriodSummary, sum_of
from iotdb_cluster.types.precision import LEAST_TIME
from iotdb_cluster.types.spans import Pair, overlapping, pair_up
from iotdb_cluster.types.unknown_ranges import UnknownCause, UnknownRange

RENEW_OFFER_BYTES = 64 * MIB
"""The bytes of local files that the receiver compares between two requests that keep the source's offer alive.

The source releases the offered files if nobody asks for them.
"""


@dataclass(frozen=True, slots=True, eq=False)
class Holding:
    """Files of one database that the receiver has already, with the deletions of the replica that they came from."""

    files: Sequence[DataFile]
    deletions: Sequence[Deletion]
    checksum_of: Callable[[Period], Checksum | None]
    """Returns the checksum of a period (a set of overlapping files), and may read the files for it.

    None means that the checksum cannot be had, so the period is fetched.
    """
    damaged: Container[str] = ()
    """The `directory_path` of each file that must not be kept. `checksum_of` may add more."""
    recent_deletions: Sequence[Deletion] = ()
    """The latest deletions that the replica has applied, even if it has compacted them away, as in `Manifest`."""
    is_copy: bool = False
    """True if the files were fetched, maybe from this source. Then most ranges are decided without reading them."""
    equal_until: int | None = None
    """The files up to this time are known to have the source's points, and none of them reaches beyond it.

    This counts only for the first holding of a database.
    """


class FileSource(NamedTuple):
    node: Node | None
    """The node that has the file, or None in a rescue, which reads the directories of stopped nodes."""
    path: str


@dataclass(frozen=True, slots=True)
class CopyPlan:
    manifest: Manifest
    """The content after the copy. Kept files have their own names, and the others those of `staged_name`."""
    sources: Mapping[str, FileSource]
    """For the `directory_path` of each file that must be fetched, where it is."""
    periods: Mapping[str, Sequence[tuple[Period, Checksum | None]]]
    """The periods of each database after the copy, with the known checksums. Those up to `equal_until` are missing."""
    unavailable: Sequence[UnknownRange] = ()
    """The time ranges that are damaged at the source, and that no other replica serves.

    The plan has the source's files for them. Fetching a file whose bytes no longer match their checksums fails.
    """

    @property
    def fetched(self) -> list[DataFile]:
        """The files that must be fetched, by database and then in time order. So an interrupted copy leaves complete
        sets of overlapping files.

        The damaged files come last, so that they hold up no others.
        """
        damaged = {unknown.digest for unknown in self.unavailable}
        files = [file for file in self.manifest.files if file.directory_path in self.sources]
        return sorted(files, key=lambda file: (file.digest in damaged, file.database, file.min_time))


def staged_name(file: DataFile) -> str:
    """Return the name of a fetched file until the copy is installed.

    The name stays the same in the source's next offer, so a later attempt finds the file again.
    """
    text = f"{file.database} {file.version} {file.digest.hex()}"
    return hashlib.md5(text.encode(), usedforsecurity=False).hexdigest() + ".parquet"


async def plan_copy(
    offer: RemoteHistory,
    holdings: Mapping[str, Sequence[Holding]],
    databases: Container[str] | None = None,
    between_ranges: Callable[[], Awaitable[None]] | None = None,
    range_sources: RangeSources | None = None,
) -> CopyPlan:
    """Decide which local files to keep and which of the offered files to fetch, for all or some databases.

    `holdings` has the local candidates of each database, the preferred ones first. `between_ranges` is awaited before a
    time range is compared by its checksums, and may raise to end the plan.

    `range_sources` finds other replicas for the ranges in which the source is damaged or outvoted. Raise
    `RangeUnavailable` for an outvoted range that none of them serves.
    """
    range_sources = range_sources or RangeSources(offer)
    unavailable: list[UnknownRange] = []
    formats = [offer.manifest.format]
    contents: list[DatabaseContent] = []
    deletions: list[Deletion] = []
    sources: dict[str, FileSource] = {}
    periods: dict[str, list[tuple[Period, Checksum | None]]] = {}
    for database in offer.manifest.databases:
        if databases is not None and database.path not in databases:
            continue
        planner = _DatabasePlanner(offer, database.path, holdings.get(database.path, ()), between_ranges)
        served = await planner.run(range_sources)
        unavailable += served.unavailable
        formats += [run.offer.manifest.format for run in served.runs()]
        files, own_deletions = joined(planner.chosen, first_number=len(deletions) + 1)
        losses = tuple(dict.fromkeys([*database.losses, *served.losses]))
        contents.append(replace(database, files=tuple(files), losses=losses))
        deletions += own_deletions
        sources |= planner.sources
        joined_periods = periods_of([file for file in files if file.min_time >= planner.first], own_deletions)
        periods[database.path] = [(period, planner.checksums[period.first]) for period in joined_periods]
    versions = [file.version for content in contents for file in content.files]
    manifest = replace(
        offer.manifest,
        databases=tuple(contents),
        deletions=tuple(deletions),
        next_deletion=len(deletions) + 1,
        next_version=max(offer.manifest.next_version, max(versions, default=0) + 1),
        format=max(formats),
    )
    return CopyPlan(manifest, sources, periods, unavailable)


@dataclass(slots=True)
class _PlannedRange:
    """A time range of the content after the copy.

    `wanted` describes the source's files in the range. It is None once local files are kept for the range.
    """

    first: int
    last: int
    wanted: PeriodSummary | None
    run: OfferedRun | None = None
    """The consecutive periods of one replica's offer to which `wanted` belongs."""


@dataclass(slots=True)
class _DatabasePlanner:
    offer: RemoteHistory
    database: str
    holdings: Sequence[Holding]
    between_ranges: Callable[[], Awaitable[None]] | None
    chosen: list[ChosenPeriod] = field(default_factory=list)
    checksums: dict[int, Checksum | None] = field(default_factory=dict)
    """The checksum of each chosen period, by the period's first timestamp."""
    sources: dict[str, FileSource] = field(default_factory=dict)
    first: int = LEAST_TIME
    """The first timestamp to compare. The local files before it are known to have the source's points."""
    _compared_bytes: int = 0

    async def run(self, range_sources: RangeSources) -> DatabaseSources:
        self._keep_known()
        served = await range_sources.of_database(self.database, self.first)
        for unknown in served.unavailable:
            if unknown.cause is UnknownCause.OUTVOTED:
                raise RangeUnavailable.of(unknown)
        ranges = [each for run in served.runs() for each in await self._ranges_of(run)]
        for holding in self.holdings if self.offer.has_checksums else ():
            ranges = await self._keep_equal(holding, ranges)
        own_files = {
            file.digest: file
            for holding in self.holdings
            for file in holding.files
            if file.directory_path not in holding.damaged
        }
        for run, adjacent in _by_run(ranges):
            await self._fetch(run, _wanted_in(adjacent), own_files)
        return served

    async def _ranges_of(self, run: OfferedRun) -> list[_PlannedRange]:
        """Return a planned range for each of some consecutive periods (sets of overlapping files) of one replica.

        If that replica is the receiver itself, its files are kept at once.
        """
        if not run.offer.is_own:
            return [_PlannedRange(each.first, each.last, each, run) for each in run.periods]
        for period in await run.offer.periods_with_files(self.database, run.periods):
            self._choose(period, run, None)
        return [_PlannedRange(each.first, each.last, None) for each in run.periods]

    def _keep_known(self) -> None:
        """Keep the local files that are known to have the source's points (`Holding.equal_until`), without a
        comparison.

        They are chosen as one period, and removed from their holding.
        """
        if not self.holdings or (until := self.holdings[0].equal_until) is None:
            return
        holding, *others = self.holdings
        known = tuple([file for file in holding.files if file.min_time <= until])
        later = replace(holding, files=[file for file in holding.files if file.min_time > until])
        self.holdings = [later, *others]
        self.first = until + 1
        if known:
            first, last = min([file.min_time for file in known]), max([file.max_time for file in known])
            deletions = tuple(each for each in deletions_of(self.database, holding.deletions) if each.since <= last)
            self._choose(Period(first, last, known, deletions), later, None)

    async def _keep_equal(self, holding: Holding, ranges: Sequence[_PlannedRange]) -> list[_PlannedRange]:
        """Keep the local files of `holding` where `_keeps` finds that they have the source's points. Return `ranges`
        with these parts marked as kept.
        """
        own = list(periods_of(holding.files, deletions_of(self.database, holding.deletions)))
        guesses = self._guess_missed_deletions(holding)
        after: list[_PlannedRange] = []
        for pair in pair_up(own, ranges):
            is_open = pair.own and pair.other and all(each.wanted is not None for each in pair.other)
            if is_open and await self._keeps(holding, pair, guesses):
                after.append(_PlannedRange(pair.first, pair.last, None))
            else:
                after += pair.other
        return after

    async def _keeps(
        self, holding: Holding, pair: Pair[Period, _PlannedRange], guesses: Sequence[Sequence[Deletion]]
    ) -> bool:
        """Keep the local files of one time range if they have the source's points, and return True if so.

        Each of `guesses` is a list of deletions that the local files may have missed. They are tried in turn. The
        result is False without a comparison if a local file is damaged, or if the files are those of a copy and a
        comparison is unlikely to pay off.
        """
        if any(file.directory_path in holding.damaged for period in pair.own for file in period.files):
            return False
        candidates: list[tuple[tuple[Period, ...], object]] = []
        for position, missed in enumerate(guesses):
            periods = tuple(_with_deletions(period, missed) for period in pair.own)
            if all(periods != earlier for earlier, _ in candidates):
                # Each guess is an origin of its own, so that its deletions do not reach the periods of another guess.
                candidates.append((periods, holding if periods == pair.own else (holding, position)))
        if holding.is_copy:
            if any(self._keeps_identical(periods, origin, pair.other) for periods, origin in candidates):
                return True
            if not await self._may_be_rewritten(pair):
                return False
        if self.between_ranges is not None:
            await self.between_ranges()
        await self._renew_offer(pair)
        for periods, origin in candidates:
            checksums = [holding.checksum_of(period) for period in periods]
            total = sum_of(checksums)
            if total is not None and total == await self._source_checksum(pair.other):
                for period, checksum in zip(periods, checksums, strict=True):
                    self._choose(period, origin, checksum)
                return True
        return False

    def _keeps_identical(self, periods: Sequence[Period], origin: object, ranges: Sequence[_PlannedRange]) -> bool:
        """Keep local periods if the source has the same files with the same deletions, and return True if so. Neither
        side reads them.
        """
        wanted = _wanted_in(ranges)
        if [period.key(b"") for period in periods] != [each.key for each in wanted]:
            return False
        for period, summary in zip(periods, wanted, strict=True):
            self._choose(period, origin, summary.checksum)
        return True

    async def _may_be_rewritten(self, pair: Pair[Period, _PlannedRange]) -> bool:
        """Return True if the source may have the same points of a range in other files, so a comparison may pay off.

        If it has probably just added rows, reading the range would only delay the fetch.
        """
        if pair.other[-1].last > pair.own[-1].last:
            return False
        wanted = _wanted_in(pair.other)
        if all(each.checksum is not None for each in wanted):
            return True
        periods: list[Period] = []
        for run, adjacent in _by_run(pair.other):
            periods += await run.offer.periods_with_files(self.database, _wanted_in(adjacent))
        digests = {file.digest for period in periods for file in period.files}
        common_bytes = sum(file.size for period in pair.own for file in period.files if file.digest in digests)
        return 2 * common_bytes < sum(period.size for period in pair.own)

    def _guess_missed_deletions(self, holding: Holding) -> list[list[Deletion]]:
        """Return guesses of which of the source's deletions the local files have missed, the likeliest first. One guess
        is empty.

        The deletions are numbered so that they affect all files of the holding. The checksums confirm a guess, which
        saves a full copy after a deletion over the whole history.
        """
        source = self.offer.manifest
        pending = self._unnumbered(holding.deletions)
        seen = pending | self._unnumbered(holding.recent_deletions)
        recent = self._unnumbered(source.recent_deletions)
        unseen = dict.fromkeys(each for each in recent if each not in seen)
        lacking = dict.fromkeys(each for each in self._unnumbered(source.deletions) if each not in pending) | unseen
        numbers = [*(file.clean for file in holding.files), *(each.number for each in holding.deletions)]
        first_number = max(numbers, default=0) + 1
        numbered = {each: replace(each, number=number) for number, each in enumerate(lacking, first_number)}
        all_lacking = list(numbered.values())
        # A copy may have the same deletions already, restricted to other times. So it first tries without any.
        if not holding.recent_deletions:
            return [[], all_lacking] if holding.is_copy else [all_lacking, []]
        # The source may still have a deletion that this replica has compacted away, or that a copy has restricted.
        # It would hide the points that were written after it. So it counts only in case it has run a second time.
        new = [numbered[each] for each in lacking if each in unseen]
        if not holding.is_copy:
            return [new, all_lacking, []]
        # A copy never compacts, so it may still have the first run. The second one is the newest that looks familiar.
        familiar = [each for each in recent if each in seen]
        repeated = [replace(each, number=first_number + len(lacking)) for each in familiar[-1:]]
        return [[], new, new + repeated, all_lacking]

    def _unnumbered(self, deletions: Sequence[Deletion]) -> dict[Deletion, None]:
        return dict.fromkeys(replace(each, number=0) for each in deletions_of(self.database, deletions))

    async def _source_checksum(self, ranges: Sequence[_PlannedRange]) -> Checksum | None:
        """Return the source's checksum of some ranges, or None if it cannot be had.

        The source reads the periods that it has not read yet, which may spare the receiver the disk space for a second
        copy.
        """
        for run, adjacent in _by_run(ranges):
            unread = [each for each in _wanted_in(adjacent) if each.checksum is None]
            if not unread:
                continue
            if overlapping(unread, run.offer.unknown_in(self.database)):
                return None
            listed = await run.offer.periods(self.database, adjacent[0].first, adjacent[-1].last, Detail.ALL_CHECKSUMS)
            if [(each.first, each.last) for each in listed] != [(each.first, each.last) for each in adjacent]:
                return None
            for each, summary in zip(adjacent, listed, strict=True):
                each.wanted = summary
        return sum_of(each.checksum for each in _wanted_in(ranges))

    async def _renew_offer(self, pair: Pair[Period, _PlannedRange]) -> None:
        self._compared_bytes += sum(period.size for period in pair.own)
        if self._compared_bytes >= RENEW_OFFER_BYTES:
            self._compared_bytes = 0
            await self.offer.periods(self.database, pair.first, pair.first)

    async def _fetch(self, run: OfferedRun, wanted: Sequence[PeriodSummary], own_files: dict[bytes, DataFile]) -> None:
        """Add consecutive periods of the source to the plan, so that their files are fetched.

        A local file with the same bytes is used instead of the source's.
        """
        for period, summary in zip(await run.offer.periods_with_files(self.database, wanted), wanted, strict=True):
            files: list[DataFile] = []
            for file in period.files:
                own = own_files.pop(file.digest, None)
                files.append(replace(file, name=staged_name(file) if own is None else own.name))
                if own is None:
                    self.sources[files[-1].directory_path] = FileSource(run.offer.node, run.offer.path_of(file))
            # A helper's checksum may count a series in the type from before a widening.
            checksum = summary.checksum if run.offer is self.offer else None
            self._choose(replace(period, files=tuple(files)), run, checksum)

    def _choose(self, period: Period, origin: object, checksum: Checksum | None) -> None:
        self.chosen.append(ChosenPeriod(period, origin))
        self.checksums[period.first] = checksum


def _by_run(ranges: Sequence[_PlannedRange]) -> Iterator[tuple[OfferedRun, list[_PlannedRange]]]:
    """Group the ranges that are still to be fetched by their run (consecutive periods of one replica), for one request
    each.
    """
    for run, adjacent in groupby(ranges, key=lambda each: each.run):
        if run is not None:
            yield run, list(adjacent)


def _wanted_in(ranges: Sequence[_PlannedRange]) -> list[PeriodSummary]:
    return [each.wanted for each in ranges if each.wanted is not None]


def _with_deletions(period: Period, later: Sequence[Deletion]) -> Period:
    added = [deletion for deletion in later if any(hides_in(deletion, file) for file in period.files)]
    return replace(period, deletions=(*period.deletions, *added))
