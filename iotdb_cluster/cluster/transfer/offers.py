"""The files that other nodes may read by `readFile`. A snapshot or a slot move offers them."""

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from weakref import WeakValueDictionary

from zlib_ng.zlib_ng import crc32

from iotdb_cluster.clock import Clock
from iotdb_cluster.cluster.transfer.offered_history import OfferedHistory
from iotdb_cluster.errors import FileDamaged, PathNotFound, StorageFailure
from iotdb_cluster.protocol.payloads.periods import Detail, PeriodsPage, PeriodsRequest, decode_message
from iotdb_cluster.protocol.payloads.records import encode_record
from iotdb_cluster.storage.timeseries.parquet.manifest import CHECK_BLOCK_BYTES, DataFile
from iotdb_cluster.types.disk import Disk

OFFER_MAX_COUNT = 64
"""The most offers that are open at once. One more ends the offer that was least recently read."""


@dataclass(slots=True, eq=False)
class Offer:
    """A set of files that other nodes may read for a limited time. Reading any of them extends that time.

    Invariant: `release` is called once, when the offer has ended and no read of it is running.
    """

    paths: frozenset[str]
    release: Callable[[], None]
    ends_at_ms: int
    reads: int = 0
    has_ended: bool = False
    history: OfferedHistory | None = None
    """The object that lists the offered files in pages, for a caller that knows `number`."""
    number: int = 0
    serves_copy: bool = False
    """True once its files were read. A repair that finds nothing of use only lists them, and does so every minute."""


