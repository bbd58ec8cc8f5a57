"""Keeps the zone of this node in the meta log (docs/internals/life-cycle.md, "Zones")."""

from iotdb_cluster.cluster.controllers.reports import MetaReports
from iotdb_cluster.cluster.metagroup.membership.zones import NodeZone
from iotdb_cluster.cluster.metagroup.view import ClusterView
from iotdb_cluster.cluster.replication.context import Context


class OwnZone:
    """Reports this node's setting `zone` to the meta log whenever the log has a different value.

    That happens after a bootstrap, an upgrade or a change of the setting. The report waits until this node is an
    up-to-date member.
    """

    def __init__(self, context: Context, cluster: ClusterView) -> None:
        self._context = context
        self._cluster = cluster
        self._reports = MetaReports(context, cluster, context.settings.election_timeout_max_ms)

    def after_turn(self, now_ms: int) -> None:
        meta, me, zone = self._cluster.member, self._context.me.identifier, self._context.settings.zone
        if meta is None or meta.state.zones.name_of(me) == zone:
            return
        if meta.is_up_to_date and meta.state.node(me) is not None:
            self._reports.report("zone", NodeZone(me, zone).payload(), now_ms)
            self._reports.send()
