"""The storage location of a backup or a published copy: a directory or an S3 bucket."""

import re
import shutil
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from uuid import uuid4

from iotdb_cluster.apps.backup import s3
from iotdb_cluster.errors import CommandRefused, StartRefused
from iotdb_cluster.storage.logstore.disk import LOCK_FILE, RealDisk, ShareDisk
from iotdb_cluster.system.lookups import exists, files_below
from iotdb_cluster.system.temporary_files import temporary_directory

_COPY_BYTES = 8 << 20
_RENAME_MAX_BYTES = 5 << 30
"""The size of the largest object that S3 can rename.

A rename is one copy request, which S3 refuses for larger objects.
"""
_UPLOAD_PREFIX = ".upload-"

_FOREIGN_NAME = re.compile(
    r"lost\+found|[#.]snapshots?|\.zfs|#recycle|\.recycle|@eaDir|@Recycle|@Recently-Snapshot|\.Trash(es|-\d+)"
    r"|\$RECYCLE\.BIN|System Volume Information|Thumbs\.db|desktop\.ini|\.DS_Store|\.fseventsd|\.Spotlight-V100",
    re.IGNORECASE,
)
"""Matches the names that file systems, file servers and desktops put into a directory that its user thinks is empty."""


class Place:
    """A directory that holds a backup or a published copy, and the base class of the S3 variant `Bucket`.

    Files are read and written through `disk`. Call `fetch` before reading and `store` after writing, because the `disk`
    of an S3 bucket is only temporary.
    """

    checks_itself = False
    """True if the storage notices and repairs corruption by itself, so that a backup need not reread its old files."""

    def __init__(self, name: str, disk: RealDisk, *, is_private: bool = False) -> None:
        self.name = name
        self.disk = disk
        self._is_private = is_private

    def sizes(self, directory: str) -> dict[str, int]:
        """Return the size of each file and subdirectory in a directory, by name."""
        prefix, found = f"{directory}/" if directory else "", {}
        for name in self.disk.list_directory(directory):
            with suppress(FileNotFoundError):  # Another command has removed it meanwhile.
                found[name] = self.disk.size(prefix + name)
        return found

    def files_below(self, directory: str) -> set[str]:
        root = self.disk.root
        return {path.relative_to(root).as_posix() for path in files_below(root / directory)}

    def is_open_to_others(self, directory: str) -> bool:
        """Tell whether the permissions let other users into a subdirectory. For an S3 bucket, this is always False."""
        levels = (self.disk.root, self.disk.root / directory)
        return all(level.stat().st_mode & 0o011 for level in levels)

    def fetch(self, path: str) -> None:
        """Make a file available on `disk`, if it exists. For a local directory, there is nothing to do."""

    def store(self, path: str) -> None:
        """Make a finished file of `disk` a permanent part of this location.

        Readers never see a partial file, unless the upload of a file that is too large for S3 to rename is cut off.
        """
        if self._is_private:
            _keep_from_others(self.disk.root / path)
            _keep_from_others((self.disk.root / path).parent)

    def release(self, path: str) -> None:
        """Free the temporary copy that `fetch` has made of a file. For a local directory, there is nothing to do."""

    def remove(self, path: str) -> None:
        self.disk.remove(path)

    def remove_directory(self, path: str) -> None:
        self.disk.remove_directory(path)

    def read(self, path: str) -> bytes:
        self.fetch(path)
        return self.disk.read(path)

    def write(self, path: str, data: bytes) -> None:
        self.disk.write_durably(path, data)
        self.store(path)

    def add_marker(self, path: str) -> None:
        """Create an empty file in an existing directory. It needs no lock, so a reader may do that."""
        (self.disk.root / path).touch()
        # The next backup opens it, perhaps as another user.
        with suppress(OSError):
            (self.disk.root / path).chmod(0o644)

    def remove_marker(self, path: str) -> None:
        (self.disk.root / path).unlink(missing_ok=True)


