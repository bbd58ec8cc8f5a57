"""Chooses the moments of a recording at which all nodes lose their power."""

import fnmatch
import itertools
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import PurePath
from random import Random

from tests.power_cuts.disk import Loss
from tests.power_cuts.operations import Create, Link, MakeDirectory, Operation, Remove, Rename, Resize, Sync, Write
from tests.power_cuts.work import Recording

TEARS = (Loss.ZEROS, Loss.GARBAGE, Loss.TAIL, Loss.RANDOM)


@dataclass(frozen=True)
class Cut:
    at_ns: int
    moment: str
    loss: Loss
    seed: int
    """Decides which sectors and names are lost."""

    def __str__(self) -> str:
        return f"the cut at {self.at_ns} ns, {self.moment} ({self.loss.value})"


def kind_of(operation: Operation) -> str:
    """Such as `Rename node/raft/N.log.tmp node/raft/N.log`."""
    paths = f"{operation.path} {operation.target}" if isinstance(operation, Rename) else str(operation.path)
    return f"{type(operation).__name__} {re.sub(r'[0-9a-f]{6,}|[0-9]+', 'N', paths)}"


def moments_in_syncs(recording: Recording) -> list[tuple[int, str]]:
    """The last moment of each sync, when the most can be lost, with the kind of the last change that it covers."""
    moments = []
    for calls in recording.calls.values():
        last_change: dict[PurePath, Operation] = {}
        for call in calls:
            match operation := call.operation:
                case Write(is_synced=True):
                    moments.append((call.end_ns - 1, kind_of(operation)))
                case Write(path) | Resize(path):
                    last_change[path] = operation
                case Rename(path, target):
                    last_change[path.parent] = last_change[target.parent] = operation
                case Create(path) | MakeDirectory(path) | Remove(path) | Link(target=path):
                    last_change[path.parent] = operation
                case Sync(path) if path in last_change:
                    moments.append((call.end_ns - 1, kind_of(last_change.pop(path))))
    return moments


def choose_cuts(recording: Recording, count: int, seed: int, needed: Sequence[str] = ()) -> list[Cut]:
    """Of five cuts, three take the kinds of operation in turn, so that rare ones get their share.

    They begin with a kind for each of the patterns that are `needed`. The fourth tears a write to the log.
    The fifth follows a response, and loses all that is not synced.
    """
    assert count > 0, "a run without cuts tests nothing"
    assert recording.history, "no write was acknowledged, so none can be lost"
    random, moments = Random(seed), moments_in_syncs(recording)
    assert moments, "the trace has no sync"
    all_kinds = sorted({kind for _, kind in moments})
    missing = [pattern for pattern in needed if not fnmatch.filter(all_kinds, pattern)]
    assert not missing, f"the work has none of {missing}, but only {all_kinds}"
    first_kinds = [random.choice(fnmatch.filter(all_kinds, pattern)) for pattern in needed]
    kinds = itertools.chain(first_kinds, _in_turn(all_kinds, random))
    losses, tears = _in_turn(list(Loss), random), _in_turn(TEARS, random)
    log_writes = [call for calls in recording.calls.values() for call in calls if _writes_to_log(call.operation)]

    def by_kind():
        kind = next(kinds)
        at_ns = random.choice([at_ns for at_ns, each in moments if each == kind])
        return at_ns, f"in the sync of {kind}", next(losses)

    def in_log_write():
        return random.choice(log_writes).end_ns - 1, "in a write to the log", next(tears)

    def after_response():
        return random.choice(recording.history).acknowledged_ns, "after a response", Loss.EVERYTHING

    choices = itertools.cycle([after_response, by_kind, in_log_write, by_kind, by_kind])
    return [Cut(*choose(), random.getrandbits(32)) for choose in itertools.islice(choices, count)]


def _writes_to_log(operation: Operation) -> bool:
    return isinstance(operation, Write) and operation.path.suffix == ".log"


def _in_turn[T](items: Sequence[T], random: Random) -> Iterator[T]:
    """All items again and again, each time in another order."""
    while True:
        yield from random.sample(items, len(items))
