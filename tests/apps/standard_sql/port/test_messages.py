"""The order of messages in extended queries, and messages that no driver would send."""

import struct

import pytest

from tests.apps.standard_sql.port.rig import Wire

NO_ITEMS = b"\0\0"
BIND = b"\0\0" + 3 * NO_ITEMS


@pytest.fixture(scope="module")
def wire(port):
    with Wire(port.number) as opened:
        assert "Z" == opened.log_in()[-1]
        yield opened


def parse(sql, name=""):
    return b"P", f"{name}\0{sql}\0".encode() + NO_ITEMS


def execute(max_rows=0):
    return b"E", b"\0" + struct.pack("!i", max_rows)


def responses(wire, *messages):
    for message in (*messages, (b"S", b"")):
        wire.send(*message)
    return " ".join(wire.responses())


def test_a_portal_is_suspended_and_goes_on(wire):
    messages = [parse("SELECT * FROM generate_series(1, 3)"), (b"B", BIND), (b"D", b"P\0"), execute(2), execute(2)]
    assert "1 2 T D D s D SELECT 1 Z" == responses(wire, *messages)
    assert "34000 Z" == responses(wire, execute())


def test_an_empty_statement(wire):
    assert "1 t n 2 I Z" == responses(wire, parse(" -- nothing"), (b"D", b"S\0"), (b"B", BIND), execute())


def test_describing_a_command_does_not_run_it(wire):
    assert "1 2 n Z" == responses(wire, parse("SET application_name = x"), (b"B", BIND), (b"D", b"P\0"))


def test_rows_are_not_sent_under_an_outdated_description(wire, root):
    root.insert_row("root.works.lathe", 1, ["b"], [1.0])
    assert "1 t T Z" == responses(wire, parse("SELECT * FROM lathe"), (b"D", b"S\0"))
    root.insert_row("root.works.lathe", 1, ["a"], [1.0])
    assert "2 0A000 Z" == responses(wire, (b"B", BIND), execute())
    assert "2 T D SELECT 1 Z" == responses(wire, (b"B", BIND), (b"D", b"P\0"), execute())
    root.execute("DELETE TIMESERIES root.works.lathe.*")


@pytest.mark.parametrize(
    ("messages", "expected"),
    [
        ([(b"P", b"no end")], "08P01 Z"),
        ([(b"P", b"\0\xff\0\0\0")], "22021 Z"),
        ([parse("SELECT 1; SELECT 2"), (b"B", BIND), execute()], "42601 Z"),
        ([parse("SELECT 1", "twice"), parse("SELECT 1", "twice")], "1 42P05 Z"),
        ([parse("SELECT $1"), (b"B", BIND)], "1 08P01 Z"),
        ([parse("SELECT $1"), (b"B", b"\0\0\0\0\0\1\x7f\xff\xff\xff")], "1 08P01 Z"),
        ([parse("SELECT 1"), (b"B", b"\0\0\0\0\0\0\0\1\0\7")], "1 08P01 Z"),
        ([parse("SELECT $1::int"), (b"D", b"S\0"), (b"B", b"\0\0\0\1\0\1\0\1\0\0\0\1x\0\0")], "1 t T 22P03 Z"),
        ([(b"B", b"\0missing\0" + 3 * NO_ITEMS)], "26000 Z"),
        ([(b"D", b"X\0")], "08P01 Z"),
    ],
)
def test_a_faulty_message_gets_an_error_and_the_connection_goes_on(wire, messages, expected):
    assert expected == responses(wire, *messages)


def test_prepared_statements_and_portals_are_bounded(wire):
    statements = [parse("SHOW jit", f"s{number}") for number in range(1_001)]
    assert responses(wire, *statements).endswith("1 1 54000 Z")
    portals = [(b"B", f"p{number}\0s0\0".encode() + 3 * NO_ITEMS) for number in range(33)]
    assert "2 " * 32 + "54000 Z" == responses(wire, *portals)
    wire.send(b"Q", b"DEALLOCATE ALL\0")
    assert ["DEALLOCATE ALL", "Z"] == wire.responses()


@pytest.mark.parametrize(
    ("data", "state"), [(b"Q\x7f\xff\xff\xff", "54000"), (b"Q\0\0\0\0", "08P01"), (b"?\0\0\0\4", "08P01")]
)
def test_a_message_that_cannot_be_skipped_ends_the_connection(port, data, state):
    with Wire(port.number) as wire:
        wire.log_in()
        wire.socket.sendall(data)
        assert [state] == wire.responses()


@pytest.mark.parametrize(
    ("data", "state"),
    [(b"GET / HTTP/1.1\r\n\r\n", "54000"), (b"\0\0\0\x08\0\2\0\0", "0A000"), (b"\0\0\0\x09\0\3\0\0\0", "28000")],
)
def test_a_faulty_start_is_refused(port, data, state):
    with Wire(port.number) as wire:
        wire.socket.sendall(data)
        assert [state] == wire.responses()


def test_a_later_version_of_the_protocol_is_negotiated_down(port):
    with Wire(port.number) as wire:
        found = wire.log_in(version=3 << 16 | 2, **{"_pq_.new": "1"})
        assert (["v", "R", "R", "K"], "Z") == (found[:4], found[-1])
