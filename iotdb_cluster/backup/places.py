"""A directory or a bucket that holds a backup or a published copy."""

import shutil
import tempfile
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from iotdb_cluster.errors import CommandRefused, StartRefused
from iotdb_cluster.logstore.disk import LOCK_FILE, RealDisk

_COPY_BYTES = 8 << 20


class Place:
    """A directory. Files are read and written through `disk`; `fetch` and `store` must surround that for a bucket."""

    checks_itself = False
    """True if the place notices and repairs decay, so that a backup need not read its old files."""

    def __init__(self, name: str, disk: RealDisk) -> None:
        self.name = name
        self.disk = disk

    def sizes(self, directory: str) -> dict[str, int]:
        """The files and directories in a directory, by name."""
        prefix = f"{directory}/" if directory else ""
        return {name: self.disk.size(prefix + name) for name in self.disk.list_directory(directory)}

    def files_below(self, directory: str) -> set[str]:
        root = self.disk.root
        return {path.relative_to(root).as_posix() for path in (root / directory).rglob("*") if path.is_file()}

    def fetch(self, path: str) -> None:
        """Bring a file to `disk`, if it exists."""

    def store(self, path: str) -> None:
        """Keep a complete file of `disk`. It appears at once."""

    def release(self, path: str) -> None:
        """A fetched file is no longer needed on `disk`."""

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


class Bucket(Place):
    """A prefix in an object store. `disk` is a temporary directory."""

    checks_itself = True

    def __init__(self, uri: str, disk: RealDisk) -> None:
        from pyarrow import fs  # loading its S3 client takes a while

        super().__init__(uri.partition("?")[0], disk)
        self._fs = fs
        with self._errors():
            self._remote, root = fs.FileSystem.from_uri(uri)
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
        with self._errors(), (self.disk.root / path).open("rb") as source:
            # Closing completes the upload, so an error must not close it.
            copy: Any = self._remote.open_output_stream(f"{self._root}/{path}", compression=None)
            shutil.copyfileobj(source, copy, _COPY_BYTES)
            copy.close()
        self.release(path)

    def release(self, path: str) -> None:
        self.disk.remove(path)

    def remove(self, path: str) -> None:
        with self._errors():
            self._remote.delete_file(f"{self._root}/{path}")
        self.release(path)

    def remove_directory(self, path: str) -> None:
        with self._errors():
            self._remote.delete_dir(f"{self._root}/{path}")

    @contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except (OSError, ValueError) as error:
            raise CommandRefused(
                f"{self.name}: {error}. The bucket must exist; AWS_ENDPOINT_URL, AWS_DEFAULT_REGION, "
                "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY say how to reach it"
            ) from error


@contextmanager
def scratch_disk() -> Iterator[RealDisk]:
    """A temporary directory that only this user can read."""
    with tempfile.TemporaryDirectory(prefix="iotdb-cluster-") as name, closing(RealDisk(Path(name))) as disk:
        yield disk


@contextmanager
def open_place(name: str, what: str, marks: Collection[str], *, to_write: bool, mode: int = 0o777) -> Iterator[Place]:
    """A directory or an `s3://` address that is empty, or has one of the names in `marks`. Raises `CommandRefused`.

    A directory to write to is created with `mode`, and locked.
    """

    def checked(place: Place) -> Place:
        names = place.sizes("").keys() - {LOCK_FILE, "lost+found"}
        if names and names.isdisjoint(marks):
            raise CommandRefused(f"{place.name} is not empty, and not {what} of iotdb-cluster: it has {min(names)}")
        return place

    if name.startswith("s3://"):
        with scratch_disk() as disk:
            yield checked(Bucket(name, disk))
        return
    if "://" in name:
        raise CommandRefused(f"{name} is neither a directory nor an address that begins with s3://")
    if to_write:
        Path(name).mkdir(mode, parents=True, exist_ok=True)
    elif not Path(name).is_dir():
        raise CommandRefused(f"{name} is not a directory")
    checked(Place(name, RealDisk(Path(name), read_only=True)))
    try:
        disk = RealDisk(Path(name), read_only=not to_write)
    except StartRefused as error:
        raise CommandRefused(f"{error}: wait until it has finished") from error
    with closing(disk):
        yield Place(name, disk)
