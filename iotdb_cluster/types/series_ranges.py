"""A bounded set of time ranges of series. Paths lack their database, as in `pipes.py`."""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field

from iotdb_cluster.types.pipes import WHOLE_DEVICE, SeriesKey
from iotdb_cluster.types.spans import MarkedSpan, joined, lies_in, subtracted, within

RANGES_MAX = 1_024
_PATHS_MAX_BYTES = 128 * RANGES_MAX
"""The maximum total size of the paths. Very long paths lower the limit, so that the set fits into one request."""

ALL_SERIES: SeriesKey = ("*", WHOLE_DEVICE)

_WIDER_KEYS: tuple[Callable[[SeriesKey], SeriesKey], ...] = (
    lambda key: key,
    lambda key: (key[0], WHOLE_DEVICE),
    lambda key: ALL_SERIES,
)


@dataclass(frozen=True, slots=True)
class SeriesRanges:
    """A bounded set of time ranges for each series.

    Beyond `RANGES_MAX`, the ranges of each series are merged, then those of each device, and then all.

    So the set may cover too much, but never too little.
    """

    spans: Mapping[SeriesKey, tuple[MarkedSpan, ...]] = field(default_factory=dict)
    """The time ranges by key. A key names a series, a `WHOLE_DEVICE`, or `ALL_SERIES`."""

    def __len__(self) -> int:
        return sum(map(len, self.spans.values()))

    def of(self, key: SeriesKey) -> list[MarkedSpan]:
        """Return the time ranges of one series."""
        return [span for wider in _WIDER_KEYS for span in self.spans.get(wider(key), ())]

    def overlaps(self, times: MarkedSpan) -> bool:
        return any(within(spans, times) for spans in self.spans.values())

    def with_ranges(self, ranges: Iterable[tuple[SeriesKey, MarkedSpan]]) -> SeriesRanges:
        added: dict[SeriesKey, list[MarkedSpan]] = {}
        for key, span in ranges:
            if not lies_in(span, self.of(key)):
                added.setdefault(key, list(self.spans.get(key, ()))).append(span)
        return _bounded({**self.spans, **{key: joined(spans) for key, spans in added.items()}})

    def without_times(self, times: Collection[MarkedSpan]) -> SeriesRanges:
        left = {key: joined(subtracted(spans, times)) for key, spans in self.spans.items()}
        return _bounded({key: spans for key, spans in left.items() if spans})

    def without_series(self, keys: Collection[SeriesKey]) -> SeriesRanges:
        return SeriesRanges({key: spans for key, spans in self.spans.items() if key not in keys})


def _bounded(spans: Mapping[SeriesKey, tuple[MarkedSpan, ...]]) -> SeriesRanges:
    ranges = SeriesRanges(spans)
    for wider in _WIDER_KEYS:
        path_bytes = sum(len((device + name).encode()) for device, name in ranges.spans)
        if len(ranges) <= RANGES_MAX and path_bytes <= _PATHS_MAX_BYTES:
            break
        grouped: dict[SeriesKey, list[MarkedSpan]] = {}
        for key, of_key in ranges.spans.items():
            grouped.setdefault(wider(key), []).extend(of_key)
        ranges = SeriesRanges({key: (_hull(group),) for key, group in grouped.items()})
    return ranges


def _hull(spans: Collection[MarkedSpan]) -> MarkedSpan:
    return MarkedSpan(min(span.first for span in spans), max(span.last for span in spans))
