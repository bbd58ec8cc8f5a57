"""Creates the controllers of a node, and connects them with each other and with the node's event loop."""

from collections.abc import Callable, Iterable

from iotdb_cluster.cluster.controllers.clocks.agreed_time import AgreedClock
from iotdb_cluster.cluster.controllers.cluster_format import FormatGate
from iotdb_cluster.cluster.controllers.loop import ControlLoop
from iotdb_cluster.cluster.controllers.members.group_comparison import GroupComparison
from iotdb_cluster.cluster.controllers.members.other_clusters import OtherClusters
from iotdb_cluster.cluster.controllers.members.own_membership import OwnMembership
from iotdb_cluster.cluster.controllers.members.replicas import ReplicaController
from iotdb_cluster.cluster.controllers.moves.copies import CopyController
from iotdb_cluster.cluster.controllers.moves.move_files import MoveSettings
from iotdb_cluster.cluster.controllers.readiness import Readiness
from iotdb_cluster.cluster.controllers.repairs.dispute_requests import DisputeRequests
from iotdb_cluster.cluster.controllers.repairs.last_copies import LastCopies, may_release
from iotdb_cluster.cluster.controllers.repairs.repair import RepairController
from iotdb_cluster.cluster.controllers.repairs.start_files import StartFiles
from iotdb_cluster.cluster.controllers.startup.group_maker import GroupMaker
from iotdb_cluster.cluster.datagroup.copies.snapshots import SnapshotReceiver, SnapshotSender
from iotdb_cluster.cluster.datagroup.groups import DataGroups
from iotdb_cluster.cluster.datagroup.member import NodeHooks
from iotdb_cluster.cluster.datagroup.planning.series_limit import SeriesRoom
from iotdb_cluster.cluster.datagroup.readers import Readers
from iotdb_cluster.cluster.metagroup.member import MetaListener
from iotdb_cluster.cluster.metagroup.membership.bootstrap import Bootstrap
from iotdb_cluster.cluster.metagroup.peers.introductions import Introductions
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.cluster.transfer.offers import OfferedFiles
from iotdb_cluster.server.node.reports.kept_directories import KeptDirectories
from iotdb_cluster.server.node.reports.move_progress import MoveProgress, MoveTargets
from iotdb_cluster.server.node.reports.series_report import series_bytes
from iotdb_cluster.storage.logstore.identity import IdentityStore
from iotdb_cluster.storage.timeseries.parquet.node_caches import NodeCaches
from iotdb_cluster.storage.timeseries.settings import StoreSettings
from iotdb_cluster.types.disk_floors import DiskFloors
from iotdb_cluster.types.identity import Node


class Controllers:
    """Creates and holds the controllers of a node: the parts that act by themselves, such as repairs and moves."""

    def __init__(
        self,
        context: Context,
        cluster: ClusterView,
        groups: DataGroups,
        *,
        group_client: GroupClient,
        identity: IdentityStore,
        introductions: Introductions,
        readers: Readers,
        offered_files: OfferedFiles,
        listener: MetaListener,
        known_nodes: Callable[[], Iterable[Node]],
        bootstrap: Callable[[], Bootstrap | None],
        removed: Callable[[str], None],
        store_settings: StoreSettings,
        moves: MoveSettings | None,
    ) -> None:
        shared = context, cluster, groups
        self.gate = FormatGate(cluster)
        series_room = SeriesRoom(context, lambda: series_bytes(groups, cluster.state))
        context.room_on_all_nodes = lambda: series_room.allowance(node.identifier for node in cluster.state.nodes)
        self.other_clusters = OtherClusters(context, cluster, introductions)
        self.copies = CopyController(*shared, offered_files, moves or MoveSettings())
        hooks = NodeHooks(
            database_of=lambda path: cluster.state.claimed_database_of(path),
            incarnation_of=lambda database: cluster.state.incarnation_of(database),
            table_of=lambda device: cluster.state.tag_keys.table_of(device),
            slot_map=lambda: cluster.state.slot_map,
            splits=lambda group: cluster.state.splits.get(group, {}),
            meta_catch_up=cluster.catch_up,
            install_wanted=self.copies.want_install,
            is_fence_up=lambda: cluster.state.moves.is_fence_up,
            may_release=lambda store, move: may_release(store, cluster.state, move),
            cluster_format=lambda: cluster.state.format,
            require_format=identity.require_format,
            sender=SnapshotSender(context, offered_files),
            receiver=SnapshotReceiver(context),
            readers=readers,
            series_room=series_room,
        )
        self.maker = GroupMaker(context, listener, hooks, bootstrap, store_settings, NodeCaches(store_settings))
        self.start_files = StartFiles(*shared, identity)
        self.repairs = RepairController(
            context,
            groups,
            self.maker,
            self.start_files,
            LastCopies(*shared, group_client),
            group_client,
            lambda: self.replicas.post_context(),
        )
        self.membership = OwnMembership(
            context,
            cluster,
            group_client,
            identity,
            self.other_clusters,
            GroupComparison(*shared, group_client),
            self.gate,
            known_nodes,
            removed,
        )
        self.agreed_clock = AgreedClock(context, cluster)
        self.disputes = DisputeRequests(groups, self.repairs.choices.replace_range, self.maker.hooks.receiver.reports)
        self.replicas: ReplicaController = ReplicaController(*shared, self.maker, self.repairs.is_damaged)
        self.loop = ControlLoop(
            *shared, self.replicas, self.copies, moves, readers, offered_files, introductions, series_room, self.gate
        )
        self.move_progress = MoveProgress(cluster, groups, self.copies)
        self.move_targets = MoveTargets(cluster, groups)
        low_bytes = DiskFloors.of_mb(context.settings.disk_reserve_mb).low_bytes
        self.kept_directories = KeptDirectories(context.disk, context.clock, low_bytes)
        self.readiness = Readiness(*shared)
        for part in (self.loop, self.move_progress, self.move_targets, self.readiness):
            context.runtime.after_turns(part.after_turn)
