"""Which clock counts for TTLs and continuous queries."""

from types import SimpleNamespace
from typing import Any

import pytest

from iotdb_cluster.cluster.controllers.clocks.agreed_time import agreed_time_ns
from iotdb_cluster.errors import NoLeader, Unreachable
from iotdb_cluster.pending import drive
from iotdb_cluster.types.identity import Node, NodeId
from tests.nodes.clocks import HandClock

HERE_MS = 1_000_000
NODES = [Node(f"10.0.0.{number}", 9003, NodeId(number), 40010) for number in range(1, 6)]


def agreed_ms(*others: int | None, joining: int = 0) -> int:
    """The agreed time if the other nodes have these clocks; None is a node that does not answer."""
    times = dict(zip([node.ip for node in NODES[1:]], others, strict=False))

    async def introduce(ip: str, meta_port: int, timeout_ms: int) -> Any:
        if times.get(ip) is None:
            raise Unreachable(f"{ip} does not answer")
        return SimpleNamespace(time_ms=times[ip])

    settings = SimpleNamespace(election_timeout_max_ms=1_000)
    context: Any = SimpleNamespace(
        me=NODES[0], clock=HandClock(), settings=settings, peers=SimpleNamespace(introduce=introduce)
    )
    members = NODES[: 1 + len(others)]
    state = SimpleNamespace(table=SimpleNamespace(nodes=members), nodes=NODES[: len(members) + joining])
    cluster: Any = SimpleNamespace(state=state, ready_table=lambda: state.table)
    return drive(agreed_time_ns(context, cluster), HandClock()) // 1_000_000


@pytest.mark.parametrize(
    ("others", "expected"),
    [
        ((), HERE_MS),
        ((5,), 5),
        ((HERE_MS + 9,), HERE_MS),
        ((5, HERE_MS + 9), HERE_MS),
        ((5, 7), 7),
        ((HERE_MS + 9, HERE_MS + 7), HERE_MS + 7),
        ((5, None), 5),
    ],
)
def test_the_clock_in_the_middle_counts(others: tuple[int | None, ...], expected: int) -> None:
    assert expected == agreed_ms(*others)


@pytest.mark.parametrize("others", [(None,), (None, None), (5, None, None)])
def test_a_majority_has_to_tell_the_time(others: tuple[int | None, ...]) -> None:
    with pytest.raises(NoLeader, match="told the time"):
        agreed_ms(*others)


def test_a_node_that_died_while_it_joined_does_not_count() -> None:
    assert HERE_MS == agreed_ms(joining=1)
    assert 5 == agreed_ms(5, None, joining=1)
