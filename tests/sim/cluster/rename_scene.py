"""A scene in which the real command `rename` runs against simulated nodes, and things happen between its calls."""

import io
from collections.abc import Callable
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import NamedTuple
from unittest.mock import patch

import typer

from iotdb_cluster.apps.copying.calls import ClusterCalls
from iotdb_cluster.cli import rename_command
from iotdb_cluster.client.connections.logins import Account
from iotdb_cluster.errors import ClusterError
from iotdb_cluster.protocol.payloads.periods import decode_message
from iotdb_cluster.protocol.payloads.renames import RenameRequest
from iotdb_cluster.types.devices import STRONG_READS
from iotdb_cluster.types.dialect import SqlDialect
from tests.sim.cluster.clients import CLIENT_PORT
from tests.sim.cluster.query_scene import QueryScene
from tests.sim.cluster.real_clients import SimulatedClient, real_clients_in


class Killed(BaseException):
    """Ends the command as SIGKILL would: it cleans nothing up."""


class Outcome(NamedTuple):
    status: int
    output: str


KILLED = -9


def name_of_call(method, arguments):
    return decode_message(RenameRequest, arguments[1]).action.name if method == "renameStep" else method


def run_rename(scene, old, new, *, before_call: Callable[[str], None] = lambda call: None, user="root", **options):
    """Run the command. `before_call` gets the name of each call, or of its action, and may raise `Killed`."""

    class Calls(ClusterCalls):
        def pause(self, seconds):
            scene.run_ms(int(1_000 * seconds))

    @contextmanager
    def administrator_calls(_, user, password):
        addresses = [(node.host, CLIENT_PORT) for node in scene.nodes if node.is_alive and not node.may_be_removed]
        strong = {STRONG_READS: "true"}
        yield Calls(addresses, Account(user, password, "UTC", SqlDialect.V2020, tls=None, configuration=strong))

    def exchange(client, method, arguments, timeout_ms):
        before_call(name_of_call(method, arguments))
        return plain_exchange(client, method, arguments, timeout_ms)

    plain_exchange, output = SimulatedClient.exchange, io.StringIO()
    with (
        real_clients_in(scene),
        patch.object(rename_command, "administrator_calls", administrator_calls),
        patch.object(SimulatedClient, "exchange", exchange),
        redirect_stdout(output),
        redirect_stderr(output),
    ):
        try:
            rename_command.rename(old, new, user=user, **{"yes": True, **options})
            status = 0
        except Killed:
            status = KILLED
        except typer.Exit as ending:
            status = ending.exit_code
        except ClusterError as error:
            print(error)
            status = 1
    return Outcome(status, output.getvalue())


class RenameScene(QueryScene):
    def run(self, *statements):
        for statement in statements:
            self.sql(statement)

    def rename(self, old, new, **options):
        """Run the command, which must succeed, and return its output."""
        status, output = run_rename(self, old, new, **options)
        assert status == 0, output
        return output

    def refusal(self, old, new, **options):
        """Run the command, which must refuse and change nothing, and return its output."""
        before = self.schema(), self.rows("SHOW ALL TTL"), self.rows("SHOW DATABASES")
        status, output = run_rename(self, old, new, **options)
        assert status == 1, output
        assert before == (self.schema(), self.rows("SHOW ALL TTL"), self.rows("SHOW DATABASES"))
        return output

    def schema(self, pattern="root.**"):
        """The alias, type, tags and attributes of each series."""
        rows = self.rows(f"SHOW TIMESERIES {pattern}")
        return {row[1]: (row[2], row[4], row[7], row[8]) for row in rows}

    def ttls(self):
        return dict(self.leader().node.cluster.state.ttls.entries)


def at_call(name, action, occurrence=1):
    """Return a `before_call` that runs an action before one call of that name, or before each if `occurrence` is 0."""
    seen = 0

    def before_call(call):
        nonlocal seen
        seen += call == name
        if call == name and occurrence in (0, seen):
            action()

    return before_call


def kill():
    raise Killed
