"""Invariant 40: a change of accounts takes effect at every node, however far that node lags.

Each user has one life: it is created, gets a grant, and is shut out in one of several ways. So the times of these steps
are enough to judge any request of that user. If the outcome of a step is unknown, the user's life ends there.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import inf
from random import Random
from typing import Any

from iotdb_cluster.errors import StatusCode
from iotdb_cluster.pending import Pending
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.types.dialect import ENDS_WITH_PASSWORD
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.nemesis import Ending, Nemesis
from tests.sim.cluster.node import SimNode
from tests.sim.cluster.scheduler import MS
from tests.sim.cluster.spreading import OWN_CLIENT
from tests.sim.cluster.world import World

DATABASE = "root.guarded"
DEVICE = f"{DATABASE}.d"
PASSWORD = "first"
WRITE_GRACE_US = 5_000 * MS
"""How long after a change a node may still accept the writes that it forbids."""

SHUT_OUTS = {
    "drop": "DROP USER {name}",
    "revoke": f"REVOKE ROLE {{name}}s PRIVILEGES ALL ON {DATABASE}",
    "role": "REVOKE {name}s FROM {name}",
    "password": "ALTER USER {name} SET PASSWORD 'second'",
}

_OpenSession = STRUCTS["TSOpenSessionReq"].make
_Execute = STRUCTS["TSExecuteStatementReq"].make
_ExecuteBatch = STRUCTS["TSExecuteBatchStatementReq"].make
_Insert = STRUCTS["TSInsertReq"].make
_InsertRows = STRUCTS["TSInsertInBatchReq"].make
_DeleteData = STRUCTS["TSDeleteDataReq"].make
_INSERT = f"INSERT INTO {DEVICE}(timestamp, s) VALUES (1, 1.5)"

Request = Callable[[int], tuple[str, Any]]
"""Returns the method and its argument for a session id."""


def _sql(text: str) -> Request:
    return lambda session: ("executeStatement", _Execute(session, text, 1))


WRITES: dict[str, Request] = {
    "row": lambda session: ("insert", _Insert(session, DEVICE, ["s"], ["1.5"], 1)),
    "rows": lambda session: ("insertRowInBatch", _InsertRows(session, [DEVICE], [["s"]], [["1.5"]], [1])),
    "INSERT": _sql(_INSERT),
    "batch": lambda session: ("executeBatchStatement", _ExecuteBatch(session, [_INSERT])),
}
REQUESTS: dict[str, Request] = {
    **WRITES,
    "SELECT": _sql(f"SELECT s FROM {DEVICE}"),
    "DELETE": _sql(f"DELETE FROM {DEVICE}.s WHERE time <= 0"),
    "deletion": lambda session: ("deleteData", _DeleteData(session, [f"{DEVICE}.s"], 0)),
    "ALTER": _sql(f"ALTER TIMESERIES {DEVICE}.s UPSERT TAGS(unit=bar)"),
}
_REFUSALS = (StatusCode.NO_PERMISSION_ERROR, StatusCode.WRONG_LOGIN_PASSWORD_ERROR, StatusCode.NOT_LOGIN_ERROR)


@dataclass
class User:
    name: str
    shut_out: str
    """A key of `SHUT_OUTS`."""
    granted_us: float = inf
    """When the grant was acknowledged."""
    shutting_us: float = inf
    shut_us: float = inf
    """When the statement that shuts the user out was sent, and when it was acknowledged."""


class Administrator:
    """Takes users through their lives. Each method returns whether its step was acknowledged."""

    def __init__(self, world: World) -> None:
        self._scheduler = world.scheduler
        self.client = world.connect_client("administrator", Random(f"{world.seed}/administrator"))
        self.client.configuration = OWN_CLIENT

    async def create(self, user: User) -> bool:
        name = user.name
        role = f"CREATE ROLE {name}s", f"GRANT ROLE {name}s PRIVILEGES ALL ON {DATABASE}"
        return await self._run(_INSERT, f"CREATE USER {name} '{PASSWORD}'", *role)

    async def grant(self, user: User) -> bool:
        if is_done := await self._run(f"GRANT {user.name}s TO {user.name}"):
            user.granted_us = self._scheduler.now_us
        return is_done

    async def shut_out(self, user: User) -> bool:
        user.shutting_us = self._scheduler.now_us
        if is_done := await self._run(SHUT_OUTS[user.shut_out].format(name=user.name)):
            user.shut_us = self._scheduler.now_us
        return is_done

    async def _run(self, *statements: str) -> bool:
        for text in statements:
            answer = await self.client.call_with_session("executeStatement", lambda at, t=text: (_Execute(at, t, 1),))
            self.client.around.trace.note("administrator", text, _code_of(answer))
            if _code_of(answer) != StatusCode.SUCCESS_STATUS:
                self.client.hang_up()
                return False
        return True


class Visitor:
    """A connection of a user to one node, whose responses are judged. A gateway's session ends with its password."""

    def __init__(self, world: World, user: User, host: str, *, is_gateway: bool) -> None:
        self._world, self._user, self._host, self._is_gateway = world, user, host, is_gateway
        name = f"visitor{world.network.next_number()}"
        self.client = world.connect_client(name, Random(f"{world.seed}/{name}"))
        self._connection = self.client.caller.connect(host, CLIENT_PORT, "ClientExtension")
        self._session: int | None = None
        self._login_sent_us = 0

    async def log_in(self) -> int:
        """Open a new session, and return the status code."""
        self.leave()
        self._connection = self.client.caller.connect(self._host, CLIENT_PORT, "ClientExtension")
        configuration = OWN_CLIENT | ({ENDS_WITH_PASSWORD: "true"} if self._is_gateway else {})
        self._login_sent_us = self._world.scheduler.now_us
        answer = await self._call("openSession", _OpenSession(0, self._user.name, PASSWORD, configuration))
        code = _code_of(answer)
        self._session = answer.sessionId if code == StatusCode.SUCCESS_STATUS else None
        self._judge_refusal("login", self._login_sent_us, code)
        return code

    async def send(self, kind: str) -> int:
        """Send one of `REQUESTS`, after a login if there is no session, and return the status code."""
        if self._session is None and (code := await self.log_in()) != StatusCode.SUCCESS_STATUS:
            return code
        sent_us = self._world.scheduler.now_us
        answer = await self._call(*REQUESTS[kind](self._session))
        code = _code_of(answer)
        if kind == "SELECT" and code == StatusCode.SUCCESS_STATUS and not answer.columns:
            code = StatusCode.NO_PERMISSION_ERROR  # The series is hidden.
        self._world.trace.note(self.client.place, self._user.name, kind, self._host, code)
        if code == StatusCode.SUCCESS_STATUS:
            self._judge_success(kind, sent_us)
        self._judge_refusal(kind, sent_us, code)
        if isinstance(answer, Exception) or code == StatusCode.NOT_LOGIN_ERROR:
            self.leave()
        return code

    async def call(self, method: str, arguments: Callable[[int], tuple[Any, ...]]) -> Any:
        """Make any call in the open session, without a judgement. Return its response or its error."""
        return await self._call(method, *arguments(self._session))

    def leave(self) -> None:
        self._connection.close()
        self._session = None

    def _judge_success(self, kind: str, sent_us: int) -> None:
        user = self._user
        is_late_login = self._login_sent_us > user.shut_us
        if user.shut_out == "password" and not (self._is_gateway or is_late_login):
            return  # Open sessions stay.
        grace_us = WRITE_GRACE_US if kind in WRITES and not is_late_login else 0
        if sent_us > user.shut_us + grace_us:
            late_ms = (sent_us - user.shut_us) // MS
            self._world.violated(f"40: {self._host} accepts a {kind} of {user.name} {late_ms} ms after {user.shut_out}")

    def _judge_refusal(self, kind: str, sent_us: int, code: int) -> None:
        user = self._user
        if code in _REFUSALS and user.granted_us < sent_us and self._world.scheduler.now_us < user.shutting_us:
            self._world.violated(f"40: {self._host} refuses a {kind} of {user.name} with {code} after the grant")

    async def _call(self, method: str, *arguments: Any) -> Any:
        answer: Pending[Any] = Pending()
        self._connection.call(method, arguments, self.client.around.call_timeout_ms, answer.resolve)
        return await answer


