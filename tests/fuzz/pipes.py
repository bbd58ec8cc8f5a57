"""Mutated calls of a pipe's sender, their responses, and the pipes of a snapshot.

The property: each is read, or is refused with a `RequestError`, within a cap on memory. A mutation would nearly always
break a checksum or a compression first. So these are undone, and are made again for the mutated content.

`python -m tests.fuzz.pipes COUNT SEED` runs it alone.
"""

import json
import sys
from contextlib import ExitStack
from functools import partial
from unittest.mock import patch

from zlib_ng.zlib_ng import crc32

from iotdb_cluster.cluster.metagroup.pipes.pipe import PipeView
from iotdb_cluster.cluster.metagroup.pipes.state import Pipes
from iotdb_cluster.cluster.metagroup.pipes.steps import read_pipe_step
from iotdb_cluster.columns.blocks import block_of
from iotdb_cluster.protocol.payloads import packed_rows
from iotdb_cluster.protocol.payloads import pipes as codec
from iotdb_cluster.protocol.payloads.reader import read_all
from tests.apps.pipe import samples
from tests.fuzz.backups import mutated_bytes
from tests.fuzz.limits import cap_memory
from tests.fuzz.outcomes import count_outcomes

MEMORY_MB = 500


def _as_block(data):
    """What the centre does with rows before it writes them."""
    rows = packed_rows.unpack_rows(data).with_values()
    return block_of(rows) if len(rows) else None


def _applied(data):
    after = samples.PIPES.after(read_all(read_pipe_step, "step", data))
    stored = read_all(Pipes.read, "pipes", after.encode())
    if notes := after.encode_notes():
        stored = read_all(stored.with_notes, "notes", notes)
    stored = read_all(stored.with_known_losses, "lost files", after.encode_known_losses())
    assert after == stored


CASES = [
    (lambda: packed_rows.pack_rows(samples.ROWS), _as_block),
    *(
        (partial(encode, value), partial(read_all, read, "sample"))
        for value, encode, read in (
            *samples.CALLS.values(),
            (samples.PIPES, Pipes.encode, Pipes.read),
            (samples.VIEW, PipeView.encode, PipeView.read),
            (samples.NOTED_PIPES, Pipes.encode_notes, samples.PIPES.with_notes),
            (samples.NOTED_VIEW, PipeView.encode_notes, samples.VIEW.with_notes),
        )
    ),
    *((step.encode, _applied) for step in (*samples.STEPS, samples.NOTED_STEP, samples.DAMAGE_STEP)),
]


def mutated_encoding(encode, chance):
    def mutated(data):
        for _ in range(chance.choice([0, 1, 1, 3])):
            data = mutated_bytes(data, chance) if chance.random() < 0.9 else data[: chance.randint(1, len(data))]
        return data

    def pack(arrays):
        body = mutated(whole_pack(arrays)[4:])
        return crc32(body).to_bytes(4, "little") + body

    whole_pack, whole_compressed = packed_rows.pack, packed_rows.compressed
    with ExitStack() as stack:
        for module in (packed_rows, codec):
            stack.enter_context(patch.object(module, "pack", pack))
            stack.enter_context(patch.object(module, "compressed", lambda data: whole_compressed(mutated(data))))
        data = encode()
    return mutated(data) if data == encode() else data


def mutated_case(chance):
    encode, read = chance.choice([*CASES, *CASES[:1] * 5])
    return partial(read, mutated_encoding(encode, chance))


def run(count, seed):
    """Count the outcomes of so many mutations."""
    return count_outcomes(mutated_case, count, seed)


if __name__ == "__main__":
    cap_memory(MEMORY_MB)
    json.dump(run(*map(int, sys.argv[1:])), sys.stdout)
