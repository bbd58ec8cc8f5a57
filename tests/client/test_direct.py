"""Rows that go straight to the node that leads them, and what becomes of them where that does not work."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pyarrow as pa
import pytest

from iotdb_cluster.client import logins
from iotdb_cluster.client.logins import Routes
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import Busy
from iotdb_cluster.rpc.listener import ThriftServer
from iotdb_cluster.types.identity import Node, NodeId
from iotdb_cluster.types.report import GroupReport, Report
from iotdb_cluster.wire.idl import STRUCTS
from tests.client.rig import ClientPort, client_ports, status
from tests.rpc.rig import serving

NOT_LED_HERE = 702


def report(number: int, leads: dict[str, int], *, term: int = 1) -> Report:
    """What node `number` says when each database has a group of its own, led by a node in `term`."""
    headers = {database: NodeId(100 + at) for at, database in enumerate(sorted(leads))}
    return Report(
        node=Node("127.0.0.1", 9000 + number, NodeId(number), 40000 + number),
        client_port=55560,
        pid=1,
        blind=False,
        version="1",
        cluster_name="c",
        cluster_id="00",
        table_version=1,
        groups=tuple(
            GroupReport(headers[database], "follower", NodeId(leader), term, 1, 1, 1)
            for database, leader in leads.items()
        ),
        storage_groups=headers,
    )


@contextmanager
def knowing_ports(leads: dict[str, int], count: int = 3) -> Iterator[tuple[list[ClientPort], list[ThriftServer]]]:
    """Client ports of nodes 0, 1, ... that say who leads what."""
    ports = [ClientPort() for _ in range(count)]

    def tables(number: int) -> dict[str, Callable[..., Any]]:
        said = report(number, leads).to_json()
        return {**ports[number].table(), "report": lambda session, c: STRUCTS["NodeReport"].make(json=said)}

    with _all([tables(number) for number in range(count)]) as servers:
        yield ports, servers


@contextmanager
def _all(tables: list[Any]) -> Iterator[list[ThriftServer]]:
    if not tables:
        yield []
        return
    with serving(tables[0], service="ClientExtension") as first, _all(tables[1:]) as rest:
        yield [first, *rest]


def inserted(ports: list[ClientPort]) -> list[list[str]]:
    """The devices whose rows each port was sent."""
    return [[what.deviceId for method, what in port.calls if method.startswith("insert")] for port in ports]


def test_rows_and_tablets_go_to_the_node_that_leads_their_database() -> None:
    with knowing_ports({"root.a": 1, "root.b": 2}) as (ports, servers):
        with Session([server.address for server in servers], direct=True) as session:
            session.insert_row("root.a.d", 1, ["s"], [1])
            session.insert_tablet("root.b.x.y", ["s"], ["DOUBLE"], [1], [[1.5]])
            session.insert_row("root.unknown.d", 1, ["s"], [1])
        assert [["root.unknown.d"], ["root.a.d"], ["root.b.x.y"]] == inserted(ports)
        assert [set()] * 3 == [port.sessions for port in ports], "every session was closed"


def test_a_table_goes_to_the_node_that_leads_its_device() -> None:
    with knowing_ports({"root.a": 1}) as (ports, servers):
        with Session([server.address for server in servers], direct=True) as session:
            session.insert_tablet("root.a.d", pa.table({"time": [1], "s": [1]}))
        assert [0, 1, 0] == [len(port.calls) for port in ports]


def test_without_direct_all_calls_go_to_one_node() -> None:
    with knowing_ports({"root.a": 1}) as (ports, servers):
        with Session([server.address for server in servers], direct=False) as session:
            session.insert_row("root.a.d", 1, ["s"], [1])
        assert [["root.a.d"], [], []] == inserted(ports)


def test_a_node_that_refuses_without_effect_is_followed_by_the_others() -> None:
    with knowing_ports({"root.a": 1}) as (ports, servers):
        ports[1].answers = [status(NOT_LED_HERE)]
        with Session([server.address for server in servers], direct=True) as session:
            session.insert_row("root.a.d", 1, ["s"], [1])
        assert [["root.a.d"], ["root.a.d"], []] == inserted(ports)


def test_servers_that_do_not_say_who_leads_are_used_as_ever() -> None:
    with client_ports(2) as (ports, servers):
        with Session([server.address for server in servers], direct=True) as session:
            session.insert_row("root.a.d", 1, ["s"], [1])
        assert [["root.a.d"], []] == inserted(ports)


def test_a_node_that_does_not_answer_is_not_asked_at_each_refresh(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = [1000.0]
    monkeypatch.setattr(logins, "monotonic", lambda: now_s[0])
    asked: list[float] = []

    def refused(session: int, connection: Any) -> Any:
        asked.append(now_s[0])
        raise Busy("try again")

    silent = {**ClientPort().table(), "report": refused}
    with (
        knowing_ports({"root.a": 1}, 2) as (_, servers),
        serving(silent, service="ClientExtension") as last,
        Session([*(server.address for server in servers), last.address], direct=True) as session,
    ):
        for now_s[0] in range(1000, 1100, 11):
            session.insert_row("root.a.d", 1, ["s"], [1])
    assert [1000, 1066] == asked


def test_the_latest_term_says_who_leads() -> None:
    old, new = ("127.0.0.1", 1), ("127.0.0.1", 2)
    routes = Routes({old: report(1, {"root.a": 1}, term=3), new: report(2, {"root.a": 2}, term=4)})
    assert new == routes.leader_of("root.a.d")
    assert routes.leader_of("root.ab.d") is None


def test_a_leader_whose_address_was_not_given_is_no_way() -> None:
    assert Routes({("127.0.0.1", 1): report(1, {"root.a": 7})}).leader_of("root.a.d") is None
