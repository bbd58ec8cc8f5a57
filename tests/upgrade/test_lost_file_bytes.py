"""The bytes of lost files, which no fixture has, because only damage writes them. Never change them."""

from iotdb_cluster.cluster.metagroup.pipes.steps import SourceDamaged, read_pipe_step
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.protocol.payloads.backlogs import encode_database_changes, read_database_changes
from iotdb_cluster.protocol.payloads.reader import read_all
from iotdb_cluster.storage.timeseries.parquet.manifest import Manifest
from iotdb_cluster.types.backlog import Backlog
from iotdb_cluster.types.lost_files import DatabaseChanges, FileLoss
from iotdb_cluster.types.spans import MarkedSpan

LOSS = FileLoss(b"\xab\xcd", (MarkedSpan(-1, 2),))
LOSS_BYTES = bytes.fromhex("00000002 abcd 00000001 ffffffffffffffff 0000000000000002 00000000")


def test_a_manifest():
    data = (
        b'{"format": "iotdb-cluster manifest", "version": 2, "crc32": 3737781111, "bytes": 191}\n'
        b'{"covered": [1, 9], "context": "", "next": [3, 3, 1, 2], "deletions": [], "ended_moves": [], "format": 7, '
        b'"storage_groups": [\n{"path": "root.a", "files": [], "lost": [["abcd", [[-1, 2]]]]}]}\n'
    )
    manifest = Manifest.decode(data)
    assert [(LOSS,)] == [database.losses for database in manifest.databases]
    assert data == manifest.encode()


def test_the_step_of_a_pipe():
    data = b"\x08\0\0\0\x06root.a" + LOSS_BYTES
    step = read_all(read_pipe_step, "step", data)
    assert SourceDamaged("root.a", LOSS) == step
    assert data == step.encode()


def test_the_section_of_the_meta_group():
    data = encode_state(MetaState()) + b"\0\0\0\x0alost files\0\0\0\x14\0\0\0\x01\0\0\0\x06root.a\0\0\0\x02\xab\xcd"
    state = decode_state(data)
    assert {("root.a", LOSS.id)} == state.pipes.known_losses
    assert data == encode_state(state)


def test_the_response_to_changed_times():
    of_format_6 = bytes.fromhex("0000000000000005 00000000 00000000")
    for data, losses in ((of_format_6, ()), (of_format_6 + b"\0\0\0\x01" + LOSS_BYTES, (LOSS,))):
        changes = read_all(read_database_changes, "changed times", data)
        assert DatabaseChanges(Backlog(5), losses) == changes
        assert data == encode_database_changes(changes)
