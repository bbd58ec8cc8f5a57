"""Mutated tablets of the Java client, decoded as `insertTablet` decodes them.

The property: a tablet becomes blocks, or is refused with a `RequestError`, within a cap on memory.

`python -m tests.fuzz.tablets COUNT SEED` runs it alone.
"""

import base64
import json
import sys
from functools import partial
from pathlib import Path

from iotdb_cluster.columns.tablets import Tablet
from iotdb_cluster.server.services.current.encoded_tablets import plain_tablet
from iotdb_cluster.server.services.current.tablets import blocks_of_tablets
from tests.fuzz.backups import mutated_bytes
from tests.fuzz.limits import cap_memory
from tests.fuzz.outcomes import count_outcomes

RECORDED = json.loads((Path(__file__).parents[1] / "golden" / "java_tablets.json").read_text())
MEMORY_MB = 500
FRAME_MAX_BYTES = 64 << 20
"""The default of a node."""


def mutated_request(chance):
    """A tablet, its encodings and its compression. The encodings are None for a plain tablet."""
    sent = RECORDED[chance.choice(list(RECORDED))]
    parts = [base64.b64decode(sent[part]) for part in ("timestamps", "values")]
    types, rows, compression = list(sent["types"]), sent["size"], sent.get("compressType") or 0
    encodings = list(sent.get("encodingTypes") or ()) or None
    for _ in range(chance.choice([1, 1, 2, 5])):
        kind, part = chance.choice(["bytes"] * 6 + ["cut", "rows", "type", "encoding"]), chance.randrange(2)
        if kind == "bytes":
            parts[part] = mutated_bytes(parts[part], chance)
        elif kind == "cut":
            parts[part] = parts[part][: chance.randint(1, len(parts[part]))]
        elif kind == "rows":
            rows = chance.choice([-1, 0, 1, rows - 1, rows + 1, 500_000, 2**31 - 1])
        elif kind == "type":
            types[chance.randrange(len(types))] = chance.randint(-1, 13)
        elif encodings:
            encodings[chance.randrange(len(encodings))] = chance.randint(-1, 13)
            compression = chance.choice([compression, chance.randint(-1, 10)])
    return Tablet("root.g.d", sent["measurements"], types, rows, *parts), encodings, compression


def decode(tablet, encodings, compression):
    if encodings:
        tablet = plain_tablet(tablet, encodings, compression, FRAME_MAX_BYTES)
    for refusal, _positions in blocks_of_tablets([tablet], is_aligned=False).refusals:
        raise refusal


def run(count, seed):
    """Count the outcomes of so many mutations."""
    return count_outcomes(lambda chance: partial(decode, *mutated_request(chance)), count, seed)


if __name__ == "__main__":
    cap_memory(MEMORY_MB)
    json.dump(run(*map(int, sys.argv[1:])), sys.stdout)
