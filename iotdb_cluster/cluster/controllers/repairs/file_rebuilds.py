"""Rebuilds single damaged files from another replica's files, in a staging directory beside the store."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from iotdb_cluster.cluster.controllers.repairs.range_offers import RangeOffers
from iotdb_cluster.cluster.datagroup.copies.copy_attempt import CheckFetched, StagedCopy
from iotdb_cluster.cluster.datagroup.flushing.room import copy_floor_bytes
from iotdb_cluster.cluster.datagroup.member import DataGroupMember
from iotdb_cluster.cluster.transfer.copy_plan import plan_copy, staged_name
from iotdb_cluster.cluster.transfer.pull import PULL_BYTES, RateLimit, SpaceLimit, pull_file
from iotdb_cluster.cluster.transfer.staging import StagingArea
from iotdb_cluster.errors import DiskNearlyFull, RequestError
from iotdb_cluster.storage.timeseries.ordering.rebuild import Rebuild, rebuilt
from iotdb_cluster.storage.timeseries.parquet.aside import keep_aside
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.status.report import SnapshotReport


class FileRebuilds:
    """One attempt to rebuild the damaged files of a replica.

    It keeps the fetched inputs of one damaged file at a time, and the next attempt reuses them.
    """

    def __init__(
        self, member: DataGroupMember, offers: RangeOffers, directory: str, report: Callable[[SnapshotReport], None]
    ) -> None:
        self._member = member
        self._context = member.context
        self._offers = offers
        self._staging = StagingArea(self._context.disk, directory)
        self._space_limit = SpaceLimit(self._context.disk, copy_floor_bytes(self._context))
        self._report = report
        self._progress = SnapshotReport(0)

    async def staged(self, check_inputs: CheckFetched) -> StagedCopy:
        """Rebuild the files, and return the store's content with the new files in place of the damaged ones.

        The damaged files are kept in the directory `damaged`.
        """
        history = self._member.store.history
        place = history.place_at(self._staging.directory, self._member.cluster_format)
        manifest = (await plan_copy(replace(self._offers.own, unknown=()), {})).manifest
        written: list[DataFile] = []
        try:
            for rebuild in self._offers.rebuilds:
                inputs = await self._fetch(rebuild, written)
                check_inputs([(file, self._staging.path_of(file)) for file in inputs])
                fetched = replace(rebuild, inputs=inputs)
                manifest, new = rebuilt(place, self._member.group, manifest, fetched, self._space_limit.check)
                history.tested.add(new)
                written += new
                keep_aside(place.disk, f"{history.directory}/{rebuild.damaged.directory_path}", self._space_limit.check)
        except RequestError as error:
            self._note(replace(self._progress, has_failed=True, lacks_room=isinstance(error, DiskNearlyFull)))
            raise
        return StagedCopy(manifest, {file.directory_path: self._staging.path_of(file) for file in written})

    async def _fetch(self, rebuild: Rebuild, written: Sequence[DataFile]) -> tuple[DataFile, ...]:
        """Fetch the other replica's files from which one damaged file is written again, and return them under their
        local names.
        """
        context, staging = self._context, self._staging
        inputs = tuple(replace(file, name=staged_name(file)) for file in rebuild.inputs)
        staging.remove_all_but([*inputs, *written])
        staging.discard_damaged(inputs)
        total_bytes = sum(file.size for file in inputs) + rebuild.damaged.size
        needed_bytes = staging.missing_bytes(inputs) + rebuild.damaged.size
        self._note(SnapshotReport(total_bytes, total_bytes - needed_bytes))
        if needed_bytes > context.disk.free_bytes() - self._space_limit.least_free_bytes:
            raise DiskNearlyFull(f"a repair needs {-(-needed_bytes // MIB)} MB more: make room")
        rate_limit = RateLimit(context.clock, context.settings.slot_move_mb_per_second)
        for there, here in zip(rebuild.inputs, inputs, strict=True):
            read = self._space_limit.applied_to(rate_limit.applied_to(partial(self._read, there)))
            await pull_file(context.disk, here, staging.path_of(here), read)
        return inputs

    async def _read(self, file: DataFile, offset: int) -> bytes:
        helper, timeout_ms = self._offers.helper, self._context.settings.connection_time_out_ms
        assert helper.node is not None, "an offer with files names its node"
        path = helper.path_of(file)
        chunk = await self._context.peers.read_file(
            helper.node, self._member.group, path, offset, PULL_BYTES, timeout_ms
        )
        self._note(replace(self._progress, copied_bytes=self._progress.copied_bytes + len(chunk)))
        return chunk

    def _note(self, progress: SnapshotReport) -> None:
        self._progress = progress
        self._report(progress)
