"""The simulated cluster of a story, with the sessions of its user."""

from dataclasses import replace

import numpy as np

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.cluster.datagroup.flushing.compaction_timing import FOLD_DELAY_MS
from iotdb_cluster.health.checks import find_problems
from iotdb_cluster.health.problem import Severity
from iotdb_cluster.health.survey import HealthSurvey
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.moving_scene import MovingScene
from tests.sim.stories.model import HOUR_MS

LIMIT_MS = 300_000
"""Whatever a story waits for must happen in this time."""

TTL_CHECK_MS = 3_000


class Unhealthy(Exception):
    """A node reports a fault that no step has caused."""


class Cluster(MovingScene):
    def __init__(self, setup, show):
        super().__init__(
            setup.nodes,
            f"story {setup.seed}",
            show=show,
            replica_num=setup.replicas,
            memtable_limit_bytes=setup.memory_bytes,
            # With a short log, a node that was off needs a copy. But it also causes flushes, so little stays in memory.
            log_keep_entries=6 if setup.replicas >= 3 else 1_000,
            heartbeat_interval_ms=1_000,
            election_timeout_min_ms=3_000,
            election_timeout_max_ms=4_000,
            leader_stall_timeout_ms=20_000,
            write_deadline_ms=60_000,
        )
        self.setup = setup
        self.hardware.store_settings = setup.store_settings
        # The invariants of Raft have their own seeds. Here, their reads would cost time and fill the caches.
        self.watch.is_on = False
        self.watch.attach = lambda member, incarnation, removes_replaced: None
        for node in self.nodes:
            node.longest_job_ms = setup.job_ms
        self._sessions = {}
        self.before_healing = []
        """Functions that the next `heal` calls once, before it starts any node."""
        self.with_wrong_values = set()
        """The nodes on which a step has ever changed a value."""

    def _settings(self, number):
        return replace(super()._settings(number), ttl_check_interval_ms=TTL_CHECK_MS, fetch_size=1_000)

    # -- nodes

    @property
    def staying(self):
        """The nodes that nobody has asked to leave."""
        return [node for node in self.nodes if not node.may_be_removed]

    @property
    def serving(self):
        return [node for node in self.staying if node.is_alive and not node.joins]

    @property
    def askable(self):
        """The nodes whose answers together come from all replicas."""
        return self.serving if self.setup.replicas > 1 else self.serving[:1]

    @property
    def replica_count(self):
        return min(self.setup.replicas, len(self.staying))

    def node(self, number):
        """Any number names a node. So a step stays valid if the steps before it are left out."""
        return self.serving[number % len(self.serving)]

    def replicas(self, nodes=None):
        return [member for node in nodes or self.nodes if node.is_alive for member in node.node.groups]

    def add(self):
        seeds = ",".join(f"{node.host}:9003:40010" for node in self.serving)
        node = super().add()
        node.settings = replace(node.settings, seed_nodes=seeds)
        node.longest_job_ms = self.setup.job_ms
        return node

    def stop(self, node):
        node.stop_politely()
        self.wait_until(lambda: not node.is_alive, "the node does not stop")

    def kill(self, node, *, power_loss=False):
        """If only the process dies, the others learn at once that their connections have ended. A reset is silent."""
        node.crash(power_loss=power_loss)
        if not power_loss:
            node.clean_stops.add(node.incarnation - 1)

    def make_room(self):
        for node in self.nodes:
            node.empty_disk()

    def close(self):
        """End the coroutines of the nodes now. The garbage collector would do that during another story."""
        for node in self.nodes:
            node.crash(power_loss=False)

    # -- the user

    def session(self, node=None):
        node = node or self.node(0)
        key = node.host, node.incarnation
        if key not in self._sessions:
            address = node.host, CLIENT_PORT
            self._sessions[key] = InternalSession(
                [address], timeout_ms=LIMIT_MS, time_zone="Z", dialect="current", tls=False
            )
        return self._sessions[key]

    def execute(self, statement, node=None):
        """Return the rows of a statement, each as a dict."""
        self.trace.note("user", statement)
        result = self.session(node).execute(statement)
        if result is None:
            return []
        columns = ("Time", *result.columns) if result.has_time else result.columns
        rows = [dict(zip(columns, row, strict=True)) for row in result]
        # The client gives a FLOAT as its shortest decimal, but the model has its exact value.
        floats = [name for name, kind in zip(result.columns, result.types, strict=True) if kind.name == "FLOAT"]
        return [row | {name: float(np.float32(row[name])) for name in floats if row[name]} for row in rows]

    # -- waiting

    def wait_until(self, holds, failure):
        self.run_until(lambda: None if holds() else "still so", LIMIT_MS, failure)

    def heal(self):
        """Start the nodes that are off, and wait for the end of all elections, copies and moves."""
        while self.before_healing:
            self.before_healing.pop()()
        if len(self.nodes) > 1:
            self.make_room()
        for node in self.staying:
            node.start()
        self.balanced()
        for node in self.staying:
            node.joins = False

    def finish_jobs(self):
        """Wait until no job runs. The end of one begins the next in the same turn."""
        self.run_ms(1)
        ends_us = self.scheduler.now_us + 1_000 * LIMIT_MS
        while any(member.flushing.is_busy for member in self.replicas()):
            assert self.scheduler.now_us < ends_us, "the jobs do not end"
            self.run_ms(self.setup.job_ms)

    def finish_folds(self):
        self.finish_jobs()
        self.run_ms(FOLD_DELAY_MS + 1_000)
        self.finish_jobs()

    def finish_queries(self):
        """Wait until the continuous queries have heard of all changes, and have computed their windows."""

        def have_work():
            backlogs = [query.backlog for query in self.newest_state().continuous_queries.queries]
            return any(span.first < self.now - 2 * HOUR_MS for each in backlogs for span in each.taken + each.waiting)

        self.run_ms(3_000)
        self.wait_until(lambda: not have_work(), "the continuous queries do not catch up")

    # -- health

    def check_stores(self):
        """A repair keeps the answers right, so it would hide a file that we have written wrongly."""
        for node in self.nodes:
            may_repair = node.damaged or node in self.with_wrong_values
            if node.is_alive and node.node._controllers.repairs._damaged.repair_counts and not may_repair:
                raise Unhealthy(f"{node.place} has repaired a replica that no step has damaged")
            for member in self.replicas([node]):
                for path, damage in member.store.files.place.health.damaged.items():
                    if f"data/{member.group}/{path}" not in node.damaged:
                        raise Unhealthy(f"{node.place} has a damaged file: {damage}")

    def faults(self):
        """What `status` reports as faults."""
        problems = find_problems(HealthSurvey([node.node.report() for node in self.serving]))
        return [problem.message for problem in problems if problem.severity is Severity.FAULT]
