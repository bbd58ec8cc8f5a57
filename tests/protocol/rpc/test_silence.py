"""A call fails on silence, never on its size (docs/internals/consensus.md, "Slow links")."""

import os
import time
from contextlib import closing

import pytest

from iotdb_cluster.clock import RequestProgress
from iotdb_cluster.demo.link import Link
from iotdb_cluster.errors import OutcomeUnknown, RequestError
from iotdb_cluster.protocol.rpc import channel, stream
from iotdb_cluster.protocol.rpc.caller import ThriftClient
from iotdb_cluster.protocol.rpc.patience import PROGRESS_NOTE
from iotdb_cluster.protocol.wire.idl import STRUCTS
from iotdb_cluster.tls import Certificates, Tls
from tests.certificates import issued
from tests.protocol.rpc.rig import ECHO, SERVICE, RawCaller, echo_call, framed, serving
from tests.protocol.rpc.test_channel import answers, call, peer, reply

SILENCE_MS = 1_000
KBIT = 100
"""The link needs longer than `SILENCE_MS` for one full record of TLS."""
TEXT = os.urandom(12_000).hex()


@pytest.fixture(autouse=True)
def quick_polls(monkeypatch):
    monkeypatch.setattr(stream, "POLL_S", 0.05)


def mirror(request, connection):
    status = STRUCTS["TSStatus"].make(statusType=STRUCTS["TSStatusType"].make(code=200, message=""))
    return STRUCTS["TSFetchMetadataResp"].make(status=status, metadataInJson=request.columnPath)


def request_of(text):
    return STRUCTS["TSFetchMetadataReq"].make(sessionId=1, type="COLUMN", columnPath=text)


@pytest.mark.slow
@pytest.mark.parametrize("has_tls", [False, True])
def test_a_call_and_its_answer_may_each_take_longer_than_the_timeout(tmp_path, has_tls):
    tls = Tls(Certificates(**issued(tmp_path, "node", "127.0.0.1")), True, False) if has_tls else None
    with (
        serving({"fetchMetadata": mirror}, tls=tls, frame_timeout_ms=SILENCE_MS) as server,
        Link(server.address, kbit=KBIT) as link,
        closing(ThriftClient(link.address, SERVICE, tls=tls)) as client,
    ):
        seqid = client.send("fetchMetadata", (request_of(TEXT),), SILENCE_MS)
        time.sleep(len(TEXT) * 8 / KBIT / 1000)  # The relay hides from the caller that the call is still on its way.
        assert TEXT == client.receive("fetchMetadata", seqid, SILENCE_MS).metadataInJson


@pytest.mark.slow
def test_bytes_that_the_other_machine_takes_count_while_the_answer_is_awaited():
    text, moved = TEXT * 12, []
    with (
        serving({"fetchMetadata": mirror}) as server,
        Link(server.address, kbit=1_500) as link,
        closing(ThriftClient(link.address, SERVICE)) as client,
    ):
        client.on_progress = lambda moved_bytes: moved.append(moved_bytes) is None
        assert text == client.call("fetchMetadata", (request_of(text),), SILENCE_MS).metadataInJson
    assert moved == sorted(set(moved))
    assert 2 * len(text) == pytest.approx(moved[-1], rel=0.2)


@pytest.mark.parametrize("reason", ["its time is fixed", "nobody needs it"])
def test_progress_does_not_prolong_a_call_if(reason):
    def sends_notes(sock):
        sock.recv(65_536)
        while sock.send(PROGRESS_NOTE) and not stream.Stream(sock).has_hung_up():
            time.sleep(0.01)

    with peer(sends_notes) as address, closing(ThriftClient(address, SERVICE)) as client:
        if reason == "its time is fixed":
            client.allow_progress_until(stream.AT_ONCE)
        else:
            client.on_progress = lambda moved_bytes: False
        with pytest.raises(OutcomeUnknown, match="gave no answer within 50 ms"):
            client.call(ECHO, (1,), 50)


def test_a_peer_that_trickles_bytes_makes_no_progress():
    def trickles(sock):
        sock.recv(65_536)
        sock.sendall((1_000_000).to_bytes(4, "big"))
        while sock.send(b"x") and not stream.Stream(sock).has_hung_up():
            time.sleep(0.01)

    with peer(trickles) as address, pytest.raises(OutcomeUnknown, match="gave no answer within 50 ms"):
        call(address, 50)


def test_notes_before_an_answer_are_skipped_but_not_for_ever(monkeypatch):
    monkeypatch.setattr(channel, "NOTES_MAX_COUNT", 10)
    with peer(answers(9 * PROGRESS_NOTE + reply(5, 1))) as address:
        assert 5 == call(address)
    with peer(answers(10 * PROGRESS_NOTE)) as address, pytest.raises(RequestError, match="10 progress notes"):
        call(address)


@pytest.mark.parametrize("reads_notes", [False, True])
def test_only_a_caller_that_reads_notes_hears_that_its_request_advances(reads_notes):
    def advances(number, connection):
        connection.reads_progress_notes = reads_notes
        for now_ms in (0, 999, 1_000):
            RequestProgress.current().note(now_ms)
        return number

    expected = (2 * PROGRESS_NOTE if reads_notes else b"") + reply(7, seqid=7)
    with serving({ECHO: advances}) as server, RawCaller(server) as caller:
        caller.send(framed(echo_call(7)))
        assert expected == caller.socket.makefile("rb").read(len(expected))
