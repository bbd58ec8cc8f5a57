"""Keeps the module paths of earlier releases working, for `import` and for `python -m`.

Programs and installed scripts use these paths. So does a running node of release 0.6.0, which starts its gateway and
its PostgreSQL process by name, also after a later release was installed. Our own code uses only the present paths.

Every command imports this module, so it loads nothing slow.
"""

import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType
from typing import Any

_PREFIX = "iotdb_cluster."

MOVED_MODULES: Mapping[str, str] = {
    "cli.background_node": "cli.local.background_node",
    "gateway": "apps.gateway",
    "standard_sql": "apps.standard_sql",
    "mqtt": "apps.mqtt",
    "line_protocol": "apps.line_protocol",
    "import_export": "apps.import_export",
    "backup": "apps.backup",
    "pipe": "apps.pipe",
    "node": "server.node",
    "services": "server.services",
    "requests": "server.requests",
    "query": "server.query",
    "raft": "cluster.raft",
    "replication": "cluster.replication",
    "metagroup": "cluster.metagroup",
    "datagroup": "cluster.datagroup",
    "controllers": "cluster.controllers",
    "transfer": "cluster.transfer",
    "rpc": "protocol.rpc",
    "wire": "protocol.wire",
    "payloads": "protocol.payloads",
    "network": "protocol.network",
    "timeseries": "storage.timeseries",
    "logstore": "storage.logstore",
    "columns": "storage.columns",
    "partition": "storage.slots",
    "storage.partition": "storage.slots",
    "storage.slots.slots": "storage.slots.hashing",
    "cluster.metagroup.bootstrap": "cluster.metagroup.membership.bootstrap",
    "cluster.metagroup.zones": "cluster.metagroup.membership.zones",
    "cluster.metagroup.majorities": "cluster.metagroup.membership.majorities",
    "cluster.metagroup.moves": "cluster.metagroup.membership.moves",
    "cluster.metagroup.introductions": "cluster.metagroup.peers.introductions",
    "cluster.metagroup.clones": "cluster.metagroup.peers.clones",
    "cluster.metagroup.refusals": "cluster.metagroup.peers.refusals",
    "cluster.metagroup.generations": "cluster.metagroup.databases.generations",
    "cluster.metagroup.unknown_databases": "cluster.metagroup.databases.unknown_databases",
    "cluster.metagroup.placement": "cluster.metagroup.databases.placement",
    "cluster.metagroup.tag_keys": "cluster.metagroup.databases.tag_keys",
    "cluster.metagroup.ttls": "cluster.metagroup.databases.ttls",
    "cluster.metagroup.time_base": "cluster.metagroup.databases.time_base",
    "cluster.metagroup.continuous_queries": "cluster.metagroup.derived.continuous_queries",
    "cluster.metagroup.continuous_query": "cluster.metagroup.derived.continuous_query",
    "cluster.metagroup.continuous_query_steps": "cluster.metagroup.derived.continuous_query_steps",
    "cluster.metagroup.losses": "cluster.metagroup.derived.losses",
    "cluster.metagroup.pipe": "cluster.metagroup.derived.pipe",
    "cluster.metagroup.pipe_loss_texts": "cluster.metagroup.derived.pipe_loss_texts",
    "cluster.metagroup.pipe_notes": "cluster.metagroup.derived.pipe_notes",
    "cluster.metagroup.pipe_steps": "cluster.metagroup.derived.pipe_steps",
    "cluster.metagroup.pipes": "cluster.metagroup.derived.pipes",
    "server.node.config": "server.node.configuration.config",
    "server.node.config_formats": "server.node.configuration.config_formats",
    "server.node.config_text": "server.node.configuration.config_text",
    "server.node.memory_defaults": "server.node.configuration.memory_defaults",
    "server.node.supervisor": "server.node.children.supervisor",
    "server.node.child_log": "server.node.children.child_log",
    "server.node.gateway": "server.node.children.gateway",
    "server.node.sql_port": "server.node.children.sql_port",
    "server.node.sql_link": "server.node.children.sql_link",
    "server.node.transport": "server.node.peers.transport",
    "server.node.lanes": "server.node.peers.lanes",
    "server.node.peer_connection": "server.node.peers.peer_connection",
    "server.node.backoff": "server.node.peers.backoff",
    "server.node.reporting": "server.node.reports.reporting",
    "server.node.job_reports": "server.node.reports.job_reports",
    "server.node.move_progress": "server.node.reports.move_progress",
    "server.node.systemd": "server.node.host.systemd",
    "server.node.interpreter": "server.node.host.interpreter",
    "server.node.memory": "server.node.host.memory",
    "server.node.missing_address": "server.node.host.missing_address",
    "server.node.logging": "server.node.host.logging",
    "server.query.scan.summary_aggregator": "server.query.scan.summaries.aggregator",
    "server.query.scan.summary_builder": "server.query.scan.summaries.builder",
    "server.query.scan.summary_upkeep": "server.query.scan.summaries.upkeep",
    "storage.timeseries.read.summary_reader": "server.query.scan.summaries.reader",
    "storage.logstore.remains": "storage.logstore.salvage",
    "apps.backup.rescue.store_copy": "apps.backup.rescue.scratch_store",
    "cluster.datagroup.store_copy": "cluster.datagroup.copy_attempt",
    "storage.columns.spans": "storage.columns.buffer_parts",
    "apps.line_protocol.spans": "apps.line_protocol.text_parts",
    "system.places": "system.fair_semaphore",
    "client.failover": "client.connections.failover",
    "client.logins": "client.connections.logins",
    "client.routes": "client.connections.routes",
    "client.statuses": "client.connections.statuses",
    "client.cluster_secrets": "client.connections.cluster_secrets",
    "client.tls_flags": "client.connections.tls_flags",
    "client.device_calls": "client.calls.device_calls",
    "client.job_calls": "client.calls.job_calls",
    "client.leader_calls": "client.calls.leader_calls",
    "client.row_calls": "client.calls.row_calls",
    "client.sql_calls": "client.calls.sql_calls",
    "client.values": "client.encoding.values",
    "client.literals": "client.encoding.literals",
    "client.pages": "client.encoding.pages",
    "client.time_texts": "client.encoding.time_texts",
    "client.local_time": "client.encoding.local_time",
    "client.advice": "client.interactive.advice",
    "client.confirmations": "client.interactive.confirmations",
    "client.schema_lookup": "client.interactive.schema_lookup",
    "client.script": "client.interactive.script",
    "cluster.controllers.membership": "cluster.controllers.members.membership",
    "cluster.controllers.own_membership": "cluster.controllers.members.own_membership",
    "cluster.controllers.own_zone": "cluster.controllers.members.own_zone",
    "cluster.controllers.other_clusters": "cluster.controllers.members.other_clusters",
    "cluster.controllers.predecessors": "cluster.controllers.members.predecessors",
    "cluster.controllers.group_comparison": "cluster.controllers.members.group_comparison",
    "cluster.controllers.unfit": "cluster.controllers.members.unfit",
    "cluster.controllers.replicas": "cluster.controllers.members.replicas",
    "cluster.controllers.replica_check": "cluster.controllers.members.replica_check",
    "cluster.controllers.leadership": "cluster.controllers.leaders.leadership",
    "cluster.controllers.reachability": "cluster.controllers.leaders.reachability",
    "cluster.controllers.disk_judge": "cluster.controllers.leaders.disk_judge",
    "cluster.controllers.disk_watch": "cluster.controllers.leaders.disk_watch",
    "cluster.controllers.stopping": "cluster.controllers.leaders.stopping",
    "cluster.controllers.repair": "cluster.controllers.repairs.repair",
    "cluster.controllers.start_files": "cluster.controllers.repairs.start_files",
    "cluster.controllers.agreed_time": "cluster.controllers.clocks.agreed_time",
    "cluster.controllers.guarded_time": "cluster.controllers.clocks.guarded_time",
    "types.clock_changes": "types.dates.clock_changes",
    "types.datetimes": "types.dates.datetimes",
    "types.posix_zones": "types.dates.posix_zones",
    "types.recorded_zones": "types.dates.recorded_zones",
    "types.time_zones": "types.dates.time_zones",
    "types.report": "types.status.report",
    "types.jobs": "types.status.jobs",
    "types.links": "types.status.links",
    "types.needed_members": "types.status.needed_members",
    "types.refused_writes": "types.status.refused_writes",
    "types.wording": "types.messages.wording",
    "types.old_wording": "types.messages.old_wording",
    "types.remedies": "types.messages.remedies",
    "types.child_environment": "types.processes.child_environment",
    "types.gateway_proof": "types.processes.gateway_proof",
    "types.sql_process": "types.processes.sql_process",
    "types.bits": "types.helpers.bits",
    "types.bounded_cache": "types.helpers.bounded_cache",
    "types.frozen": "types.helpers.frozen",
    "types.passwords": "types.helpers.passwords",
    "types.placeholders": "types.helpers.placeholders",
    "types.sizes": "types.helpers.sizes",
}
"""The new path of each module or package that has moved, by its old path.

The entry of a package also covers the modules in it, and a new path may have moved again.
"""


