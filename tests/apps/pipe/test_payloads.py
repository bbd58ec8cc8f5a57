"""What a pipe sends and stores is read as it was written, and a reader refuses what is out of bounds."""

from dataclasses import replace
from hashlib import sha256

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from iotdb_cluster.cluster.metagroup.entries import FormatChange
from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeView
from iotdb_cluster.cluster.metagroup.pipes.steps import read_pipe_step
from iotdb_cluster.cluster.metagroup.snapshot import decode_state, encode_state
from iotdb_cluster.columns.blocks import ENDS, DeviceRows
from iotdb_cluster.columns.frames import Column
from iotdb_cluster.columns.sparse import Cells, SparseColumns
from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.protocol.payloads import packed_rows
from iotdb_cluster.protocol.payloads import pipes as codec
from iotdb_cluster.protocol.payloads.packed_rows import CELLS_MAX, pack_rows, pack_sparse_rows, unpack_rows
from iotdb_cluster.protocol.payloads.reader import PayloadReader, blob, i32, read_all
from iotdb_cluster.types.formats import FORMAT_6
from iotdb_cluster.types.pipes import DigestRequest, PipeSchema, Scope
from iotdb_cluster.types.schema import DataType
from tests.apps.pipe import samples
from tests.cluster.metagroup.story import Story


def cells_of(rows):
    """Floats are compared by their bits."""
    found = {}
    for key, column in rows.columns.items():
        values = column.values.view(f"u{column.values.itemsize}") if column.values.dtype.kind == "f" else column.values
        valid = [True] * len(rows) if column.valid is None else column.valid.tolist()
        found[key] = [value if is_valid else None for value, is_valid in zip(values.tolist(), valid, strict=True)]
    return rows.devices, rows.ends.tolist(), rows.times.tolist(), found


def one_column(values, data_type=DataType.DOUBLE, valid=None):
    ends, times = np.array([len(values)], ENDS), np.arange(len(values))
    return DeviceRows((".d",), ends, times, {("v", data_type): Column(values, valid)})


def test_packed_rows_keep_each_bit_of_each_type():
    assert cells_of(samples.ROWS) == cells_of(unpack_rows(pack_rows(samples.ROWS)))


@pytest.mark.parametrize(("data_type", "width"), [(DataType.FLOAT, 32), (DataType.DOUBLE, 64)])
@given(data=st.data())
def test_decimals_among_any_other_floats_and_gaps_keep_their_bits(data_type, width, data):
    decimals = st.integers(-(10**9), 10**9).map(lambda number: number / 100)
    cells = data.draw(st.lists(st.none() | decimals | decimals | st.floats(width=width), min_size=1, max_size=40))
    values = np.array([0 if cell is None else cell for cell in cells], f">f{width // 8}")
    rows = one_column(values, data_type, np.array([cell is not None for cell in cells]))
    expected = one_column(values.astype(f"=f{width // 8}"), data_type, rows.columns["v", data_type].valid)
    assert cells_of(expected) == cells_of(unpack_rows(pack_rows(rows)))


@pytest.mark.parametrize(
    ("rows", "message"),
    [
        (one_column(np.zeros(CELLS_MAX + 1)), f"more than {CELLS_MAX} cells"),
        (replace(samples.ROWS, devices=(".b", ".a")), "devices in ascending order"),
        (replace(samples.ROWS, devices=(".a", ".a")), "devices in ascending order"),
        (replace(samples.ROWS, columns={}), "need a column"),
        (replace(samples.ROWS, ends=np.array([0, 5], ENDS)), "a device without rows"),
    ],
)
def test_rows_out_of_bounds_are_refused(rows, message):
    with pytest.raises(MalformedInput, match=message):
        unpack_rows(pack_rows(rows))


def test_the_sparse_form_keeps_each_bit_of_each_type():
    assert cells_of(samples.ROWS) == cells_of(unpack_rows(pack_sparse_rows(samples.ROWS)))


def test_the_bytes_of_the_sparse_form():
    """Another version of zstd may write other bytes, so they are only read."""
    data = bytes.fromhex(
        "000003c12777ea3a0000013d28b52ffd60c1029d0900f20c292d704dd218b4ee0775799dbcc3d869ac2a0ed09bd8f4eb8c8270670340"
        "d29baac7255a9fe21e6523ad91bdb74c013b94cf0d1b05f21112f14a16420b400a893e7dc4673a16467dbf17abab87d7680a1845c5f7"
        "af9e83c060c1dd5dfd1dc71f5800587109a3eaef5ff63b82afbed4345483a4f01f30aabf08834383604b66ac96128b25c5ca68fdcb3f"
        "a6c5fad9ff195db07ff2efeee6c4c6e43161543807728fe352e00f4220e0029aa1da063ea4e21140d102235ca4e081f7eb5c8dc1e2bd"
        "1c9349b506e1d4080f2f8ee0dbd970ecb303a244e6f7c6a075e221b70dac56bbaa49de766d2bb204320c8821e71d561e64871f9b0dd0"
        "39c0cbe70e8227171b001ef4420502aac37c86780935be872903391c0ce7f89a09c1d0884800b4b1f8a8ec5287046d5415e5cf43841c"
        "25845f4028"
    )
    assert cells_of(samples.ROWS) == cells_of(unpack_rows(data))


