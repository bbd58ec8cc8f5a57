"""Mutated backups, read as `backup --list --verify` and `restore` read them.

The property: a backup is read, or is refused with a `ClusterError`, within a cap on memory. Anything else ends the run
with the seed and the number of the backup, which repeat it. All checksums are made right again after a mutation,
because otherwise it would reach no decoder.

`python -m tests.fuzz.backups DIRECTORY [COUNT] [SEED]` runs it alone, on a backup with one generation.
"""

import base64
import hashlib
import json
import random
import shutil
import sys
import tempfile
import zlib
from collections import Counter
from pathlib import Path
from unittest.mock import Mock

from iotdb_cluster.apps.backup.archive import open_archive
from iotdb_cluster.apps.backup.backups import damage_in
from iotdb_cluster.apps.backup.merges import chosen_series
from iotdb_cluster.apps.backup.restores import Restorer
from iotdb_cluster.cli.backup_commands import described
from iotdb_cluster.cluster.metagroup.snapshot import encode_state
from iotdb_cluster.cluster.metagroup.state import MetaState
from iotdb_cluster.errors import ClusterError, Corruption
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES
from iotdb_cluster.types.formats import NEWEST_FORMAT
from tests.fuzz.limits import cap_memory

MEMORY_MB = 1_500
ODD_VALUES = [
    None,
    True,
    -1,
    0,
    1,
    2**31,
    2**63 - 1,
    -(2**63),
    10**30,
    1.5,
    "",
    "root",
    "root.*",
    "..",
    "\ud800",
    [],
    {},
]
NAME, SIZE, CHECKS = 0, 6, 8
"""Positions in the entry of a data file in a manifest."""


class OpenBackup:
    """The generation of a backup in plain values, and its data files. `save` computes all checksums."""

    def __init__(self, directory):
        (file,) = directory.glob("generations/*")
        self.name = file.name
        self.head, self.body = map(json.loads, file.read_bytes().split(b"\n", 1))
        self.state = base64.b64decode(self.body["state"])
        self.manifests = {path: json.loads(part[1].partition("\n")[2]) for path, part in self.body["databases"].items()}
        self.files = {file.relative_to(directory): file.read_bytes() for file in sorted(directory.glob("files/*/*"))}

    def replace_file(self, path, data):
        self.files[path] = data
        for entry in self.manifests[path.parent.name]["storage_groups"][0]["files"]:
            if entry[NAME] == path.name:
                starts = range(0, len(data), CHECK_BLOCK_BYTES)
                entry[SIZE], entry[CHECKS] = len(data), [zlib.crc32(data[at : at + CHECK_BLOCK_BYTES]) for at in starts]

    def save(self, directory, change_body=lambda body: body):
        self.body["state"] = base64.b64encode(self.state).decode()
        for path, manifest in self.manifests.items():
            text, part = json.dumps(manifest), self.body["databases"][path]
            head = json.loads(part[1].partition("\n")[0]) | {"crc32": zlib.crc32(text.encode()), "bytes": len(text)}
            part[1] = f"{json.dumps(head)}\n{text}"
        body = json.dumps(change_body(self.body)).encode()
        head = json.dumps(self.head | {"sha256": hashlib.sha256(body).hexdigest()}).encode()
        for path, data in (self.files | {Path("generations", self.name): head + b"\n" + body}).items():
            (directory / path).parent.mkdir(parents=True, exist_ok=True)
            (directory / path).write_bytes(data)


def mutated_bytes(data, chance):
    at = chance.randrange(len(data))
    new = chance.choice([bytes([data[at] ^ 1 << chance.randrange(8)]), chance.randbytes(2), b"\xff\xff\xff\x7f", b"\0"])
    return data[:at] + new + data[at + len(new) :]


def mutated_json(value, chance):
    """Replace, remove or repeat one element at a random depth."""
    if not (isinstance(value, dict | list) and value) or chance.random() < 0.05:
        return chance.choice(ODD_VALUES)
    key = chance.choice(list(value) if isinstance(value, dict) else range(len(value)))
    value, choice = value.copy(), chance.random()
    if choice < 0.05:
        del value[key]
    elif choice < 0.1 and isinstance(value, list):
        value.append(value[key])
    else:
        value[key] = mutated_json(value[key], chance)
    return value


def save_mutated(original, directory, chance):
    backup, kind = (
        OpenBackup(original),
        chance.choice(["body", "state", "state", "manifest", "manifest", "file", "file"]),
    )
    if kind == "state":
        backup.state = mutated_bytes(backup.state, chance)
    elif kind == "manifest":
        path = chance.choice(list(backup.manifests))
        backup.manifests[path] = mutated_json(backup.manifests[path], chance)
    elif kind == "file":
        path = chance.choice(list(backup.files))
        backup.replace_file(path, mutated_bytes(backup.files[path], chance))
    backup.save(directory, lambda body: mutated_json(body, chance) if kind == "body" else body)


def read(directory):
    """Do all that the commands do with a backup, for an empty cluster that accepts every request."""
    calls = Mock(call=lambda *arguments: Mock(state=encode_state(MetaState(format=NEWEST_FORMAT))))
    with open_archive(str(directory), to_write=False) as archive:
        generation = archive.load(archive.chosen(None))
        described(generation)
        assert generation.nodes is not None
        is_whole = not list(damage_in(archive, Mock()))
        restorer = Restorer(calls, archive, generation, {path: f"{path}2" for path in generation.databases}, Mock(), "")
        for path in restorer.check():
            chosen_series(generation, path, [])
            try:
                restorer.would_expire(path, 0, with_ttl=True)
                restorer.restore(path, with_ttl=True)
            except Corruption:
                assert not is_whole, "the restore refuses what --verify has called whole"
                raise
        restorer.restore_accounts()
        restorer.restore_rules(with_ttl=True)


def run(original, count, seed):
    """Count the outcomes of so many mutations."""
    outcomes = Counter()
    with tempfile.TemporaryDirectory() as parent:
        directory = Path(parent, "backup")
        for number in range(count):
            save_mutated(original, directory, random.Random(f"{seed} {number}"))
            try:
                read(directory)
                outcomes["read"] += 1
            except ClusterError as refusal:
                outcomes[type(refusal).__name__] += 1
            except BaseException as error:
                error.add_note(f"backup {number} of seed {seed}")
                raise
            shutil.rmtree(directory)
    return outcomes


if __name__ == "__main__":
    cap_memory(MEMORY_MB)
    count, seed = [*map(int, sys.argv[2:]), *(2_000, 0)[len(sys.argv) - 2 :]]
    json.dump(run(Path(sys.argv[1]), count, seed), sys.stdout)
