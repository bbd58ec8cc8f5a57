"""Tests whether the data files of a backup are usable, for `backup`, `--verify`, `--keep` and `restore`.

A backup may come from anywhere. So the memory for the rows of a file is estimated before they are decoded.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from iotdb_cluster.apps.backup.decoded_size import USUAL_BYTES, decoded_bytes
from iotdb_cluster.apps.backup.places import Place
from iotdb_cluster.errors import CommandRefused, Corruption, RequestError
from iotdb_cluster.storage.timeseries.parquet.manifest import DataFile
from iotdb_cluster.storage.timeseries.parquet.merging import Key
from iotdb_cluster.storage.timeseries.parquet.reader import verify_file
from iotdb_cluster.storage.timeseries.parquet.usable import (
    DECODING_ERRORS,
    Miswritten,
    check_content,
    check_footer,
    costs_rows,
    invalid_content_text,
)
from iotdb_cluster.types.helpers.sizes import MIB
from iotdb_cluster.types.precision import LEAST_TIME

FILES = "files"

_WITHOUT_IT = "'restore --skip-damaged' restores all other files, and 'restore --at N' another generation"
_AFTER_DECAY = (
    "move it out of the backup, and keep it, because it may be the only copy of its points. "
    f"The next backup copies it again if the cluster still has it. {_WITHOUT_IT}"
)
_WITH_ROWS = "a restore takes its rows as they are: compare them with those of an earlier generation"


def path_of(file: DataFile) -> str:
    return f"{FILES}/{file.directory_path}"


class SavedFiles:
    """Tests the data files of a backup. It decodes each file once, and remembers the result."""

    def __init__(self, place: Place, decoded_max_mb: int) -> None:
        self._place = place
        self._decoded_max_mb = decoded_max_mb
        self._results: dict[str, Corruption | None] = {}
        self._decoded_bytes: dict[str, int] = {}

    def damage_of(self, file: DataFile) -> Corruption | None:
        """Return the damage of a file, or None if it is usable.

        The file is tested, unless that was done before. If its rows would exceed the memory limit, they are not
        decoded, and only its checksums and its footer are tested.
        """
        path = path_of(file)
        if path not in self._results:
            try:
                self._fetch(file)
            except Corruption as damage:
                self._results[path] = damage
            self._place.release(path)
        return self._results[path]

    def known_damage(self, files: Sequence[DataFile]) -> list[Corruption]:
        """Return the damage that earlier tests have found in these files."""
        return [damage for file in files if (damage := self._results.get(path_of(file))) is not None]

    def has_passed(self, file: DataFile) -> bool:
        """True if this run has decoded all rows of a file, and found no fault."""
        path = path_of(file)
        is_usable = path in self._results and self._results[path] is None
        return is_usable and self._decoded_bytes[path] <= self._decoded_max_mb * MIB

    def check_copy(self, file: DataFile, *, tests_rows: bool = True) -> None:
        """Test the content of a local data file whose checksums were just verified, and remember the result.

        Without `tests_rows`, it only estimates the decoded size of the rows and tests the footer. The file does not
        count as tested then. The rows are not decoded either if they would exceed the memory limit.
        """
        path = path_of(file)
        disk = self._place.disk
        limit_bytes = self._decoded_max_mb * MIB
        try:
            with self._decoding([file]):
                self._decoded_bytes[path] = decoded_bytes(disk.root / path, limit_bytes)
                check = check_content if tests_rows and self._decoded_bytes[path] <= limit_bytes else check_footer
                check(disk, FILES, file)
        except Miswritten as damage:
            self._results[path] = damage
            return
        if tests_rows:
            self._results[path] = None

    def check_size(self, files: Sequence[DataFile]) -> None:
        """Raise `CommandRefused` if reading these tested, overlapping files together would exceed the memory limit.

        The reader holds one row group of each open file. It proceeds by device and time, so files that have different
        ranges of devices (tiles) are usually not open at the same time.
        """
        large = [file for file in files if self._decoded_bytes.get(path_of(file), 0) > USUAL_BYTES]
        begun: list[tuple[Key | None, int]] = []
        for file in sorted(large, key=lambda file: self._keys_of(file)[0]):
            first, last = self._keys_of(file)
            begun = [(end, excess) for end, excess in begun if end is None or first <= end]
            begun.append((last, self._decoded_bytes[path_of(file)] - USUAL_BYTES))
            size = USUAL_BYTES + sum(excess for _, excess in begun)
            if size > self._decoded_max_mb * MIB:
                raise CommandRefused(
                    f"{self._where(file)} needs at least {size // MIB} MB of memory for its rows, but the "
                    f"limit is {self._decoded_max_mb} MB. If you trust this backup, raise it with --decoded-max-mb"
                )

    def _keys_of(self, file: DataFile) -> tuple[Key, Key | None]:
        """Return the lower and upper bound of a file's rows as (device, time). An upper bound of None means no limit.

        The file's recorded range of series counts only if the test has confirmed it.
        """
        if file.series is None or self.known_damage([file]):
            return ("", LEAST_TIME), None
        return (file.series.first_device, file.min_time), (file.series.last_device, file.max_time)

    @contextmanager
    def reading(self, files: Sequence[DataFile], *, tests_rows: bool = True) -> Iterator[None]:
        """Keep overlapping files available on the local disk while the block decodes them. Raises `Corruption`.

        The block may try a file that has invalid content despite correct checksums, because `restore --merge` of some
        series or time ranges needs only a part of it. `tests_rows` is as in `check_copy`.
        """
        for file in files:
            self._fetch(file, tests_rows=tests_rows)
        for damage in self.known_damage([file for file in files if path_of(file) not in self._decoded_bytes]):
            raise damage
        self.check_size(files)
        try:
            with self._decoding(files):
                yield
        except Miswritten as failure:
            raise next(filter(costs_rows, self.known_damage(files)), failure) from failure.__cause__
        for file in files:
            self._place.release(path_of(file))

    def _fetch(self, file: DataFile, *, tests_rows: bool = True) -> None:
        """Bring a file to the local disk, and test it.

        Raises `Corruption` only if the file is missing or unreadable, or if its bytes differ from their checksums.
        """
        path = path_of(file)
        self._place.fetch(path)
        try:
            verify_file(self._place.disk, path, file)
        except Corruption as damage:
            raise Corruption(self._where(file), damage.offset, damage.what, _AFTER_DECAY) from damage
        if path not in self._results:
            self.check_copy(file, tests_rows=tests_rows)

    @contextmanager
    def _decoding(self, files: Sequence[DataFile]) -> Iterator[None]:
        """Convert errors from decoding files with correct checksums to `Miswritten`, with advice for a restore.

        A lack of memory becomes `CommandRefused` instead.
        """
        where = self._where(files[0]) + (" or a file that overlaps it" if len(files) > 1 else "")
        try:
            yield
        except MemoryError as error:
            raise CommandRefused(f"{where} cannot be decoded in the memory that this process may use") from error
        except Miswritten as damage:
            way_out = _WITH_ROWS if damage.has_rows else _WITHOUT_IT
            raise Miswritten(where, damage.what, way_out, has_rows=damage.has_rows) from damage
        except (RequestError, *DECODING_ERRORS) as error:
            raise Miswritten(where, invalid_content_text(error), _WITHOUT_IT) from error

    def _where(self, file: DataFile) -> str:
        return f"{self._place.name}/{path_of(file)}"
