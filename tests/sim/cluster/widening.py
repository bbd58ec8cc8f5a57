"""A world in which series are widened while a collector writes them, and while their database moves."""

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random
from typing import Any

from iotdb_cluster.errors import StatusCode
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.types.schema import DataType
from tests.sim.cluster.clients import NO_EFFECT, Client, packed
from tests.sim.cluster.growth import MovingWorld
from tests.sim.cluster.spreading import OWN_CLIENT

DATABASE = "root.widening"
SHARE_OF_LARGE = 0.15
"""Of the integers, so many are odd and beyond 2^53."""
LONGEST_BURST = 6

_Execute = STRUCTS["TSExecuteStatementReq"].make
_InsertBatch = STRUCTS["TSBatchInsertionReq"].make
_PASSING = {*NO_EFFECT, StatusCode.TIME_OUT, StatusCode.NOT_LOGIN_ERROR}


@dataclass
class _Series:
    """Each time is written once, so a read must have each acknowledged point, and only points that were sent."""

    device: str
    name: str
    """No other device has it. With two types, other clients could not select all series with ALIGN BY DEVICE."""
    sent: dict[int, int] = field(default_factory=dict)
    acknowledged: set[int] = field(default_factory=set)
    is_widened: bool = False


class WideningWorld(MovingWorld):
    """Each series gets a few tablets of INT64. After the first one, a second client begins to make it DOUBLE."""

    def __init__(self, seed: str, show: Callable[[str], None] | None = None) -> None:
        super().__init__(seed, show)
        self.series: list[_Series] = []
        self._is_fighting = False
        self._collector = self._own_client("collector")
        self._fitter = self._own_client("fitter")
        self._is_altering = False

    def _own_client(self, name: str) -> Client:
        client = self.connect_client(name, Random(f"{self.seed}/{name}"))
        client.configuration = OWN_CLIENT
        return client

    def _choose_releases(self, random: Random) -> None:
        """All nodes have this release, because an earlier format refuses each widening."""

    def fight(self) -> None:
        self._is_fighting = True
        self._busy_clients += 1
        self._collector.run(self._collect(), self._client_done)
        super().fight()
        self._is_fighting = False

    def read_widely(self) -> None:
        super().read_widely()
        problems: list[str] = []

        async def read_all() -> None:
            for series in self.series:
                if not await self._check(series):
                    problems.append(f"30: {series.device} cannot be read")

        with self.clients_at(self.members()[0][0]):
            self._finish(self._collector, read_all, problems)

    async def _collect(self) -> None:
        random = self._collector.random
        while self._is_fighting:
            series = _Series(f"{DATABASE}.w{len(self.series)}", f"level{len(self.series)}")
            self.series.append(series)
            await self._write(series)
            if not self._is_altering:
                self._is_altering = True
                self._busy_clients += 1
                self._fitter.run(self._widen(series), self._client_done)
            for _ in range(random.randint(1, LONGEST_BURST)):
                await random.choice((self._write, self._write, self._check))(series)
            await self._collector.sleep(random.randint(0, self.short_ms // 2))

    async def _write(self, series: _Series) -> None:
        time = len(series.sent)
        is_large = self._collector.random.random() < SHARE_OF_LARGE
        value = series.sent[time] = 2**53 + 2 * time + 1 if is_large else time
        tablet = (
            [series.name],
            packed(DataType.INT64, [value]),
            packed(DataType.INT64, [time]),
            [int(DataType.INT64)],
            1,
        )
        answer = await self._collector.call_with_session(
            "insertBatch", lambda session: (_InsertBatch(session, series.device, *tablet),)
        )
        code = _code_of(answer)
        self.trace.note("collector", series.device, time, value, code)
        if code == StatusCode.SUCCESS_STATUS:
            series.acknowledged.add(time)
        elif code not in _PASSING and not is_large:
            self.violated(f"{series.device} refuses a tablet of its old type: {answer}")

    async def _widen(self, series: _Series) -> None:
        text = f"ALTER TIMESERIES {series.device}.{series.name} SET DATA TYPE DOUBLE"
        answer = await self._fitter.call_with_session(
            "executeUpdateStatement", lambda session: (_Execute(session, text, 1),)
        )
        self.trace.note("fitter", text, _code_of(answer))
        series.is_widened = _code_of(answer) == StatusCode.SUCCESS_STATUS
        self._is_altering = False

    async def _check(self, series: _Series) -> bool:
        """False if the read was not answered. Python compares an integer with a float exactly."""
        was_widened = series.is_widened
        table = await self._collector.query(f"SELECT {series.name} FROM {series.device}")
        if table is None:
            return False
        points = {time: value for time, (value,) in table.rows}
        if not (series.acknowledged <= points.keys() and points.items() <= series.sent.items()):
            self.violated(f"a point is lost or rounded: {series} reads {points}")
        if was_widened and int in map(type, points.values()):
            self.violated(f"{series.device} has its old type again")
        return True


def _code_of(answer: Any) -> int:
    return StatusCode.TIME_OUT if isinstance(answer, Exception) else answer.status.statusType.code