class OfferedFiles:
    """Keeps the open offers of this node, and serves their files and lists of periods.

    An offer ends when it is withdrawn, after `idle_ms` without a read, or when too many are open (`OFFER_MAX_COUNT`).
    Any thread may call it.
    """

    def __init__(
        self,
        disk: Disk,
        clock: Clock,
        idle_ms: int,
        note_damage: Callable[[str, str], None] = lambda path, why: None,
        data_file_at: Callable[[str], DataFile | None] = lambda path: None,
    ) -> None:
        """Create an empty set of offers.

        `note_damage` is called with the path of a damaged file, and `data_file_at` finds the checksums of a path.
        """
        self._data_file_at = data_file_at
        self._note_damage = note_damage
        self._disk = disk
        self._clock = clock
        self._idle_ms = idle_ms
        self._guard = threading.Lock()
        self._offers: list[Offer] = []
        self._checksum_locks: WeakValueDictionary[tuple[str, int], threading.Lock] = WeakValueDictionary()
        """A lock for each time range whose checksums are being computed, by its database and its last timestamp."""

    def __len__(self) -> int:
        return len(self._offers)

    @property
    def serves_copy(self) -> bool:
        with self._guard:
            return any(offer.serves_copy for offer in self._offers)

    def offer(
        self, paths: Iterable[str], release: Callable[[], None], history: OfferedHistory | None = None, number: int = 0
    ) -> Offer:
        """Allow reading these files. `release` is called once after the offer has ended."""
        self.expire()
        offer = Offer(frozenset(paths), release, self._clock.now_ms() + self._idle_ms, history=history, number=number)
        with self._guard:
            self._offers.append(offer)
            evicted = min(self._offers, key=_ends_at_ms) if len(self._offers) > OFFER_MAX_COUNT else None
        if evicted is not None:
            self.withdraw(evicted)
        return offer

    def withdraw(self, offer: Offer) -> None:
        """End an offer. Repeated calls do nothing."""
        with self._guard:
            if offer.has_ended:
                return
            offer.has_ended = True
            self._offers.remove(offer)
            is_free = offer.reads == 0
        if is_free:
            offer.release()

    def expire(self) -> None:
        now_ms = self._clock.now_ms()
        with self._guard:
            ended = [offer for offer in self._offers if offer.ends_at_ms <= now_ms]
        for offer in ended:
            self.withdraw(offer)

    def read(self, path: str, offset: int, length: int) -> bytes:
        """At most `length` bytes from `offset`; empty after the end.

        Raise `PathNotFound` if no offer has the file, and `FileDamaged` if the file is found to be damaged. Only the
        checksum blocks that lie wholly within these bytes are verified, and only for a known data file.
        """
        self.expire()
        offer = self._acquire(lambda each: path in each.paths, reads_files=True)
        if offer is None:
            raise PathNotFound(f"this node does not offer the file {path[:200]!r}")
        try:
            # Some disks fail when seeking far beyond the end, and a failing disk stops the node.
            if offset >= self._checked_size(path):
                return b""
            chunk = self._disk.read(path, offset, length)
            self._verify(path, offset, chunk)
            return chunk
        except FileNotFoundError as error:
            if self._data_file_at(path) is not None:
                raise self._noted(path, "the file is missing") from error
            raise PathNotFound(f"this node no longer has the replica with the file {path[:200]!r}") from error
        except StorageFailure as failure:
            if failure.is_bad_sector:
                self._note_damage(path, str(failure))
                raise FileDamaged(f"{path}, offset {offset}: {failure}") from failure
            raise
        finally:
            self._release(offer)

    def list_periods(self, request: bytes) -> bytes:
        """Answer an encoded `PeriodsRequest`. Raise `PathNotFound` if its offer has ended."""
        self.expire()
        asked = decode_message(PeriodsRequest, request)
        reads_files = asked.detail is Detail.ALL_CHECKSUMS
        offer = self._acquire(
            lambda each: each.history is not None and each.number == asked.offer, reads_files=reads_files
        )
        if offer is None or offer.history is None:
            raise PathNotFound(f"the offer {asked.offer} of this node has ended")
        try:
            if asked.withdraws:
                self.withdraw(offer)
                return encode_record(PeriodsPage((), has_more=False))
            page = self._computed_page(offer.history, asked) if reads_files else offer.history.page(asked)
            return encode_record(page)
        except FileNotFoundError as error:
            raise PathNotFound(f"this node no longer has the files of its offer {asked.offer}") from error
        finally:
            self._release(offer)

    def _computed_page(self, history: OfferedHistory, request: PeriodsRequest) -> PeriodsPage:
        """Let one request at a time compute the checksums of a range. The others then find them saved.

        Reading a long range of history that is sorted by series (tiles) can take longer than a move waits for the
        response. If each repeated request read it, too, ever more threads would share the CPU, and none might
        finish.
        """
        with self._guard:
            lock = self._checksum_locks.setdefault((request.database, request.last), threading.Lock())
        with lock:
            return history.page(request)

    def _verify(self, path: str, offset: int, chunk: bytes) -> None:
        """Compare the whole blocks in a chunk with their checksums, if `path` is a known data file.

        The caller checks its copy, too, but only this node can repair the file. If it did not notice the damage, it
        would serve the same bytes until its next check of all files, which may be weeks away.
        """
        file = self._data_file_at(path)
        if file is None:
            return
        first = -(-offset // CHECK_BLOCK_BYTES)
        for number in range(first, len(file.block_checks)):
            start = number * CHECK_BLOCK_BYTES
            end = min(start + CHECK_BLOCK_BYTES, file.size)
            if end > offset + len(chunk):
                return
            if crc32(memoryview(chunk)[start - offset : end - offset]) != file.block_checks[number]:
                raise self._noted(path, f"the checksum of bytes {start} to {end} is wrong")

    def _checked_size(self, path: str) -> int:
        size = self._disk.size(path)
        file = self._data_file_at(path)
        if file is not None and size != file.size:
            raise self._noted(path, f"it has {size} bytes instead of {file.size}")
        return size

    def _noted(self, path: str, why: str) -> FileDamaged:
        """Record that a file is damaged, and return the error for the caller.

        The next offer then tells its receiver to get the file's time range from another replica.
        """
        self._note_damage(path, why)
        return FileDamaged(f"{path}: {why}")

    def _acquire(self, is_wanted: Callable[[Offer], bool], *, reads_files: bool) -> Offer | None:
        """Extend the life of the offers that match `is_wanted`, and return one of them, or None. Its files stay until
        `_release`.
        """
        ends_at_ms = self._clock.now_ms() + self._idle_ms
        with self._guard:
            offers = list(filter(is_wanted, self._offers))
            for offer in offers:
                offer.ends_at_ms = ends_at_ms
                offer.serves_copy |= reads_files
            if not offers:
                return None
            offers[0].reads += 1
            return offers[0]

    def _release(self, offer: Offer) -> None:
        with self._guard:
            offer.reads -= 1
            is_free = offer.has_ended and offer.reads == 0
        if is_free:
            offer.release()


def _ends_at_ms(offer: Offer) -> int:
    return offer.ends_at_ms
