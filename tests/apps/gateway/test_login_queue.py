"""Logins that need a hash leave most threads of the gateway to the clients whose passwords are known."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager

import anyio
import pytest

from iotdb_cluster.apps.gateway import login_queue
from iotdb_cluster.apps.gateway.login_queue import (
    GUESSES_MAX_COUNT,
    RUNNING_MAX_COUNT,
    RUNNING_PER_CLIENT_MAX_COUNT,
    LoginQueue,
)
from iotdb_cluster.apps.gateway.sessions import Account
from iotdb_cluster.errors import Busy
from iotdb_cluster.server.requests import logins
from tests.apps.gateway.rig import gateway
from tests.nodes.rig import TIMEOUT_S, one_node, wait_for

RIGHT = Account("anna", "right")


class Rig:
    """Requests that never end by themselves."""

    def __init__(self, tasks):
        self.accepted, self.running, self.refused = {RIGHT}, [], []
        self.queue, self._tasks = LoginQueue(self.accepted.__contains__), tasks

    async def send(self, client, *accounts):
        async def request(account):
            try:
                async with self.queue.turn(client, account):
                    self.running.append((client, account))
                    await anyio.sleep_forever()
            except Busy:
                self.refused.append((client, account))

        for account in accounts:
            self._tasks.start_soon(request, account)
        await anyio.wait_all_tasks_blocked()


@asynccontextmanager
async def new_rig():
    with anyio.fail_after(TIMEOUT_S):
        async with anyio.create_task_group() as tasks:
            yield Rig(tasks)
            tasks.cancel_scope.cancel()


@pytest.fixture
def anyio_backend(monkeypatch):
    monkeypatch.setattr(login_queue, "WAIT_MAX_S", TIMEOUT_S)
    monkeypatch.setattr(login_queue, "POLL_S", 0.2)
    return "asyncio"


def guesses(count):
    return [Account("anna", f"guess {number}") for number in range(count)]


@pytest.mark.anyio
async def test_guesses_wait_while_known_logins_and_other_addresses_pass():
    async with new_rig() as rig:
        await rig.send("guesser", *guesses(50))
        assert RUNNING_PER_CLIENT_MAX_COUNT == len(rig.running)
        await rig.send("guesser", RIGHT, None)
        await rig.send("other", Account("bert", "new"))
        assert [RIGHT, None, Account("bert", "new")] == [account for _, account in rig.running[-3:]]


@pytest.mark.anyio
async def test_many_addresses_cannot_take_all_threads():
    async with new_rig() as rig:
        for number in range(10):
            await rig.send(f"guesser {number}", *guesses(3))
        assert RUNNING_MAX_COUNT == len(rig.running)


@pytest.mark.anyio
async def test_a_burst_with_one_password_runs_once_that_is_accepted():
    async with new_rig() as rig:
        new = Account("anna", "new")
        await rig.send("router", *[new] * 2 * GUESSES_MAX_COUNT)
        rig.accepted.add(new)
        while len(rig.running) < 2 * GUESSES_MAX_COUNT:
            await anyio.wait_all_tasks_blocked()
        assert [] == rig.refused


@pytest.mark.anyio
async def test_a_guesser_cannot_tell_the_right_password_by_its_speed_without_limit():
    async with new_rig() as rig:
        await rig.send("guesser", *guesses(RUNNING_PER_CLIENT_MAX_COUNT))
        await rig.send("guesser", *guesses(GUESSES_MAX_COUNT))
        await rig.send("guesser", RIGHT)
        await rig.send("other", RIGHT)
        assert ([("guesser", RIGHT)], ("other", RIGHT)) == (rig.refused, rig.running[-1])


@pytest.mark.anyio
async def test_a_login_that_gets_no_place_in_time_is_told_to_try_again(monkeypatch):
    async with new_rig() as rig:
        await rig.send("guesser", *guesses(RUNNING_PER_CLIENT_MAX_COUNT))
        monkeypatch.setattr(login_queue, "WAIT_MAX_S", 0)
        with pytest.raises(Busy, match="try again soon"):
            async with rig.queue.turn("guesser", Account("anna", "late")):
                pass


@pytest.mark.slow
def test_a_collector_writes_while_more_logins_hang_than_the_gateway_has_threads(tmp_path, monkeypatch):
    hashing, may_end = threading.Event(), threading.Event()

    def endless_hash(*_):
        hashing.set()
        may_end.wait(TIMEOUT_S)
        return False

    monkeypatch.setattr(logins, "DELAYS_MS", (0,))
    monkeypatch.setattr(login_queue, "WAIT_MAX_S", TIMEOUT_S)
    arrived, turn = [], LoginQueue.turn
    monkeypatch.setattr(LoginQueue, "turn", lambda *arguments: arrived.append(1) or turn(*arguments))
    with one_node(tmp_path) as node, gateway([node.client_address], threads=6) as http, ThreadPoolExecutor(12) as pool:
        assert 204 == http.post("/write", "press t=1", db="plant").status
        monkeypatch.setattr(logins, "matches_secret", endless_hash)
        flood = [pool.submit(http.post, "/write", headers={}, u="root", p=f"guess {number}") for number in range(12)]
        try:
            wait_for(lambda: hashing.is_set() and len(arrived) > len(flood), "the flood has arrived")
            assert 204 == http.post("/write", "press t=2", db="plant").status
            assert not any(each.done() for each in flood)
        finally:
            may_end.set()
        assert {each.result().status for each in flood} <= {401, 503}
