"""What this release cannot read stops the node. It is not taken for damage, and it is never skipped."""

import json
import zlib

import pytest
from typer.testing import CliRunner

from iotdb_cluster.cli.main import app
from iotdb_cluster.clock import Deadline
from iotdb_cluster.cluster.metagroup.entries import FormatChange
from iotdb_cluster.cluster.metagroup.member import plan_of
from iotdb_cluster.errors import ReleaseTooOld, RequestError, UnreadableEntry
from iotdb_cluster.storage.logstore import identity, segment, snapshots
from iotdb_cluster.storage.timeseries.parquet.format import FORMAT_KEY, Footer
from iotdb_cluster.types.entries import Entry, EntryKind, Payload
from iotdb_cluster.types.formats import NEWEST_FORMAT
from tests.sim.cluster.scene import Scene
from tests.storage.timeseries.faulty_jobs import without_proofs
from tests.upgrade.opened import Opened
from tests.upgrade.stores import opened, stored


def later_identity(disk, monkeypatch):
    monkeypatch.setattr(identity, "VERSION", "7.1.0")
    store = identity.IdentityStore(disk)
    store.load()
    store.require_format(NEWEST_FORMAT + 1)
    return "install release 7.1.0 or later"


def later_manifest(disk, monkeypatch):
    path = [path for path in disk.files() if path.endswith("/manifest")][-1]
    head, _, body = disk.read(path).partition(b"\n")
    disk.put(path, json.dumps(json.loads(head) | {"version": 9}).encode() + b"\n" + body)
    return f"{path} is a manifest of version 9"


def later_meta_snapshot_file(disk, monkeypatch):
    file = snapshots.MetaSnapshotFile(disk)
    before = file.load()
    monkeypatch.setattr(snapshots, "FORMAT_VERSION", 9)
    file.save(before.last, before.data)
    return "raft/meta-snapshot has version 9"


def later_meta_state(disk, monkeypatch):
    file = snapshots.MetaSnapshotFile(disk)
    before = file.load()
    file.save(before.last, before.data + b"\0\0\0\3new\0\0\0\0")
    return "a meta snapshot with the section 'new'"


def later_log(disk, monkeypatch):
    path = [path for path in disk.files() if path.endswith(".log")][-1]
    data = bytearray(disk.read(path))
    data[8:12] = (9).to_bytes(4)
    end = segment.SEGMENT_HEADER_BYTES
    data[end - 4 : end] = zlib.crc32(data[: end - 4]).to_bytes(4)
    disk.put(path, bytes(data))
    return f"{path} has version 9"


@pytest.mark.parametrize(
    "change", [later_identity, later_manifest, later_meta_snapshot_file, later_meta_state, later_log]
)
def test_a_node_refuses_a_file_of_a_later_release_and_changes_nothing(change):
    node = Opened("format2-three-files-killed").nodes[0]
    with pytest.MonkeyPatch.context() as later_release:
        cause = change(node.disk, later_release)
    before = stored(node.disk)
    node.may_be_refused = True
    node.start()
    assert not node.is_alive
    assert cause in node.refusal and "Nothing is damaged: install" in node.refusal
    assert before == stored(node.disk)


def test_a_data_file_of_a_later_release_is_not_damage():
    disk = Opened("format1-one-files-stopped").nodes[0].disk
    later_format = {FORMAT_KEY: "iotdb-cluster sealed 9"}
    with pytest.MonkeyPatch.context() as later_release:
        texts = Footer.texts
        later_release.setattr(Footer, "texts", lambda footer: texts(footer) | later_format)
        without_proofs(later_release.setattr)
        # This start converts the files, and then refuses what it has written.
        with pytest.raises(ReleaseTooOld):
            opened(disk)
    with pytest.raises(ReleaseTooOld, match="is a data file of the format 'iotdb-cluster sealed 9'"):
        opened(disk)


@pytest.fixture
def node():
    return Scene(nodes=1).boot().nodes[0].node


@pytest.mark.parametrize(
    ("kind", "body"),
    [
        (EntryKind.PHYSICAL_PLAN, b"\x7f"),
        (EntryKind.PLAN_3, b"\0cut"),
        (EntryKind.MOVE_STEP, b"\x63"),
        (65 + NEWEST_FORMAT, b""),
    ],
)
def test_a_committed_entry_that_cannot_be_decoded_stops_the_node(node, kind, body):
    for member in (node.cluster.member, *node.groups):
        before = member.applied
        with pytest.raises(UnreadableEntry, match=f"entry {before.index + 1} of kind {kind:d} cannot be decoded"):
            member._apply([Entry(before.term, before.index + 1, kind, body)])
        assert before == member.applied


def test_a_node_stops_at_the_entry_that_raises_the_format_beyond_its_own(node):
    state = node.cluster.state
    payload = FormatChange(NEWEST_FORMAT + 1, "7.1.0", frozenset({node.context.me.identifier})).payload()
    with pytest.raises(ReleaseTooOld, match=r"install release 7\.1\.0 or later"):
        state.apply(Entry(1, state.applied + 1, payload.kind, payload.body))


@pytest.mark.parametrize(
    "kind", [EntryKind.ACCOUNT, EntryKind.TAG_KEYS, EntryKind.ADD_NODE, EntryKind.MOVE_STEP, EntryKind.TIME_BASE]
)
def test_the_leader_logs_nothing_that_it_cannot_decode(kind):
    scene = Scene(nodes=1).boot()
    meta = scene.member(scene.nodes[0])
    scene.run_until(lambda: None if meta.state.time_base else "none yet", 5_000, "the first record of the time")
    last, outcomes = meta.raft.last_id, []
    proposal = meta.execute([plan_of(Payload(kind, b"\xff"))], Deadline.after(meta.context.clock, 1_000))
    scene.nodes[0].run(proposal, lambda found, error: outcomes.extend(found))
    scene.run_ms(1_000)
    assert [True] == [isinstance(outcome, RequestError) for outcome in outcomes]
    assert last == meta.raft.last_id


@pytest.mark.parametrize("flags", [[], ["--set-aside"]])
def test_check_exits_with_2_and_calls_nothing_damaged(flags, tmp_path, monkeypatch):
    disk = Opened("format2-one-files-stopped").nodes[0].disk
    cause = later_manifest(disk, monkeypatch)
    for path, data in stored(disk).items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_bytes(data)
    done = CliRunner().invoke(app, ["check", str(tmp_path), *flags])
    assert (2, True) == (done.exit_code, cause in done.stdout), done.output
