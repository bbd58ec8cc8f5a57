"""Runs several real commands at once against an edge and a centre, and interleaves their single calls.

Each *actor* is an ordinary function in a thread of its own. Only one thread runs at a time, and the seed decides which,
so a story is the same each time. An actor gives up its turn whenever it waits: for a response, or for some time.
"""

import io
from contextlib import ExitStack, contextmanager, nullcontext, redirect_stderr, redirect_stdout
from functools import partial
from threading import Semaphore, Thread
from unittest.mock import patch

from iotdb_cluster.apps.copying.calls import ClusterCalls
from iotdb_cluster.cli import backup_commands, rename_command
from iotdb_cluster.client.connections import logins
from iotdb_cluster.client.connections.failover import Failover
from iotdb_cluster.client.connections.logins import Account
from iotdb_cluster.cluster.replication.group_client import GroupClient
from iotdb_cluster.pending import Pending
from iotdb_cluster.types.devices import STRONG_READS
from iotdb_cluster.types.dialect import SqlDialect
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.real_clients import SimulatedClient
from tests.sim.cluster.rename_scene import name_of_call
from tests.sim.cluster.two_sites import TwoSites

LIMIT_S = 1_800
"""All actors must have ended after so much virtual time."""
_TICK_S = 0.005


class Actor:
    def __init__(self, work, longest_pause_s):
        self.longest_pause_s = longest_pause_s
        """Before some of its calls, the actor is held up for at most so long."""
        self.before_call = lambda name: None
        """Gets the name of each call, or of its action. It may wait, or raise `Killed`."""
        self.wakes_at_s = 0.0
        self.answers = None
        """The list in which the response arrives, while the actor waits for one."""
        self.is_done = False
        self.error = None
        self.work = work
        self.turn = Semaphore(0)


class Stage(TwoSites):
    def __init__(self, edge, centre, random):
        self.random = random
        self.actor = None
        """The actor that has the turn."""
        self.output = io.StringIO()
        self._actors = []
        self._main_turn = Semaphore(0)
        self._is_over = False
        super().__init__(edge, centre)

    def play(self, actors):
        """Run the actors until all have ended, and raise the error of the first one that fails."""
        self._actors = actors
        threads = [Thread(target=self._live, args=(actor,)) for actor in actors]
        ends_at_s = self.timer.now_s() + LIMIT_S
        with self._patched():
            for thread in threads:
                thread.start()
            try:
                while living := [actor for actor in actors if not actor.is_done]:
                    assert self.timer.now_s() < ends_at_s, f"{living[0].work} does not end"
                    self._take_turn(living)
            finally:
                self._is_over = True
                for actor, thread in zip(actors, threads, strict=True):
                    actor.turn.release()
                    thread.join()
                self._is_over = False
                self.actor = None

    def sleep(self, seconds):
        if self.actor is None:
            super().sleep(seconds)
        else:
            self.actor.wakes_at_s = self.timer.now_s() + seconds
            self._give_turn()

    def before_call(self, name):
        actor = self.actor
        actor.before_call(name)
        if self.random.random() < 0.15:
            self.sleep(actor.longest_pause_s * self.random.random() ** 3)

    def wait_for(self, answers):
        self.actor.answers = answers
        self._give_turn()

    def _take_turn(self, living):
        now_s = self.timer.now_s()
        ready = [each for each in living if each.answers or (each.answers is None and each.wakes_at_s <= now_s + 1e-6)]
        if not ready:
            super().sleep(min(each.wakes_at_s - now_s if each.answers is None else _TICK_S for each in living))
            return
        actor = self.random.choice(ready)
        actor.answers = None
        self.actor = actor
        actor.turn.release()
        self._main_turn.acquire()
        self.actor = None
        if actor.error is not None:
            raise actor.error

    def _give_turn(self):
        actor = self.actor
        if not self._is_over:
            self._main_turn.release()
            actor.turn.acquire()
        if self._is_over:
            self.actor = actor
            raise SystemExit

    def _live(self, actor):
        actor.turn.acquire()
        try:
            if not self._is_over:
                actor.work()
        except BaseException as error:  # noqa: BLE001 - the main thread raises it
            actor.error = error
        actor.is_done = True
        if not self._is_over:
            self._main_turn.release()

    def _connected(self):
        # Patches that several threads enter and leave would not nest.
        return nullcontext()

    @contextmanager
    def _patched(self):
        stage = self

        class Calls(ClusterCalls):
            def pause(self, seconds):
                stage.sleep(seconds)

        @contextmanager
        def administrator_calls(_, user, password):
            strong = {STRONG_READS: "true"}
            account = Account(user, password, "UTC", SqlDialect.V2020, tls=None, configuration=strong)
            yield Calls([(node.host, CLIENT_PORT) for node in self.edge.nodes], account)

        failover = partial(Failover, now_s=self.timer.now_s, pause=lambda seconds: self.sleep(0.25))
        with ExitStack() as stack:
            stack.enter_context(patch.object(logins, "Failover", failover))
            stack.enter_context(patch.object(logins, "ThriftClient", partial(_Client, self)))
            stack.enter_context(patch.object(GroupClient, "leader", self._held_up(GroupClient.leader)))
            for module in (backup_commands, rename_command):
                stack.enter_context(patch.object(module, "administrator_calls", administrator_calls))
            stack.enter_context(redirect_stdout(self.output))
            stack.enter_context(redirect_stderr(self.output))
            yield

    def _held_up(self, propose):
        """Delay some proposals of the edge's nodes, so that others can act between the steps of one request."""

        async def held_up(client, *arguments, **options):
            is_of_edge = any(client._context is node.node.context for node in self.edge.nodes)
            if is_of_edge and self.random.random() < 0.1:
                resumed = Pending()
                self.edge.scheduler.after(round(2e6 * self.random.random() ** 3), lambda: resumed.resolve(None))
                await resumed
            return await propose(client, *arguments, **options)

        return held_up


class _Client(SimulatedClient):
    """Lets the other actors run while it waits for a response."""

    def __init__(self, stage, address, service, **_):
        self._stage = stage
        name = address[0]
        site = stage.centre if name.startswith("centre") else stage.edge
        host = site.nodes[int(name[-1])].host if name.startswith(("edge", "centre")) else name
        super().__init__(site, (host, CLIENT_PORT), service)

    def exchange(self, method, arguments, timeout_ms):
        answers = []
        self._stage.before_call(name_of_call(method, arguments))
        self._connection.call(method, tuple(arguments), max(1, timeout_ms), answers.append)
        self._stage.wait_for(answers)
        return answers[0]
