"""A model of a disk: from the operations of a process, it builds what a power cut may leave of its directory.

The model promises only what POSIX does. A sync of a file covers its bytes, and a sync of a directory covers its
entries. Any other change may be lost, in any order. A write may be torn, but a rename within a directory is atomic.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from enum import Enum
from pathlib import Path, PurePath
from random import Random

from tests.power_cuts.operations import (
    Call,
    Create,
    Link,
    MakeDirectory,
    NotUnderstood,
    Remove,
    Rename,
    Resize,
    Sync,
    Write,
)

SECTOR_BYTES = 512

Tree = dict[str, "Tree | bytes"]
"""A directory with all its content."""


class Loss(Enum):
    """What a power cut does to the changes that are not synced."""

    NOTHING = "nothing is lost"
    """As if only the process were killed."""
    EVERYTHING = "everything is lost"
    NAMES = "bytes stay, but changes of directories are lost"
    """A new file is missing, a deleted one is back, and a reused log segment has its old name with new content."""
    BYTES = "changes of directories stay, but bytes are lost"
    """A file that was renamed before its sync is empty."""
    ZEROS = "files have their new sizes, with zeros"
    """A log ends in zeros, as if it were preallocated. A reused segment keeps its old content."""
    GARBAGE = "files have their new sizes, with garbage"
    """The file system has assigned blocks that hold what some deleted file had."""
    TAIL = "each file and directory keeps its first changes, and the next write is torn"
    RANDOM = "random sectors and changes of directories are lost"
    """A write has a hole, and a later change stays although an earlier one is lost."""


Entries = dict[str, "File | Directory | None"]
"""An atomic change of a directory. None removes a name."""


@dataclass(slots=True)
class _Change:
    change: Write | Resize | Entries
    is_durable: bool = False


class _Inode:
    """Invariant: `durable`, with all of `changes` applied in their order, equals `current`.

    The first of `changes` is not durable. Later ones can be, because a write can sync only its own bytes.
    """

    def __init__(self, durable, current) -> None:
        self.durable, self.current = durable, current
        self.changes: deque[_Change] = deque()

    def change(self, change) -> _Change:
        self.apply(self.current, change)
        self.changes.append(_Change(change))
        return self.changes[-1]

    def make_durable(self, changes: Iterable[_Change]) -> None:
        for each in changes:
            each.is_durable = True
        while self.changes and self.changes[0].is_durable:
            self.apply(self.durable, self.changes.popleft().change)

    @staticmethod
    def apply(content, change) -> None:
        raise NotImplementedError


class File(_Inode):
    def __init__(self) -> None:
        super().__init__(bytearray(), bytearray())

    @staticmethod
    def apply(content: bytearray, change: Write | Resize) -> None:
        if isinstance(change, Resize):
            del content[change.size :]
            content.extend(bytes(change.size - len(content)))
        else:
            content.extend(bytes(max(0, change.offset - len(content))))
            content[change.offset : change.offset + len(change.data)] = change.data

    def after_cut(self, loss: Loss, random: Random) -> bytes:
        content = self.durable.copy()
        torn = random.randrange(len(self.changes)) if self.changes else None
        for number, each in enumerate(self.changes):
            change = each.change
            if each.is_durable or loss in (Loss.NOTHING, Loss.NAMES) or (loss is Loss.TAIL and number < torn):
                self.apply(content, change)
            elif isinstance(change, Resize):
                if loss in (Loss.ZEROS, Loss.GARBAGE) or (loss is Loss.RANDOM and random.random() < 0.5):
                    self.apply(content, change)
            elif loss in (Loss.ZEROS, Loss.GARBAGE):
                growth = max(0, change.offset + len(change.data) - len(content))
                content.extend(bytes(growth) if loss is Loss.ZEROS else random.randbytes(growth))
            elif loss is Loss.TAIL and number == torn:
                self.apply(content, replace(change, data=change.data[: random.randint(0, len(change.data))]))
            elif loss is Loss.RANDOM:
                share_lost = random.choice([0.02, 0.5])
                for sector in _sectors(change):
                    if random.random() >= share_lost:
                        self.apply(content, sector)
        return bytes(content)


def _sectors(write: Write) -> Iterator[Write]:
    end = write.offset + len(write.data)
    for border in range(write.offset - write.offset % SECTOR_BYTES, end, SECTOR_BYTES):
        begin = max(border, write.offset)
        yield Write(write.path, begin, write.data[begin - write.offset : border + SECTOR_BYTES - write.offset])


class Directory(_Inode):
    def __init__(self) -> None:
        super().__init__({}, {})

    @staticmethod
    def apply(content: Entries, change: Entries) -> None:
        for name, inode in change.items():
            if inode is None:
                content.pop(name, None)
            else:
                content[name] = inode

    def after_cut(self, loss: Loss, random: Random) -> Tree:
        changes = list(self.changes)
        if loss in (Loss.EVERYTHING, Loss.NAMES):
            changes = []
        elif loss is Loss.TAIL:
            changes = changes[: random.randint(0, len(changes))]
        elif loss is Loss.RANDOM:
            changes = [each for each in changes if random.random() < 0.5]
        entries = self.durable.copy()
        for each in changes:
            self.apply(entries, each.change)
        return {name: inode.after_cut(loss, random) for name, inode in entries.items()}


class Disk:
    """A directory that was empty before these calls, as it is at the time `at_ns`.

    A change can reach the disk as soon as its call begins. A sync holds only once it has returned.
    """

    def __init__(self, calls: Iterable[Call], at_ns: float = float("inf")) -> None:
        self._root = Directory()
        for call in sorted(calls, key=lambda call: call.begin_ns):
            if call.begin_ns <= at_ns:
                self._carry_out(call, has_returned=call.end_ns <= at_ns)

    def after_cut(self, loss: Loss, random: Random) -> Tree:
        return self._root.after_cut(loss, random)

    def _carry_out(self, call: Call, *, has_returned: bool) -> None:
        match operation := call.operation:
            case Create(path):
                if path.name not in self._find(path.parent, Directory).current:
                    self._find(path.parent, Directory).change({path.name: File()})
            case MakeDirectory(path):
                self._find(path.parent, Directory).change({path.name: Directory()})
            case Write(path) | Resize(path):
                file = self._find(path, File)
                change = file.change(operation)
                if isinstance(operation, Write) and operation.is_synced and has_returned:
                    file.make_durable([change])
            case Rename(path, target) if path.parent == target.parent:
                entries = {path.name: None, target.name: self._find(path)}
                self._find(path.parent, Directory).change(entries)
            case Rename(path, target):
                self._find(target.parent, Directory).change({target.name: self._find(path)})
                self._find(path.parent, Directory).change({path.name: None})
            case Link(path, target):
                self._find(target.parent, Directory).change({target.name: self._find(path, File)})
            case Remove(path):
                self._find(path)
                self._find(path.parent, Directory).change({path.name: None})
            case Sync(path):
                inode = self._find(path)
                if has_returned:
                    inode.make_durable(inode.changes)
            case _:
                raise NotUnderstood(f"the model does not know {operation}")

    def _find(self, path: PurePath, kind: type = _Inode):
        inode = self._root
        for name in path.parts:
            inode = inode.current.get(name) if isinstance(inode, Directory) else None
        if not isinstance(inode, kind):
            raise NotUnderstood(f"the model has no such file or directory: {path}")
        return inode


def write_tree(directory: Path, tree: Tree) -> None:
    directory.mkdir()
    for name, content in tree.items():
        if isinstance(content, dict):
            write_tree(directory / name, content)
        else:
            (directory / name).write_bytes(content)


def read_tree(directory: Path) -> Tree:
    return {path.name: read_tree(path) if path.is_dir() else path.read_bytes() for path in directory.iterdir()}
