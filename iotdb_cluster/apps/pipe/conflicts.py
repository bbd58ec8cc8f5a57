"""Decides which side of a pipe wins where both have a value or a label (docs/internals/pipes.md, "Conflicts").

A *label* is a tag, an attribute or an alias. The *protection* lists the time ranges and series in which the centre
(target) may have values or labels of its own, which the edge (source) must not overwrite.
"""

from collections.abc import Collection, Iterable, Sequence

from iotdb_cluster.apps.pipe.lease import PipeLease
from iotdb_cluster.apps.pipe.saved_values import SavedValues
from iotdb_cluster.apps.pipe.schema_differences import has_other_labels, labels_of, series_text, with_labels
from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.protocol.payloads.pipes import schema_digest
from iotdb_cluster.types.pipes import PipeSchema, SeriesKey
from iotdb_cluster.types.schema import Measurement
from iotdb_cluster.types.series_ranges import SeriesRanges
from iotdb_cluster.types.spans import ALL_TIMES, MarkedSpan, joined, subtracted, within


class Conflicts:
    """Decides whose value or label is kept when the edge and the centre disagree.

    The edge wins, except where the pipe's `Protection` says that the centre had something else first.

    - With `saved`, the edge wins everywhere, and all that the centre loses is saved first.
    - Otherwise, with `protects_all`, the centre wins everywhere. Its own clients may still be writing.
    - With `renews`, the protection ends where a comparison finds no conflict any more.
    """

    def __init__(self, lease: PipeLease, saved: SavedValues | None, *, protects_all: bool, renews: bool) -> None:
        self._lease = lease
        self.saved = saved
        self.protects_all = protects_all
        self._renews = renews

    # -- values --------------------------------------------------------------------------------------------------------

    def need_exact_comparison(self, times: MarkedSpan) -> bool:
        """Tell whether the centre (target) may have values of its own in this time range that must be kept or saved.

        If so, the points must be compared one by one. Otherwise, the edge's rows may simply overwrite them.
        """
        if self.saved is not None or self.protects_all:
            return True
        protection = self._lease.protection
        return bool(within(protection.uncompared, times)) or protection.values.overlaps(times)

    def protected_within(self, key: SeriesKey, times: MarkedSpan) -> Sequence[MarkedSpan]:
        if self.protects_all:
            return [times]
        protection = self._lease.protection
        return joined(within([*protection.uncompared, *protection.values.of(key)], times))

    def after_comparison(self, compared: Sequence[MarkedSpan], kept: SeriesRanges) -> None:
        """Update where the centre's (target's) own values are protected from being overwritten.

        Call it after all series in the time ranges `compared` were compared point by point. `kept` has the ranges in
        which the centre's values differ and were left as they were. These stay protected. The rest of `compared` loses
        its protection, except for the conflicts that earlier comparisons have found. Those lose it only with `renews`.
        """
        protection = self._lease.protection
        values = protection.values.without_times(compared) if self._renews else protection.values
        self._lease.protection = protection._replace(
            uncompared=joined(subtracted(protection.uncompared, compared)),
            values=values.with_ranges((key, span) for key, spans in kept.spans.items() for span in spans),
        )

    def forget_series(self, keys: Collection[SeriesKey]) -> None:
        """Stop protecting these series from being overwritten, because the centre (target) lacks them."""
        protection = self._lease.protection
        self._lease.protection = protection._replace(values=protection.values.without_series(keys))

    # -- labels --------------------------------------------------------------------------------------------------------

    def relabelled(self, device: str, mine: Measurement, theirs: Measurement) -> Measurement:
        """Return the centre's series `theirs` with the labels (tags, attributes and alias) that it should have.

        These are the labels of the edge's series `mine`. But if the centre's own labels are protected, the series keeps
        them, and only gets those that it lacks. With `saved`, even protected labels are replaced, and saved first.
        """
        if self.saved is None and self._protects_labels((device, mine.name)):
            return with_labels(theirs, labels_of(mine) | labels_of(theirs))
        if self.saved is not None and has_other_labels(theirs, mine):
            self.saved.add_labels(device, theirs)
        return with_labels(theirs, labels_of(mine))

    def after_schemas(self, edge: PipeSchema, centre: PipeSchema) -> None:
        """Update which series at the centre (target) keep their own labels, and report the conflicts as losses.

        Labels are tags, attributes and aliases. A series stays protected only if it has a label that differs from the
        edge's (source's). A labelled series that the edge lacks stays protected, too, because an insert may create it
        there without any label.
        """
        if not (self.protects_all or self._lease.protection.labels):
            return
        protected: list[SeriesKey] = []
        unsent: dict[str, list[Measurement]] = {}
        for device, at_centre in centre.devices.items():
            at_edge = {series.name: series for series in edge.devices.get(device, ())}
            for theirs in at_centre:
                mine = at_edge.get(theirs.name)
                if has_other_labels(theirs, mine) and self._protects_labels((device, theirs.name)):
                    protected.append((device, theirs.name))
                    if mine is not None:
                        unsent.setdefault(device, []).append(mine)
        digest = schema_digest(PipeSchema({device: tuple(series) for device, series in unsent.items()}))
        if digest != self._lease.protection.listed_labels:
            self._list_labels((device, series.name) for device in unsent for series in unsent[device])
        labels = SeriesRanges().with_ranges((key, ALL_TIMES) for key in protected)
        self._lease.protection = self._lease.protection._replace(labels=labels, listed_labels=digest)

    def _protects_labels(self, key: SeriesKey) -> bool:
        return self.protects_all or bool(self._lease.protection.labels.of(key))

    def _list_labels(self, keys: Iterable[SeriesKey]) -> None:
        paths = [series_text(self._lease.pipe.options.database, *key) for key in keys]
        self._lease.withdraw_losses(LossCause.LABELS_KEPT, ALL_TIMES)
        self._lease.list_losses(Loss("", LossCause.LABELS_KEPT, path, *ALL_TIMES[:2]) for path in paths)
