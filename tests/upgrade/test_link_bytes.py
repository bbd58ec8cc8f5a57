"""The bytes of progress notes, and of the probes of links and loads. Never change them."""

from iotdb_cluster.protocol.rpc.caller import shared_codec
from iotdb_cluster.protocol.rpc.patience import PROGRESS_NOTE
from iotdb_cluster.server.services.convert import links_struct
from iotdb_cluster.types.dialect import PROGRESS_NOTES
from iotdb_cluster.types.status.links import Links, Reluctance, SeriesLoad


def test_a_progress_note_and_the_key_that_asks_for_it():
    assert (b"\0\0\0\0", "progress_notes") == (PROGRESS_NOTE, PROGRESS_NOTES)


def test_the_new_fields_of_a_probe():
    links = links_struct(Links(reluctance=Reluctance.BAD_LINK, is_copying=True))
    links.padding = b"xy"
    call = shared_codec().encode_call("DataExtension", "probe", (links,), seqid=1)
    assert call.endswith(bytes.fromhex("080005 00000003  020008 01  0b0009 00000002 7879  00 00"))


def test_the_load_of_a_node():
    links = links_struct(Links(series_load=SeriesLoad(1, {2: 3}, {4: 5}), is_stalled=True))
    call = shared_codec().encode_call("DataExtension", "probe", (links,), seqid=1)
    groups = "0d0002 080a 00000001 00000002 0000000000000003"
    moves = "0d0003 0a0a 00000001 0000000000000004 0000000000000005"
    assert call.endswith(bytes.fromhex(f"0c000a 0a0001 0000000000000001 {groups} {moves} 00  02000b 01  00 00"))
