"""The interpreter lock changes hands quickly beside a query, but not among writers alone."""

import sys
import threading

import pytest

from bench import writers
from iotdb_cluster.client.session import Session
from iotdb_cluster.protocol.rpc import dispatch
from iotdb_cluster.protocol.rpc.dispatch import Service
from iotdb_cluster.system import switch_interval
from iotdb_cluster.system.switch_interval import SHORT_INTERVAL_S, USUAL_INTERVAL_S
from tests.nodes.rig import one_node


def test_the_interval_is_short_until_the_last_query_has_ended(monkeypatch):
    intervals = {}
    monkeypatch.setattr(
        sys, "setswitchinterval", lambda seconds: intervals.setdefault(threading.get_ident(), []).append(seconds)
    )
    short_interval = switch_interval._ShortInterval()
    with short_interval:
        with short_interval:
            pass
        assert [SHORT_INTERVAL_S] == intervals[threading.get_ident()]
    assert [SHORT_INTERVAL_S, USUAL_INTERVAL_S] == intervals[threading.get_ident()]


@pytest.mark.slow
def test_only_calls_that_are_no_writes_shorten_the_interval(tmp_path, monkeypatch):
    """The interval belongs to the whole process, in which other nodes may run. So each thread notes its own wish."""
    begin, is_short, own = Service.begin, {}, threading.local()

    class NotedInterval:
        def __enter__(self):
            own.is_short = True

        def __exit__(self, *_):
            own.is_short = False

    def noting(self, call, *more):
        is_short[call.method] = getattr(own, "is_short", False)
        return begin(self, call, *more)

    with one_node(tmp_path) as node, Session([node.client_address], dialect="current") as session:
        assert switch_interval.SHORT_INTERVAL is dispatch.SHORT_INTERVAL
        monkeypatch.setattr(dispatch, "SHORT_INTERVAL", NotedInterval())
        monkeypatch.setattr(Service, "begin", noting)
        next(writers.single_rows(node.client_address[1], "plant"))
        next(writers.tablets(node.client_address[1], "plant", is_current=True))
        assert 2 == len(list(session.query("SELECT LAST s0 FROM root.plant.*")))
    assert (False, False, True) == (is_short["insert"], is_short["insertTablet"], is_short["query"])
