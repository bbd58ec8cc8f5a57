"""Maps databases to slots, exactly as IoTDB 0.10 does.

The hash is MurmurHash3 x64 128 with three differences. The last bytes are signed. The two halves are added and cut to
32 bits. The length counts UTF-16 units although the bytes are UTF-8, so only the first bytes of a non-ASCII name count.
"""

import struct
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property, lru_cache

from iotdb_cluster.types.buckets import BUCKETS, Buckets, bucket_of
from iotdb_cluster.types.identity import Slot

SLOT_COUNT = 10_000
HASH_SEED = 2333

_MASK = (1 << 64) - 1
_C1 = 0x87C37B91114253D5
_C2 = 0x4CF5AD432745937F
_BLOCKS = struct.Struct("<QQ")


def _rotated(value: int, bits: int) -> int:
    return ((value << bits) | (value >> (64 - bits))) & _MASK


def _mixed(h: int) -> int:
    h ^= h >> 33
    h = (h * 0xFF51AFD7ED558CCD) & _MASK
    h ^= h >> 33
    h = (h * 0xC4CEB9FE1A85EC53) & _MASK
    return h ^ (h >> 33)


def _tail_word(tail: bytes) -> int:
    """Up to eight bytes as one word. Bytes above 127 are negative, so each inverts all higher bits."""
    word = 0
    for position, byte in enumerate(tail):
        signed = byte - 256 if byte > 127 else byte
        word ^= (signed << (8 * position)) & _MASK
    return word


def murmur128_sum(key: bytes, seed: int) -> int:
    """Return the unsigned sum of both 64-bit halves of the key's MurmurHash3, in IoTDB's variant."""
    h1 = h2 = seed & _MASK
    whole = len(key) & ~15
    for offset in range(0, whole, 16):
        k1, k2 = _BLOCKS.unpack_from(key, offset)
        h1 ^= (_rotated((k1 * _C1) & _MASK, 31) * _C2) & _MASK
        h1 = (_rotated(h1, 27) + h2) & _MASK
        h1 = (h1 * 5 + 0x52DCE729) & _MASK
        h2 ^= (_rotated((k2 * _C2) & _MASK, 33) * _C1) & _MASK
        h2 = (_rotated(h2, 31) + h1) & _MASK
        h2 = (h2 * 5 + 0x38495AB5) & _MASK
    tail = key[whole:]
    if len(tail) > 8:
        k2 = (_tail_word(tail[8:]) * _C2) & _MASK
        h2 ^= (_rotated(k2, 33) * _C1) & _MASK
    if tail:
        k1 = (_tail_word(tail[:8]) * _C1) & _MASK
        h1 ^= (_rotated(k1, 31) * _C2) & _MASK
    h1 ^= len(key)
    h2 ^= len(key)
    h1 = (h1 + h2) & _MASK
    h2 = (h2 + h1) & _MASK
    h1 = _mixed(h1)
    h2 = _mixed(h2)
    h1 = (h1 + h2) & _MASK
    h2 = (h2 + h1) & _MASK
    return (h1 + h2) & _MASK


def database_hash(database: str, seed: int = HASH_SEED) -> int:
    """The signed 32-bit hash of a database."""
    units = len(database.encode("utf-16-be")) // 2
    low = murmur128_sum(database.encode("utf-8")[:units], seed) & 0xFFFF_FFFF
    return low - (1 << 32) if low >= 1 << 31 else low


@lru_cache(maxsize=4096)
def slot_of(database: str, slot_count: int = SLOT_COUNT, seed: int = HASH_SEED) -> Slot:
    """Return the hash slot of a database. Java's remainder takes the sign of the hash, hence `abs` before `%`."""
    return abs(database_hash(database, seed)) % slot_count


@dataclass(frozen=True)
class SlotMap:
    """Maps databases and devices to their slots.

    An ordinary database has one of the 10,000 slots of IoTDB 0.10. A sharded (spread) database has a slot for each of
    its buckets (hash partitions of its devices), numbered from 10,000 on. `spread` lists these databases. It only
    grows, even if a database is dropped. So the list of a data group is a prefix of the meta group's list.
    """

    spread: tuple[str, ...] = ()

    @property
    def slot_count(self) -> int:
        return SLOT_COUNT + BUCKETS * len(self.spread)

    @cached_property
    def _firsts(self) -> dict[str, Slot]:
        return {database: SLOT_COUNT + BUCKETS * number for number, database in enumerate(self.spread)}

    def is_spread(self, database: str) -> bool:
        return database in self._firsts

    def slots_of(self, database: str) -> range:
        first = self._firsts.get(database)
        return range(slot_of(database), slot_of(database) + 1) if first is None else range(first, first + BUCKETS)

    def slot_of(self, database: str, device: str) -> Slot:
        first = self._firsts.get(database)
        return slot_of(database) if first is None else first + bucket_of(device)

    def slots_of_devices(self, database: str, devices: Iterable[str]) -> set[Slot]:
        """The slots of one or more devices of a database."""
        first = self._firsts.get(database)
        return {slot_of(database)} if first is None else {first + bucket_of(device) for device in devices}

    def buckets_in(self, database: str, slots: Iterable[Slot]) -> Buckets | None:
        """Return the buckets of a database that have one of these slots, or None if the database is not sharded."""
        first = self._firsts.get(database)
        return None if first is None else frozenset(slot - first for slot in slots if 0 <= slot - first < BUCKETS)
