"""A scene in which one database is dropped and created again."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import count
from typing import Any
from unittest.mock import patch

from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.payloads.plans import encode_plan
from iotdb_cluster.types.identity import GroupId
from iotdb_cluster.types.plans import DeleteStorageGroupPlan
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.spread_scene import SpreadScene

OLD, DURING, NEW = 1, 2, 3
"""The times of the points that are written before, during and after the DROP."""

DEVICES = 9


class DropScene(SpreadScene):
    """The meta leader, `dropping`, drops `database`. Another node, `home`, leads the group of its name."""

    def begin(self, groups: int = 1) -> DropScene:
        self.boot()
        self.run_ms(5 * self.short_ms)
        self.dropping = self.leader()
        self.home = next(node for node in self.nodes if node is not self.dropping)
        home, meta = (GroupId(node.node.context.me.identifier) for node in (self.home, self.dropping))
        assert (self.home, self.dropping) == (self.leader(home), self.leader(meta))
        names = (f"root.gone{number}" for number in count())
        # A database one level below it would be in another group.
        self.database = next(name for name in names if (self.owner(name), self.owner(f"{name}.line")) == (home, meta))
        self.create(groups)
        self.write_all(OLD)
        return self

    def create(self, groups: int, path: str | None = None) -> None:
        text = f"CREATE DATABASE {path or self.database} WITH DATA_REGION_GROUP_NUM={groups}"
        assert None is self.attempt(text, self.dropping)

    def drop(self, path: str | None = None) -> Exception | None:
        return self.attempt(f"DROP DATABASE {path or self.database}", self.dropping)

    def is_drop(self, plan: bytes) -> bool:
        return plan.endswith(encode_plan(DeleteStorageGroupPlan(self.database)))

    def insert(self, time: int, number: int = 0) -> str:
        return f"INSERT INTO {self.database}.line.d{number}(time, v) VALUES ({time}, 1.5)"

    def write_all(self, time: int, node: SimNode | None = None) -> None:
        for number in range(DEVICES):
            assert None is self.attempt(self.insert(time, number), node or self.dropping)

    def times(self, node: SimNode | None = None) -> tuple[int, ...]:
        """The times of the points, which all devices must have in common."""
        found = set()
        for number in range(DEVICES):
            rows = self.attempt(f"SELECT v FROM {self.database}.line.d{number}", node or self.dropping)
            assert not isinstance(rows, Exception), rows
            found.add(tuple(rows.times.tolist()))
        assert 1 == len(found), f"the devices differ: {found}"
        return found.pop()

    def holders(self) -> list[str]:
        """The nodes with a replica that holds the database."""
        alive = [node for node in self.nodes if node.is_alive]
        return [
            node.place for node in alive for each in node.node.groups if each.store.schema.has_database(self.database)
        ]

    @contextmanager
    def held_call(self, member_class: Any, is_meant: Callable[[bytes], bool]) -> Iterator[None]:
        """The first such plan waits at its leader until the block ends, long after its sender has given up."""
        execute, gate, held = member_class.execute, Pending[None](), []

        async def late(member: Any, plans: Any, deadline: Any) -> Any:
            if held or not member.raft.is_leader or not is_meant(plans[0]):
                return await execute(member, plans, deadline)
            held.append(member)
            await gate
            return await execute(member, plans, member.context.write_deadline())

        with patch.object(member_class, "execute", late):
            yield
            assert held, "no such plan was sent"
            for node, member in self.members():
                if member in held:
                    node.now(lambda: gate.resolve(None))
            self.run_ms(self.short_ms)