class Bucket(Place):
    """An S3 prefix that holds a backup or a published copy. Files pass through the temporary directory `disk`."""

    checks_itself = True

    def __init__(self, uri: str, disk: RealDisk) -> None:
        from pyarrow import fs  # loading its S3 client takes a while

        super().__init__(s3.without_keys(uri), disk)
        self._fs = fs
        self._uri = uri
        with self._errors():
            self._remote, root = s3.connect(uri)
        self._root: str = root.rstrip("/")

    def sizes(self, directory: str) -> dict[str, int]:
        selector = self._fs.FileSelector(f"{self._root}/{directory}".rstrip("/"), allow_not_found=True)
        with self._errors():
            return {info.base_name: info.size or 0 for info in self._remote.get_file_info(selector)}

    def files_below(self, directory: str) -> set[str]:
        selector = self._fs.FileSelector(f"{self._root}/{directory}", allow_not_found=True, recursive=True)
        with self._errors():
            found = self._remote.get_file_info(selector)
        return {info.path.removeprefix(f"{self._root}/") for info in found if info.is_file}

    def fetch(self, path: str) -> None:
        target = self.disk.root / path
        with self._errors():
            if target.exists() or not self._remote.get_file_info(f"{self._root}/{path}").is_file:
                return
            target.parent.mkdir(parents=True, exist_ok=True)
            with (
                self._remote.open_input_stream(f"{self._root}/{path}", compression=None) as source,
                target.open("wb") as copy,
            ):
                shutil.copyfileobj(source, copy, _COPY_BYTES)

    def store(self, path: str) -> None:
        """Upload a file under a temporary name that readers ignore, and then rename it.

        The detour is needed because Arrow cannot abort an upload: it completes an abandoned one with the bytes that it
        has got. A file that is too large for S3 to rename is uploaded directly.
        """
        target, upload = f"{self._root}/{path}", f"{self._root}/{_UPLOAD_PREFIX}{uuid4().hex}"
        with self._errors():
            if self.disk.size(path) > _RENAME_MAX_BYTES:
                self._upload(path, target)
            else:
                try:
                    self._upload(path, upload)
                    self._remote.move(upload, target)
                except BaseException:
                    with suppress(OSError):
                        self._remote.delete_file(upload)
                    raise
        self.release(path)

    def _upload(self, path: str, target: str) -> None:
        with (
            (self.disk.root / path).open("rb") as source,
            self._remote.open_output_stream(target, compression=None) as copy,
        ):
            shutil.copyfileobj(source, copy, _COPY_BYTES)

    def release(self, path: str) -> None:
        self.disk.remove(path)

    def remove(self, path: str) -> None:
        with self._errors():
            self._remote.delete_file(f"{self._root}/{path}")
        self.release(path)

    def remove_unfinished_uploads(self) -> None:
        """Remove the temporary objects of runs that were killed, or lost their connection, during `store`."""
        for name in self.sizes(""):
            if name.startswith(_UPLOAD_PREFIX):
                self.remove(name)

    def remove_directory(self, path: str) -> None:
        with self._errors():
            self._remote.delete_dir(f"{self._root}/{path}")

    def add_marker(self, path: str) -> None:
        with self._errors():
            self._remote.open_output_stream(f"{self._root}/{path}", compression=None).close()

    def remove_marker(self, path: str) -> None:
        with self._errors(), suppress(FileNotFoundError):
            self._remote.delete_file(f"{self._root}/{path}")

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except (OSError, ValueError) as error:
            raise CommandRefused(f"{self.name}: {s3.explain(error, self._uri)}") from None


def _keep_from_others(path: Path) -> None:
    # Some shares and exFAT have no permissions for each file. `is_open_to_others` notices that.
    with suppress(OSError):
        path.chmod(path.stat().st_mode & ~0o077)


@contextmanager
def scratch_disk() -> Iterator[RealDisk]:
    """Provide a temporary directory that only this user can read."""
    with temporary_directory("iotdb-cluster-") as name, closing(RealDisk(Path(name))) as disk:
        yield disk


@contextmanager
def open_place(
    name: str, what: str, marks: Collection[str], *, to_write: bool, is_private: bool = False
) -> Iterator[Place]:
    """Open a directory or an `s3://` address as the location of a backup or a published copy.

    The location must be empty, or contain one of the names in `marks`, by which it is recognised as `what` (such as "a
    backup"). Raises `CommandRefused` otherwise.

    A directory to write to is created and locked. If it `is_private`, only the owner may enter the subdirectories
    `marks`. The directory itself keeps its permissions unless it is new, because it may be a mount point.
    """
    if name.startswith("s3://"):
        with scratch_disk() as disk:
            bucket = Bucket(name, disk)
            _check_content(bucket, what, marks)
            if to_write:
                bucket.remove_unfinished_uploads()
            yield bucket
        return
    if "://" in name:
        raise CommandRefused(f"{s3.without_keys(name)} is neither a directory nor an address that begins with s3://")
    root = Path(name)
    is_new = not exists(root)
    if not (root.is_dir() or (is_new and to_write)):
        raise CommandRefused(f"{name} is not a directory")
    _check_content(Place(name, RealDisk(root, read_only=True)), what, marks)
    try:
        disk = ShareDisk(root, read_only=not to_write, foreign=_FOREIGN_NAME)
    except StartRefused as error:
        raise CommandRefused(f"{error}: wait until it has finished") from error
    with closing(disk):
        if is_private and to_write:
            if is_new:
                _keep_from_others(root)
            for mark in marks:
                disk.make_directory(mark)
                _keep_from_others(root / mark)
        yield Place(name, disk, is_private=is_private)


def _check_content(place: Place, what: str, marks: Collection[str]) -> None:
    names = {
        name
        for name in place.sizes("")
        if not (name == LOCK_FILE or name.startswith(_UPLOAD_PREFIX) or _FOREIGN_NAME.fullmatch(name))
    }
    if names and names.isdisjoint(marks):
        raise CommandRefused(f"{place.name} is not empty, and not {what} of iotdb-cluster: it has {min(names)}")
