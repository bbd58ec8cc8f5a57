"""Clusters whose databases are spread over data groups, gathered again, dropped and created among all other faults."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from random import Random
from typing import Any

from iotdb_cluster.errors import RequestError, StatusCode, Unreachable
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.topology.placement import ALL_GROUPS
from iotdb_cluster.types.buckets import AUTO_GROUPS
from iotdb_cluster.types.client_kinds import CLIENT_KIND, ClientKind
from iotdb_cluster.types.dialect import SQL, SqlDialect
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.schema import DataType
from tests.sim.cluster.clients import Client
from tests.sim.cluster.growth import MovingWorld
from tests.sim.cluster.knobs import Knobs
from tests.sim.cluster.minority import STOPS, LastingFault
from tests.sim.cluster.nemesis import Ending, Nemesis
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.oracle import Key
from tests.sim.cluster.scheduler import MS
from tests.storage.timeseries.content_hash import content_hash

LIMITS = (ALL_GROUPS, AUTO_GROUPS, 1, 1, 2, 3)

MOST_ALTERS = 16

OWN_CLIENT = {SQL: SqlDialect.V2020.on_wire, CLIENT_KIND: ClientKind.INTERNAL.value}
"""Random statements are full of what would be slips for a user, so this client is not guarded against them."""
"""The login of a client whose new databases are spread if the cluster has more nodes than replicas."""

_InsertRows = STRUCTS["TSInsertInBatchReq"].make


class Dropper:
    """A client that fills a database of its own, reads it, and drops it, again and again.

    Each point is written only once, and is judged here. A DROP that has succeeded also ends all
    writes and DROPs that a node had answered with a timeout before.
    """

    def __init__(self, client: Client) -> None:
        self.client = client
        self._time = 0
        self._begin()

    def _begin(self) -> None:
        self.database = f"root.dropped{self._time}"
        self._tried: set[Key] = set()
        """The points that may be there."""
        self._answered: set[Key] = set()
        """Of those, the ones for which a node has given any answer."""
        self._acked: set[Key] = set()
        self._gone: set[Key] = set()
        self._may_be_dropping = False
        """True once a DROP was answered with a timeout. It may still take effect."""
        self._is_haunted = False
        """True once a DROP had no answer. Its node may only begin it later, and then it drops whatever is there."""

    async def step(self) -> None:
        client = self.client
        if (self._is_haunted or self._may_be_dropping) and client.random.random() < 0.1:
            self._time += 1
            self._begin()
        client.configuration = client.random.choice([OWN_CLIENT, OWN_CLIENT, None])
        await client.random.choices([self._write, self.read, self._drop], [4, 4, 1])[0]()

    async def _write(self) -> None:
        """One row for some devices, which creates the database."""
        self._time += 1
        devices = [f"{self.database}.d{number}" for number in self.client.random.sample(range(8), 4)]
        keys, count = [(f"{device}.kept", self._time) for device in devices], len(devices)
        self._tried.update(keys)
        rows = devices, [["kept"]] * count, [["1.5"]] * count, [self._time] * count
        answer = await self.client.call_with_session("insertRowInBatch", lambda session: (_InsertRows(session, *rows),))
        for key, status in zip(keys, [] if isinstance(answer, Exception) else answer.statusList, strict=False):
            self._answered.add(key)
            if status.statusType.code == StatusCode.SUCCESS_STATUS:
                self._acked.add(key)

    async def _drop(self) -> None:
        answer = await self.client.call_in_session("deleteStorageGroups", [self.database])
        code = None if isinstance(answer, Exception) else answer.statusType.code
        self.client.around.trace.note(self.client.place, "drops", code, answer)
        if code == StatusCode.SUCCESS_STATUS:
            self._gone |= self._answered
            self._acked = set()
            self._may_be_dropping = False
        elif code == StatusCode.TIME_OUT:
            self._may_be_dropping = True
        elif code is None and not isinstance(answer, Unreachable):
            self._is_haunted = True

    async def read(self) -> None:
        found = await self.client.all_selected(f"{self.database}.*.kept", DataType.DOUBLE)
        if found is None:
            return
        keys = {(series, time) for series, points in found.items() for time in points}
        if back := keys & self._gone | keys - self._tried:
            self.client.around.fault(f"26: {sorted(back)} are read, but were dropped or never written")
        if (lost := self._acked - keys) and not (self._is_haunted or self._may_be_dropping):
            self.client.around.fault(f"25: {sorted(lost)} are not read, but were written after the last DROP")


def _with_devices(seed: str, knobs: Knobs) -> Knobs:
    """Several devices in each database, and often more nodes than replicas."""
    random = Random(f"{seed}/devices")
    return replace(
        knobs,
        replica_num=random.choice([knobs.replica_num, min(knobs.replica_num, 2)]),
        databases=min(knobs.databases, 2),
        series=min(knobs.series, 2),
        devices=random.choice([3, 6]),
    )


class BucketWorld(MovingWorld):
    """A world with several devices in each database. The changes during its progress check mostly move buckets."""

    def _spread(self, node: SimNode, database: str, limit: int) -> None:
        def done(_: Any, error: Exception | None) -> None:
            self.trace.note(node.place, "spreads", database, "over", limit, error or "")
            if error is not None and not isinstance(error, RequestError):
                raise error

        if node.is_alive:
            node.run(
                node.node.parts().writes.databases.spread(database, limit, node.node.context.write_deadline()), done
            )

    def _begin_change(self, random: Random) -> None:
        """Spread a database or gather it again, or change the nodes."""
        state = self.newest_state()
        if random.random() < 1 / 8:
            super()._begin_change(random)
            return
        database = random.choice(self.space.databases)
        limit = random.choice([2, ALL_GROUPS]) if state.placement.limits.get(database, 1) == 1 else 1
        self._spread(random.choice([node for node in self.healthy if node.is_alive]), database, limit)


class MoveCrashWorld(BucketWorld):
    """A short fight, and then crashes in several moves while one of three replicas stays dead."""

    crashes_in_moves = (3,)
    share_of_held_copies = 1 / 3

    def __init__(self, seed: str, show: Callable[[str], None] | None = None) -> None:
        def adjust(knobs: Knobs) -> Knobs:
            nodes = Random(f"{seed}/nodes").choice([3, 4, 4])
            return replace(
                _with_devices(seed, knobs),
                nodes=nodes,
                replica_num=3,
                sync_us=(knobs.sync_us * nodes)[:nodes],
                drift_ppm=(knobs.drift_ppm * nodes)[:nodes],
                operations=30,
                faults=2,
            )

        super().__init__(seed, show, adjust)

    def _lasting_faults(self) -> Sequence[LastingFault]:
        return STOPS

    def _choose_releases(self, random: Random) -> None:
        """All nodes have this release. A faulty node of an earlier one could keep databases from spreading."""


class SpreadWorld(BucketWorld):
    """Databases are spread at their creation and later. Meta logs lag, and in half of the seeds nodes come and go."""

    def __init__(self, seed: str, show: Callable[[str], None] | None = None) -> None:
        super().__init__(seed, show, partial(_with_devices, seed))
        self._orders = Random(f"{seed}/spread")
        self._is_fighting = False
        self._alters_left = MOST_ALTERS
        self._held_meta_logs: list[Ending] = []
        self._changes_nodes = self._orders.random() < 1 / 2
        self.nemesis.add_faults(((self._hold_meta_log, 4),))
        for client in self.clients:
            client.configuration = self._orders.choice([OWN_CLIENT, None, None])
        self.dropper = Dropper(self.connect_client("dropper", Random(f"{seed}/dropper")))

    def _operations_of(self, client: Client) -> list[tuple[Callable[[], Awaitable[object]], int]]:
        more = [(partial(client.insert_rows, repeats=True), 4), (partial(client.select, all_devices=True), 3)]
        return [*super()._operations_of(client), *more]

    def fight(self) -> None:
        self._is_fighting = True
        initial_members = list(self.nodes)
        usual_ms = initial_members[0].longest_job_ms
        for node in initial_members:  # Slow cuts are still running when a move wants its files.
            node.longest_job_ms = self._orders.choice([usual_ms, self.short_ms // 2])
        self._alter_soon()
        self.dropper.client.run(self._drop_and_create(), self._client_done)
        self._busy_clients += 1
        super().fight()
        for node in initial_members:
            node.longest_job_ms = usual_ms
        self._is_fighting = False

    async def _drop_and_create(self) -> None:
        while self._is_fighting:
            await self.dropper.step()
            await self.dropper.client.sleep(self._orders.randint(0, self.short_ms // 2))

    def _alter_soon(self) -> None:
        """Some orders come so close together that the first one has just begun."""
        pause_ms = self._orders.choice([20, self.short_ms // 4, 2 * self.short_ms, 6 * self.short_ms])
        self.scheduler.after(self._orders.randint(0, pause_ms) * MS, self._alter)

    def _alter(self) -> None:
        if not self._is_fighting or not self._alters_left:
            return
        self._alters_left -= 1
        self._alter_soon()
        node, limit = self._orders.choice(self.nodes), self._orders.choice(LIMITS)
        database = self._orders.choice((*self.space.databases * 2, self.dropper.database))
        self._spread(node, database, limit)

    def _grow(self, nemesis: Nemesis) -> Ending:
        return super()._grow(nemesis) if self._changes_nodes else self._hold_meta_log(nemesis)

    def _shrink(self, nemesis: Nemesis) -> Ending:
        if not self._changes_nodes:
            return self._hold_meta_log(nemesis)
        super()._shrink(nemesis)
        return self._start_leaving

    def _start_leaving(self) -> None:
        """With two replicas, a group has no majority without the node that leaves."""
        for node in self.nodes if self.knobs.replica_num < 3 else ():
            if node.may_be_removed:
                node.start()

    def _hold_meta_log(self, nemesis: Nemesis) -> Ending:
        """A node hears nothing of the meta group, but its data groups go on."""
        node = self._orders.choice(self.nodes)
        meta = node.node.cluster.member if node.is_alive else None
        if meta is None or meta._queued_events is not None:
            return lambda: None
        meta.suspend()
        incarnation = node.incarnation

        def resume() -> None:
            if node.incarnation == incarnation:
                node.now(lambda: node.node.context.runtime.call_soon(meta.resume))

        self._held_meta_logs.append(resume)
        return resume

    def _heal(self, nodes: Sequence[SimNode]) -> None:
        """No meta log stays held. That stands for a delay: a real node would be cut off or slow."""
        while self._held_meta_logs:
            self._held_meta_logs.pop()()
        super()._heal(nodes)

    def judge(self) -> None:
        """As in any world; and all replicas of a group have the same content."""
        self._finish(self.dropper.client, self.dropper.read, [])
        contents: dict[GroupId, set[str]] = {}
        self.converge()
        for node in self.nodes:
            for member in node.node.groups if node.is_alive else ():
                contents.setdefault(member.group, set()).add(content_hash(member.store))
        for node in (node for node in self.nodes if node.is_alive):
            state = node.node.cluster.state
            stores = [member.store for member in node.node.groups]
            held = {(path, store.schema.incarnation_of(path)) for store in stores for path in store.schema.databases()}
            if dead := [*state.incarnations.purges, *(one for one in held if state.incarnation_of(one[0]) != one[1])]:
                self.violated(f"23: {node.place} still has the dropped databases {sorted(dead)}")
        for group in (group for group, found in contents.items() if len(found) > 1):
            self.violated(f"4: the replicas of group {group} differ")
        super().judge()