def test_sparse_rows_out_of_bounds_are_refused():
    with pytest.raises(MalformedInput, match=f"more than {CELLS_MAX} points"):
        unpack_rows(pack_sparse_rows(one_column(np.zeros(CELLS_MAX + 1))))
    rows = one_column(np.zeros(3))
    outside = Cells(["v"], np.array([3]), np.zeros(1, np.int32), np.zeros(1))
    with pytest.raises(MalformedInput, match="outside of the rows"):
        unpack_rows(pack_sparse_rows(replace(rows, columns=SparseColumns(3, {DataType.DOUBLE: outside}))))


def test_no_flipped_bit_and_no_cut_gives_other_rows():
    """TCP's checksum lets one of 65,536 damaged segments pass, and a link need not have TLS."""
    data = pack_rows(samples.ROWS)
    for place in range(len(data)):
        for damaged in (data[:place], data[:place] + bytes([data[place] ^ 1 << place % 8]) + data[place + 1 :]):
            try:
                rows = unpack_rows(damaged)
            except MalformedInput:
                continue
            assert cells_of(samples.ROWS) == cells_of(rows), place


@pytest.mark.parametrize("size", [-1, packed_rows.UNPACKED_MAX_BYTES + 1])
def test_the_unpacked_size_is_checked_first(size):
    with pytest.raises(MalformedInput, match="when unpacked"):
        packed_rows.read_compressed(PayloadReader(i32(size) + bytes(4) + blob(b"x"), "sample"))


def test_a_few_bytes_cannot_stand_for_any_number_of_names(monkeypatch):
    monkeypatch.setattr(packed_rows, "NAMES_MAX", 1_000)
    data = codec.encode_digest_request(DigestRequest(samples.TARGET, (Scope(0, 1, ("",) * 1_001),)))
    with pytest.raises(MalformedInput, match="1001 names"):
        read_all(codec.read_digest_request, "sample", data)


@pytest.mark.parametrize("count", [0, 65])
def test_a_request_has_a_bounded_number_of_scopes(count):
    data = codec.encode_digest_request(DigestRequest(samples.TARGET, (Scope(0, 1),) * count))
    with pytest.raises(MalformedInput, match=f"has {count} scopes"):
        read_all(codec.read_digest_request, "sample", data)


@pytest.mark.parametrize("name", samples.CALLS)
def test_a_call_is_read_as_it_was_written(name):
    value, encode, read = samples.CALLS[name]
    assert value == read_all(read, name, encode(value))


def test_the_digest_of_a_schema_ignores_order_and_sharing_but_no_tag():
    schema = samples.CALLS["schema"][0]
    (tagged,) = schema.devices[""]
    copies = {device: tuple(replace(each) for each in own) for device, own in reversed(schema.devices.items())}
    assert codec.schema_digest(schema) == codec.schema_digest(PipeSchema(copies, schema.tag_keys))
    others = PipeSchema(copies), PipeSchema(copies | {"": (replace(tagged, props=()),)}, schema.tag_keys)
    assert codec.schema_digest(schema) not in map(codec.schema_digest, others)


def test_steps_views_and_snapshots_are_read_as_they_were_written():
    assert samples.STEPS == [read_all(read_pipe_step, "step", step.encode()) for step in samples.STEPS]
    assert samples.VIEW == read_all(PipeView.read, "view", samples.VIEW.encode())
    story = Story(1)
    assert 200 == story.enter(FormatChange(FORMAT_6, "0.5.0", frozenset({1})).payload())
    assert samples.PIPES == decode_state(encode_state(replace(story.state, pipes=samples.PIPES))).pipes


def test_notes_are_read_as_they_were_written():
    assert samples.NOTED_STEP == read_all(read_pipe_step, "step", samples.NOTED_STEP.encode())
    for pipes in (samples.NOTED_PIPES, replace(samples.NOTED_PIPES, outgoing=(), incoming=())):
        assert pipes == decode_state(encode_state(replace(Story(1).state, pipes=pipes))).pipes


def test_a_lost_file_takes_effect_once_even_across_a_snapshot():
    step = read_all(read_pipe_step, "step", samples.DAMAGE_STEP.encode())
    pipes = samples.NOTED_PIPES.after(step)
    assert set(samples.DAMAGE_STEP.loss.spans) < set(pipes.named("ulm").protection.uncompared)
    assert pipes == decode_state(encode_state(replace(Story(1).state, pipes=pipes))).pipes.after(step)


def test_the_notes_complete_a_view():
    view = read_all(PipeView.read, "view", samples.NOTED_VIEW.encode())
    assert samples.NOTED_VIEW == read_all(view.with_notes, "notes", samples.NOTED_VIEW.encode_notes())


def test_the_stored_bytes_are_those_of_format_6():
    stored = b"".join([samples.PIPES.encode(), *(step.encode() for step in samples.STEPS)])
    assert "1cecf2396fedfa50" == sha256(stored).hexdigest()[:16]


@pytest.mark.parametrize(
    "step",
    [
        samples.STEPS[0]._replace(options=samples.OPTIONS._replace(interval_ms=0)),
        samples.STEPS[3]._replace(pipe=samples.INCOMING._replace(interval_ms=2**62)),
        samples.STEPS[3]._replace(pipe=samples.INCOMING._replace(reported_lag_ms=-1)),
        samples.STEPS[3]._replace(pipe=samples.INCOMING._replace(loss_count=2**31)),
    ],
)
def test_a_step_with_a_number_that_no_sender_has_is_refused(step):
    """Everybody's SHOW PIPES would fail on it, or the cluster would never warn of the pipe."""
    with pytest.raises(MalformedInput, match="must be from"):
        read_all(read_pipe_step, "step", step.encode())
