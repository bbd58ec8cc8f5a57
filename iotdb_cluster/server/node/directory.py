"""Opens the directory of a node: its identity first, and then its log."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

import structlog

from iotdb_cluster.cluster.controllers.startup.format_1 import has_format_1
from iotdb_cluster.cluster.controllers.startup.group_maker import GroupMaker
from iotdb_cluster.cluster.controllers.startup.log_end import check_log_end
from iotdb_cluster.cluster.controllers.startup.manifests import read_manifests
from iotdb_cluster.cluster.controllers.startup.options import StartOptions
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.errors import Corruption, StartRefused
from iotdb_cluster.storage.logstore.earlier_node import is_partly_aside, set_node_aside
from iotdb_cluster.storage.logstore.group_log import RecoveredGroup
from iotdb_cluster.storage.logstore.identity import IDENTITY_FILE, Identity, IdentityStore, LocalAddress
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.topology.zones import IDENTIFIERS
from iotdb_cluster.types.formats import MINIMUM_FORMAT, Feature, supports
from iotdb_cluster.types.identity import GroupId, NodeId

log = structlog.get_logger()

MAX_START_RANDOM = 2**31 - 1


class NodeDirectory:
    """Decides whether this directory may run as a node, and as which one. Raises `StartRefused` or `Corruption`."""

    def __init__(self, context: Context, identity: IdentityStore) -> None:
        self._context = context
        self._identity = identity

    @property
    def _address(self) -> LocalAddress:
        local = self._context.settings
        return LocalAddress(local.local_ip, local.local_meta_port, local.local_data_port, local.local_client_port)

    def open_identity(self, options: StartOptions) -> bool:
        """Load or create the node's identity file.

        Return False if the node was removed from its cluster, and must keep running without groups. That happens only
        with the start option `is_auto`.
        """
        disk = self._context.disk
        identity = self._identity.load()
        if identity is None:
            if disk.list_directory("raft") or disk.list_directory("data"):
                raise Corruption(IDENTITY_FILE, 0, "the file is missing, but the directory holds a log or data")
            identity = self._identity.create(self.new_identifier(IDENTIFIERS), self._address, joins=options.joins)
        if identity.cluster_id is not None:
            self._check_address(identity.address, self._address)
        if options.is_auto and identity.tombstone is not None and identity.unfit is None:
            if not is_partly_aside(disk, identity.identifier):
                return False
            self.set_aside()
            return self.open_identity(options)
        self._identity.check_may_start()
        if is_partly_aside(disk, identity.identifier):
            raise StartRefused(
                f"'iotdb-cluster rejoin' or 'replace' has moved only a part of the files of node {identity.identifier} "
                f"to left-{identity.identifier} in {self._context.settings.data_dir}: run that command again"
            )
        return True

    def recover_logs(self, maker: GroupMaker, *, joins: bool) -> dict[GroupId, RecoveredGroup]:
        """Read and return the log of each group, and raise the directory to the minimum format.

        That is the *fence*: older releases no longer open this directory, and their nodes and this one refuse each
        other. It comes after the checks, so that a refused start leaves the way back to the older release open.

        Raises `Corruption` if another file, such as the manifest of a store, proves that a log has lost its end.
        """
        disk = self._context.disk
        manifests = read_manifests(disk)
        identity = self._identity.join() if joins else self._identity.current
        self.become(identity.identifier)
        logs = self._context.runtime.journal.recover(partial(self._make_room_for_log, maker, manifests))
        check_log_end(disk, identity, manifests, logs)
        if not supports(identity.format, Feature.CONVERTED_DIRECTORIES):
            has_format_1(manifests, logs)  # This refuses names that cannot be converted.
        self._identity.require_format(MINIMUM_FORMAT)
        return logs

    def record_start(self) -> None:
        """Record this start in the node's identity file.

        Call this last. Otherwise, refused starts would fill the list of starts that `hello` sends.
        """
        self._identity.record_start(self._context.draw(0, MAX_START_RANDOM), self._address)

    def _make_room_for_log(
        self, maker: GroupMaker, manifests: Mapping[str, Manifest], logs: Mapping[GroupId, RecoveredGroup]
    ) -> None:
        # If the log has lost its end, the files of an unfinished flush may hold the only copy of it.
        check_log_end(self._context.disk, self._identity.current, manifests, logs)
        maker.clear_stores(manifests, logs)

    def set_aside(self) -> None:
        successor = Identity(self.new_identifier(IDENTIFIERS), self._identity.current.address, joins=True)
        aside = set_node_aside(self._context.disk, self._identity.current.identifier, successor)
        log.info("earlier_node_set_aside", directory=aside)

    def _check_address(self, known: LocalAddress, given: LocalAddress) -> None:
        if (known.ip, known.meta_port, known.data_port) != (given.ip, given.meta_port, given.data_port):
            raise StartRefused(
                f"this directory's node is {known.ip}:{known.meta_port}:{known.data_port} in its cluster, the settings "
                f"say {given.ip}:{given.meta_port}:{given.data_port}: change local_ip and the ports back. If this "
                "machine has lost the old address, see 'If an address changes' in docs/configuration.md"
            )

    def new_identifier(self, among: range) -> NodeId:
        return NodeId(self._context.draw(among[0], among[-1]))

    def become(self, identifier: NodeId) -> None:
        self._context.me = replace(self._context.me, identifier=identifier)
