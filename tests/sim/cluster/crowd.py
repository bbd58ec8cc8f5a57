"""Clients that write at the same moment through one node, which joins their requests."""

from collections.abc import Awaitable, Callable
from functools import partial
from random import Random

from iotdb_cluster.errors import StatusCode
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.wire.idl import STRUCTS
from tests.sim.cluster.clients import Client, text_of, value_of
from tests.sim.cluster.oracle import Attempt, Key
from tests.sim.cluster.spread_scene import SpreadScene
from tests.sim.cluster.spreading import SpreadWorld
from tests.sim.cluster.world import Violated, World

CLIENTS = 4
REQUESTS = 2
"""Of each client in a burst. The first requests arrive apart, because each follows a login."""

NO_VALUE = "no value"
"""No series takes this string: it is no number, and has no quotes."""
SHARE_OF_BAD_ROWS = 0.15

_InsertRows = STRUCTS["TSInsertInBatchReq"].make


class Crowd:
    """The oracle judges each good row as an attempt. A bad row must be refused, whatever shares its batch."""

    def __init__(self, world: World, name: str) -> None:
        self._random = Random(f"{world.seed}/{name}")
        names = [f"{name}{number}" for number in range(CLIENTS)]
        self._clients = [world.connect_client(each, Random(f"{world.seed}/{each}")) for each in names]
        self._around = self._clients[0].around

    async def burst(self) -> None:
        """All clients write to the same devices, so their requests need the same groups."""
        space, random = self._around.space, self._random
        host, database = random.choice(list(self._around.hosts())), random.choice(space.databases)
        devices = [f"{database}.{name}" for name in random.choices(space.device_names, k=3)]
        ends: list[Pending[None]] = []
        for client in self._clients:
            client.only_host = host
            ends.append(Pending())
            client.run(self._write(client, devices), partial(_settle, ends[-1]))
        for end in ends:
            await end

    async def _write(self, client: Client, devices: list[str]) -> None:
        for _ in range(REQUESTS):
            await self._request(client, devices)
        client.hang_up()

    async def _request(self, client: Client, devices: list[str]) -> None:
        """All rows have one time, so the last row of a device must count."""
        around, random = self._around, client.random
        measurements = around.space.measurements[: random.choice([1, len(around.space.measurements)])]
        time = random.choice(around.space.times)
        texts: list[list[str]] = []
        attempts: list[Attempt | None] = []
        for device in devices:
            if random.random() < SHARE_OF_BAD_ROWS:
                texts.append([NO_VALUE] * len(measurements))
                attempts.append(None)
                continue
            writes: dict[Key, object] = {
                (f"{device}.{name}", time): value_of(data_type, around.next_cell()) for name, data_type in measurements
            }
            texts.append(list(map(text_of, writes.values())))
            attempts.append(around.oracle.begin(client.place, around.scheduler.now_us, writes))
        rows = devices, [[name for name, _ in measurements]] * len(devices), texts, [time] * len(devices)
        answer = await client.call_with_session("insertRowInBatch", lambda session: (_InsertRows(session, *rows),))
        statuses = [answer] if isinstance(answer, Exception) else answer.statusList
        if len(statuses) == 1:
            statuses *= len(devices)
        for attempt, status in zip(attempts, statuses, strict=True):
            if attempt is not None:
                fate, text = client._fate_of("insertRowInBatch", status)
                around.oracle.settle(attempt, fate, around.scheduler.now_us, text)
                around.trace.note(client.place, "insertRowInBatch", attempt.number, fate.value, text)
            elif not isinstance(status, Exception) and status.statusType.code == StatusCode.SUCCESS_STATUS:
                around.fault(f"25: a row of {client.place} without a value was acknowledged")


def _settle(end: Pending[None], _: object, error: Exception | None) -> None:
    if error is not None:
        raise error
    end.resolve(None)


class CrowdWorld(SpreadWorld):
    """Each client sometimes lets a crowd write, among all faults and while databases spread."""

    def _operations_of(self, client: Client) -> list[tuple[Callable[[], Awaitable[object]], int]]:
        return [*super()._operations_of(client), (Crowd(self, f"{client.place}-crowd").burst, 2)]


def fault_of_crowds(seed: int) -> str | None:
    """What is wrong after crowds wrote to a database in two groups, without any faults."""
    scene = SpreadScene(seed=f"crowd/{seed}", devices=4, series=2, times=2).boot()
    try:
        scene.sql(f"CREATE DATABASE {scene.database} WITH DATA_REGION_GROUP_NUM=2")
        crowd = Crowd(scene, "crowd")
        for _ in range(12):
            scene.do(lambda _: crowd.burst())
        scene.serve()
        scene.judge()
        scene.run_ms(1)
    except (AssertionError, Violated) as fault:
        return str(fault)
    return None
