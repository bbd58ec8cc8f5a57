"""Records *disputes*, the time ranges in which a replica differs from another one.

See docs/internals/storage.md, "Replicas that differ". A *verdict* holds what the comparisons have found in one
database: the differences with each peer, and the ranges in which a majority contradicts this replica.

Layout of the file: the CRC-32 of the rest as u32, little-endian, then JSON with `[first, last]` pairs by database.
Its key `verdicts` may have the `Verdict` of each database.
The file is removed when the last dispute ends.
"""

import json
import zlib
from collections.abc import Iterable, Mapping
from threading import Lock
from typing import Any

import structlog

from iotdb_cluster.errors import Corruption, MalformedInput
from iotdb_cluster.storage.timeseries.jobs.leftovers import DISPUTES_FILE
from iotdb_cluster.storage.timeseries.parquet.manifest import decoding_json, whole_number
from iotdb_cluster.types.damage import may_exist, read_stored
from iotdb_cluster.types.disk import Disk
from iotdb_cluster.types.disputes import Difference, Verdict
from iotdb_cluster.types.identity import NodeId
from iotdb_cluster.types.periods import Checksum
from iotdb_cluster.types.spans import MarkedSpan, joined

log = structlog.get_logger()

_CRC_BYTES = 4

_VERDICTS = "verdicts"
"""The JSON key of the verdicts, beside those of the databases. No database has this name: each begins with `root`."""

Spans = tuple[MarkedSpan, ...]


class Disputes:
    """The time ranges in which one replica differs from others, and what its comparisons have found, saved in a file.

    Before a copy from another replica replaces the files of these ranges, it keeps them in the directory `damaged`. The
    ranges outlast merges and restarts.

    Any thread may call it. The node's event loop may read it, but not change it, because a change writes the file. Each
    mapping is replaced as a whole, so callers may keep it.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._path = f"{directory}/{DISPUTES_FILE}"
        self._lock = Lock()
        self._spans: Mapping[str, Spans] = {}
        self.verdicts: Mapping[str, Verdict] = {}
        """The result of the comparisons with other replicas, by database.

        Each of these databases has disputed ranges.
        """
        self._is_closed = False
        self.comparison_requests = 0
        self._last_choice_request = 0
        self.served_requests = 0
        """The value of `comparison_requests` at the beginning of the last comparison that has ended."""
        if may_exist(disk, self._path):
            self._load()

    def by_database(self) -> Mapping[str, Spans]:
        return self._spans

    def verdict_on(self, database: str) -> Verdict:
        return self.verdicts.get(database, Verdict())

    @property
    def is_outvoted(self) -> bool:
        return any(verdict.outvoted for verdict in self.verdicts.values())

    def suspects(self, peer: NodeId) -> bool:
        return any(peer in verdict.suspects for verdict in self.verdicts.values())

    @property
    def awaits_comparison(self) -> bool:
        return self.comparison_requests > self.served_requests

    @property
    def awaits_comparison_for_choice(self) -> bool:
        return self._last_choice_request > self.served_requests

    def request_comparison(self, *, is_for_choice: bool = False) -> None:
        """Ask for a comparison with the other replicas soon.

        `is_for_choice` says that `resolve --take` waits for it. Such a comparison may flush first, so that it can
        compare whole sets of overlapping files.
        """
        with self._lock:
            self.comparison_requests += 1
            if is_for_choice:
                self._last_choice_request = self.comparison_requests

    def add(self, database: str, spans: Iterable[MarkedSpan]) -> None:
        """Mark time ranges as disputed, durably. If there are many, neighbours are joined, so they may cover more."""
        with self._lock:
            after = {**self._spans, database: joined([*self._spans.get(database, ()), *spans])}
            self._save(after, self.verdicts)

    def record(self, database: str, verdict: Verdict) -> None:
        """Replace the result of the comparisons for a database, durably. Its disputed time ranges must have been added
        before.
        """
        with self._lock:
            verdicts = (
                _without(self.verdicts, database) if verdict == Verdict() else {**self.verdicts, database: verdict}
            )
            self._save(self._spans, verdicts)

    def end(self, database: str, seen: Spans) -> None:
        """Forget a database's disputed ranges and its verdict, unless `add` was called for it in the meantime.

        `seen` are the ranges that `by_database` gave before the comparison.
        """
        with self._lock:
            if self._spans.get(database) is seen:
                self._save(_without(self._spans, database), _without(self.verdicts, database))

    def close(self) -> None:
        """Stop writing the file. A later write would create the directory of a dropped replica again."""
        with self._lock:
            self._is_closed = True

    def _save(self, spans: Mapping[str, Spans], verdicts: Mapping[str, Verdict]) -> None:
        if (spans, verdicts) != (self._spans, self.verdicts) and not self._is_closed:
            if spans:
                self._disk.write_durably(self._path, _encoded(spans, verdicts))
            else:
                self._disk.remove(self._path)
        self._spans = spans
        self.verdicts = verdicts

    def _load(self) -> None:
        try:
            self._spans, self.verdicts = _decoded(read_stored(self._disk, self._path))
        except (Corruption, MalformedInput) as damage:
            # The next comparison of either replica notes these times again.
            log.warning("disputes_damaged", path=self._path, reason=str(damage))
        self.request_comparison()


def _without[T](by_database: Mapping[str, T], database: str) -> dict[str, T]:
    return {path: value for path, value in by_database.items() if path != database}


def _encoded(spans: Mapping[str, Spans], verdicts: Mapping[str, Verdict]) -> bytes:
    listed: dict[str, object] = {database: _spans_json(own) for database, own in spans.items()}
    if verdicts:
        listed[_VERDICTS] = {database: _verdict_json(verdict) for database, verdict in verdicts.items()}
    body = json.dumps(listed, sort_keys=True).encode("ascii")
    return _crc_of(body) + body


def _spans_json(spans: Spans) -> list[list[int]]:
    return [[span.first, span.last] for span in spans]


def _verdict_json(verdict: Verdict) -> dict[str, object]:
    differences = [
        [peer, each.first, each.last, each.own.points, each.own.total, each.other.points, each.other.total]
        for peer, own in sorted(verdict.differences.items())
        for each in own
    ]
    return {"differences": differences, "outvoted": _spans_json(verdict.outvoted)}


def _decoded(data: bytes) -> tuple[dict[str, Spans], dict[str, Verdict]]:
    body = data[_CRC_BYTES:]
    if data[:_CRC_BYTES] != _crc_of(body):
        raise MalformedInput("the checksum is wrong")
    with decoding_json(_CRC_BYTES):
        listed = dict(json.loads(body))
        verdicts = {database: _verdict_of(raw) for database, raw in dict(listed.pop(_VERDICTS, {})).items()}
        return {database: _spans_of(pairs) for database, pairs in listed.items()}, verdicts


def _spans_of(pairs: Any) -> Spans:
    return joined(MarkedSpan(whole_number(first), whole_number(last)) for first, last in pairs)


def _verdict_of(raw: Any) -> Verdict:
    differences: dict[NodeId, list[Difference]] = {}
    for numbers in raw["differences"]:
        peer, first, last, own_points, own_total, other_points, other_total = map(whole_number, numbers)
        difference = Difference(first, last, Checksum(own_points, own_total), Checksum(other_points, other_total))
        differences.setdefault(NodeId(peer), []).append(difference)
    return Verdict({peer: tuple(own) for peer, own in differences.items()}, _spans_of(raw["outvoted"]))


def _crc_of(body: bytes) -> bytes:
    return zlib.crc32(body).to_bytes(_CRC_BYTES, "little")
