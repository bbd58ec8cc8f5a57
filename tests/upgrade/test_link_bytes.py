"""The bytes of `Feature.PROGRESS_NOTES` and `Feature.LINK_PROBES`. Never change them."""

from iotdb_cluster.protocol.rpc.caller import shared_codec
from iotdb_cluster.protocol.rpc.patience import PROGRESS_NOTE
from iotdb_cluster.server.services.convert import links_struct
from iotdb_cluster.types.dialect import PROGRESS_NOTES
from iotdb_cluster.types.status.links import Links, Reluctance


def test_a_progress_note_and_the_key_that_asks_for_it():
    assert (b"\0\0\0\0", "progress_notes") == (PROGRESS_NOTE, PROGRESS_NOTES)


def test_the_new_fields_of_a_probe():
    links = links_struct(Links(reluctance=Reluctance.BAD_LINK, is_copying=True))
    links.padding = b"xy"
    call = shared_codec().encode_call("DataExtension", "probe", (links,), seqid=1)
    assert call.endswith(bytes.fromhex("080005 00000003  020008 01  0b0009 00000002 7879  00 00"))