def present_name(name: str) -> str:
    """Return the name that a module has now. That is `name` itself, unless the module has moved."""
    if not name.startswith(_PREFIX):
        return name
    path = name.removeprefix(_PREFIX)
    start = path
    while start and start not in MOVED_MODULES:
        start = start.rpartition(".")[0]
    if not start:
        return name
    return present_name(_PREFIX + MOVED_MODULES[start] + path.removeprefix(start))


class _AliasLoader:
    """Loads an old name as the present module itself, so that its classes and its state exist only once."""

    def __init__(self, present: ModuleSpec) -> None:
        self._name = present.name
        self._loader: Any = present.loader

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create an empty module, which `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = import_module(self._name)

    def get_code(self, name: str) -> CodeType:
        """Return the code of the module at its new path, which `python -m` runs."""
        code: CodeType = self._loader.get_code(self._name)
        return code


class _MovedModuleFinder:
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        new_name = present_name(name)
        if new_name == name:
            return None
        from importlib.util import find_spec

        present = find_spec(new_name)
        if present is None:
            return None
        loader: Any = _AliasLoader(present)
        is_package = present.submodule_search_locations is not None
        return ModuleSpec(name, loader, origin=present.origin, is_package=is_package)


def serve_old_paths() -> None:
    """Install the import hook that resolves old module paths, ahead of Python's own finders.

    Python's finder would load a second copy of each module below a moved package. It would also take an old directory,
    in which an upgrade has left only `__pycache__`, for an empty package.
    """
    sys.meta_path.insert(0, _MovedModuleFinder())