def _code_of(answer: Any) -> int:
    if isinstance(answer, Exception):
        return StatusCode.TIME_OUT
    status = answer.statusList[0] if hasattr(answer, "statusList") else getattr(answer, "status", answer)
    number, _, _ = (status.statusType.message or "").partition(": statement ")
    # A batch has the code of its failed statement in the message.
    return int(number) if number.isdigit() else status.statusType.code


def block_meta_port(node: SimNode, *, is_blocked: bool = True) -> None:
    """Refuse all calls to the meta port of a running node, as a firewall would. A restart ends that."""
    if node.is_alive:
        node.endpoint(node.settings.local_meta_port).is_closed = is_blocked or node.is_stopping


class AccessWorld(World):
    """Users come and go among the usual faults, and each of them keeps sending requests to every node."""

    def __init__(self, seed: str, show: Callable[[str], None] | None = None) -> None:
        super().__init__(seed, show)
        self._administrator = Administrator(self)
        self._is_fighting = False
        self.nemesis.add_faults([(self._blocked_meta_port, 6)])

    def _blocked_meta_port(self, nemesis: Nemesis) -> Ending:
        node = self._administrator.client.random.choice(self.nodes)
        self.trace.note("nemesis", "blocks the meta port of", node.place)
        block_meta_port(node)
        return lambda: block_meta_port(node, is_blocked=False)

    def fight(self) -> None:
        self._is_fighting = True
        self._busy_clients += 1
        self._administrator.client.run(self._administer(), self._client_done)
        super().fight()
        self._is_fighting = False
        # The later phases choose their own faults, and know nothing of this one.
        self._unblock(self.nodes)

    def _unblock(self, nodes: Sequence[SimNode]) -> None:
        for node in nodes:
            block_meta_port(node, is_blocked=False)

    async def _administer(self) -> None:
        administrator, client = self._administrator, self._administrator.client
        while self._is_fighting:
            user = User(f"user{self.network.next_number()}", client.random.choice(list(SHUT_OUTS)))
            if await administrator.create(user):
                for host in self.hosts:
                    visitor = Visitor(self, user, host, is_gateway=client.random.random() < 0.5)
                    self._busy_clients += 1
                    visitor.client.run(self._visit(visitor), self._client_done)
                await client.sleep(client.random.randint(0, self.short_ms))
                if await administrator.grant(user):
                    await client.sleep(client.random.randint(0, 3 * self.short_ms))
                    await administrator.shut_out(user)
            await client.sleep(client.random.randint(self.short_ms, 4 * self.short_ms))
        client.hang_up()

    async def _visit(self, visitor: Visitor) -> None:
        """Send requests, at first often, and then up to well beyond the grace of writes."""
        random = visitor.client.random
        for pause_ms in (*[self.short_ms // 2] * 12, *[WRITE_GRACE_US // MS] * 3):
            if not self._is_fighting:
                break
            await visitor.send(random.choice(list(REQUESTS)))
            await visitor.client.sleep(random.randint(0, pause_ms) if self._is_fighting else 0)
        visitor.leave()
