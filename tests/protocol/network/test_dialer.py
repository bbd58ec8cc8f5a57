"""Host names: slow and failing look-ups, changed addresses, and addresses that do not respond."""

import socket
import threading
from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from iotdb_cluster.errors import LookUpFailed
from iotdb_cluster.protocol.network import host_names
from iotdb_cluster.protocol.network.dialer import dial
from iotdb_cluster.protocol.network.host_names import host_name
from iotdb_cluster.protocol.rpc.listener import listen
from iotdb_cluster.types.identity import caller_ip
from iotdb_cluster.types.processes.child_environment import CONNECT_TO_VARIABLE
from tests.nodes.rig import wait_for

NAME = "db1.plant.test"
TIMEOUT_S = 30


class Resolver:
    """Knows only `NAME`, and responds only while `is_responding` is set."""

    def __init__(self):
        self.ips = ["127.0.0.1"]
        self.look_ups = 0
        self.is_responding = threading.Event()
        self.is_responding.set()
        self._real = socket.getaddrinfo

    def __call__(self, host, port, *more, **options):
        if host != NAME:
            return self._real(host, port, *more, **options)
        self.look_ups += 1
        assert self.is_responding.wait(TIMEOUT_S)
        if not self.ips:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return [result for ip in self.ips for result in self._real(ip, port, *more, **options)]


@pytest.fixture
def resolver(monkeypatch):
    made = Resolver()
    monkeypatch.setattr(socket, "getaddrinfo", made)
    monkeypatch.setattr(host_names, "FRESH_S", 0.0)
    yield made
    made.is_responding.set()
    host_name.cache_clear()


@pytest.fixture
def port():
    with listen(("127.0.0.1", 0), "test") as listener:
        yield listener.getsockname()[1]


def reached_ip(port):
    with dial((NAME, port), TIMEOUT_S) as sock:
        return sock.getpeername()[0]


def test_connections_do_not_wait_for_a_look_up_that_hangs_and_start_no_second_one(resolver, port):
    reached_ip(port)
    resolver.is_responding.clear()
    assert ["127.0.0.1"] * 5 == [reached_ip(port) for _ in range(5)]
    wait_for(lambda: resolver.look_ups >= 2, "the look-up has begun")
    assert 2 == resolver.look_ups


def test_the_last_good_address_outlives_the_name_servers(resolver, port):
    reached_ip(port)
    resolver.ips = []
    wait_for(lambda: reached_ip(port) and host_name(NAME).trouble, "a look-up has failed")
    assert "127.0.0.1" == reached_ip(port)
    assert "its last known address is used" in host_name(NAME).trouble


def test_a_failed_look_up_is_named_and_not_remembered(resolver, port):
    resolver.ips = []
    with pytest.raises(LookUpFailed, match=f"look-up of {NAME} has failed .Temporary failure.*name servers"):
        reached_ip(port)
    resolver.ips = ["127.0.0.1"]
    assert "127.0.0.1" == reached_ip(port)


def test_a_name_is_followed_although_its_old_address_still_responds(resolver, port):
    assert "127.0.0.1" == reached_ip(port)
    resolver.ips = ["127.0.0.2"]
    with listen(("127.0.0.2", port), "test"):
        wait_for(lambda: reached_ip(port) == "127.0.0.2", "the new address is used")


def test_after_a_long_pause_a_distant_name_server_is_awaited(resolver, port, monkeypatch):
    """A program that connects once an hour must not write to the machine that had the name an hour ago."""
    reached_ip(port)
    monkeypatch.setattr(host_names, "OLD_S", 0.0)
    monkeypatch.setattr(host_names, "OLD_WAIT_S", TIMEOUT_S)
    resolver.ips = ["127.0.0.2"]
    resolver.is_responding.clear()
    with listen(("127.0.0.2", port), "test"):
        threading.Timer(2 * host_names.REFRESH_WAIT_S, resolver.is_responding.set).start()
        assert "127.0.0.2" == reached_ip(port)


def test_an_address_that_drops_packets_is_overtaken_and_then_tried_last(resolver, port):
    resolver.ips = ["127.0.0.2", "127.0.0.1"]
    with ExitStack() as stack:
        # Linux drops the requests for a port whose backlog is full.
        stack.enter_context(socket.create_server(("127.0.0.2", port), backlog=0))
        stack.enter_context(socket.create_connection(("127.0.0.2", port)))
        assert "127.0.0.1" == reached_ip(port)
    assert ["127.0.0.1", "127.0.0.2"] == host_name(NAME).addresses(TIMEOUT_S)


def test_a_refusal_names_the_addresses_and_a_slow_look_up(resolver, port, monkeypatch):
    monkeypatch.setattr(host_names, "SLOW_S", 0.0)
    resolver.ips = ["127.0.0.3", "127.0.0.2"]
    with pytest.raises(ConnectionRefusedError, match=f"at 127.0.0.2, 127.0.0.3; the look-up of {NAME} took"):
        reached_ip(port)


def test_a_name_that_cannot_be_encoded_fails_like_an_unknown_one(port):
    with pytest.raises(LookUpFailed, match="no valid host name"):
        dial(("db1..test", port), TIMEOUT_S)


def test_a_program_that_is_exiting_can_still_connect(resolver, port, monkeypatch):
    thread = Mock(start=Mock(side_effect=RuntimeError("can't create new thread at interpreter shutdown")))
    monkeypatch.setattr(host_names, "threading", Mock(wraps=threading, Thread=lambda **_: thread))
    assert "127.0.0.1" == reached_ip(port)


def test_the_own_node_is_reached_without_a_look_up(resolver, port, monkeypatch):
    monkeypatch.setenv(CONNECT_TO_VARIABLE, f"{NAME}:1=127.0.0.9,{NAME}:{port}=127.0.0.1")
    assert ("127.0.0.1", 0) == (reached_ip(port), resolver.look_ups)


def test_a_port_binds_the_address_of_its_name_that_this_machine_has(resolver):
    resolver.ips = ["192.0.2.1", "127.0.0.2"]
    with listen((NAME, 0), "test") as listener:
        assert "127.0.0.2" == listener.getsockname()[0]


def test_a_caller_has_the_same_address_on_a_port_for_both_families():
    assert ["10.0.0.1", "10.0.0.1", "fd00::1"] == list(map(caller_ip, ["::ffff:10.0.0.1", "10.0.0.1", "fd00::1"]))
