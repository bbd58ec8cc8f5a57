"""Operations on registers, and the outside checker Porcupine that judges them.

A register is one timestamp of one series. Every write has a value of its own, so a read shows which write it saw.
"""

import json
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path

SOURCE = Path(__file__).with_name("checker")

NEVER_NS = 2**62
"""The end of a write with an unknown outcome, which may take effect at any later time."""


@dataclass(frozen=True)
class Operation:
    client: int
    register: str
    method: str
    is_write: bool
    value: int
    """A read of a timestamp without a point gives 0."""
    called_ns: int
    ended_ns: int


def save(history, file):
    file.write_text(json.dumps([asdict(operation) for operation in history]))


def load(file):
    return [Operation(**values) for values in json.loads(file.read_text())]


class Porcupine:
    def __init__(self, directory):
        """Builds the checker. Go verifies the pinned module against go.sum."""
        self._program = directory / "checker"
        subprocess.run(["go", "build", "-mod=readonly", "-buildvcs=false", "-o", self._program], cwd=SOURCE, check=True)

    def judge(self, history, directory):
        """The verdict of each register. `directory` gets the history, and a page for each illegal register."""
        directory.mkdir()
        save(_without_unseen_writes(history), directory / "history.json")
        return json.loads(subprocess.check_output([self._program, directory / "history.json", directory]))


def _without_unseen_writes(history):
    """A write that never ended and that nobody has read fits at the end of any order. Each one doubles the search."""
    seen = {operation.value for operation in history if not operation.is_write}
    return [operation for operation in history if operation.ended_ns != NEVER_NS or operation.value in seen]
