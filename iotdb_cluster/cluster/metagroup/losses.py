"""The *losses* of continuous queries and pipes: time ranges that they could not keep up to date, and the causes.

SHOW CQ LOSSES and SHOW PIPE LOSSES list them. A pipe replicates a database from one cluster, the *edge*, to another,
the *centre*.
"""

import re
from collections.abc import Iterable, Sequence
from enum import IntEnum
from itertools import groupby
from typing import NamedTuple

from iotdb_cluster.protocol.payloads.reader import PayloadReader, i64, text
from iotdb_cluster.types.paths import stored_path
from iotdb_cluster.types.spans import joined_if_near

LOSSES_MAX = 32
"""The most loss records of one query or pipe. Beyond that, all records with the same cause are joined into one.

A query's notices (losses that raise no alarm) are counted separately.
"""

_SEVERAL = "several databases or series"
_SERIES = re.compile(r"root(?:\.(?:[^.`, ]++|(?:`[^`]*+`)++))++")


class LossCause(IntEnum):
    """Why a continuous query's results, or a pipe's copy, may be missing or outdated in a time range.

    The numbers are stored, so they must not change.
    """

    EXPIRED_UNREAD = 1
    """Expiry stopped waiting, and deleted points before the query had computed their windows."""
    PARTLY_EXPIRED = 2
    """Points were written, deleted or first seen in windows that had lost other points by expiry."""
    LEFT_OUT = 3
    """The results of some series could not be computed or stored."""
    EXPIRED_UNSENT = 4
    """Points expired before a pipe had sent them, because a disk was low. The next causes concern pipes, too."""
    EXPIRED_LEFT_OUT = 5
    """Points expired while the centre could not take some series."""
    DELETE_NOT_CARRIED = 6
    """A DELETE was not applied at the centre, which may have points in its time range that the edge never had."""
    VALUES_KEPT = 7
    """The centre has kept values that differ from those of a new or adopted pipe's edge, because they may be newer."""
    LABELS_KEPT = 20
    """The centre has kept its own tags, attributes or aliases."""
    TOO_OLD_FOR_CENTRE = 21
    """The centre's time to live has refused newly written points."""
    CENTRE_RESTORED = 22
    """The centre was restored to an earlier state or replaced, and the edge cannot send expired points again."""
    DELETE_AFTER_EXPIRY = 23
    """A DELETE was not applied at the centre, because the edge's expiry had once reached its time range.

    So a point that the edge lacks may have expired instead.
    """
    DELETE_SWITCHED_OFF = 24
    """A DELETE was still pending when a sender started that does not replicate deletes."""
    DELETE_LEFT_OUT = 25
    """A DELETE has matched a series that the centre cannot take."""
    SOURCE_DROPPED = 26
    """DROP DATABASE has ended the pipe."""
    DELETE_UNCLEAR = 27
    """A DELETE may not be applied at the centre, because too many were pending to tell what each one named."""
    DELETE_OF_ONLY_COPY = 28
    """A DELETE was not applied at the centre, which may have the only copy of the points.

    The edge had lost points before the DELETE, for example with a series that was deleted and created again.
    """
    GAP_TOO_LONG = 40
    """`increase` has left out the rise across a gap."""
    READING_EXPIRED = 41
    """A rise is unknown, because one of its two readings had expired when the other one came."""
    RESTART_ASSUMED = 42
    LEAP_NOT_COUNTED = 43
    FIRST_READING = 44
    """A counter reading was treated as its series' first, but an earlier one may have expired without a result."""
    NO_RESTART_ASSUMED = 45
    """A negative total has moved far towards zero, which has counted as a rise."""
    DOUBTFUL_STEP = 46
    """`increase` has left out steps that look like bad readings, because its call has no option 'restarts'."""
    OLD_ZONE_RULES = 50
    """The days of a query followed rules of its time zone that were outdated."""
    POINTS_MISSING = 60
    """Points have changed in windows that lack other points."""
    DEVICES_MIXED = 70
    """One path in the query stands for several devices, and the query tests or combines their values."""
    MIX_CONFIRMED = 71
    """A user has cleared a `DEVICES_MIXED` loss, and so confirmed the query.

    While this notice exists, the query does not list that loss again.
    """

    @property
    def is_notice(self) -> bool:
        """True for the causes that also occur with healthy queries and counters.

        Such a loss is a *notice*: SHOW CQ LOSSES lists it, but it raises no alarm.
        """
        return self in (
            LossCause.RESTART_ASSUMED,
            LossCause.LEAP_NOT_COUNTED,
            LossCause.FIRST_READING,
            LossCause.NO_RESTART_ASSUMED,
            LossCause.MIX_CONFIRMED,
        )

    @property
    def is_of_exact_deletes(self) -> bool:
        return self in (LossCause.DELETE_UNCLEAR, LossCause.DELETE_OF_ONLY_COPY)

    @property
    def is_of_format_6(self) -> bool:
        return self <= LossCause.VALUES_KEPT


class Loss(NamedTuple):
    """A time range that a continuous query or a pipe could not keep up to date.

    The windows of a query may lack results there, or have outdated ones. A pipe's centre may differ from its edge.
    """

    owner: str
    """The name of the query or the pipe."""
    cause: LossCause
    detail: str
    """The database or the series that the loss concerns."""
    first: int
    last: int

    @property
    def named_series(self) -> dict[str, str]:
        """The series that `detail` lists, as their paths by their spelling. Empty unless that list is complete."""
        spellings = _SERIES.findall(self.detail)
        return {text: stored_path(text) for text in spellings} if ", ".join(spellings) == self.detail else {}

    def encode(self) -> bytes:
        return text(self.owner) + bytes((self.cause,)) + text(self.detail) + i64(self.first) + i64(self.last)

    @classmethod
    def read(cls, reader: PayloadReader) -> Loss:
        return cls(reader.text(), reader.ordinal(LossCause, reader.u8()), reader.text(), reader.i64(), reader.i64())


def read_losses(reader: PayloadReader) -> tuple[Loss, ...]:
    return reader.each(lambda: Loss.read(reader), 25)


def confirmations_in(cleared: Iterable[Loss]) -> list[Loss]:
    """Return the `MIX_CONFIRMED` notices that remain after CLEAR LOSSES has cleared these losses of a query.

    Such a notice records that the user accepts that the query combines several devices, so that this is not reported as
    a loss again.
    """
    mixes = [loss for loss in cleared if loss.cause in (LossCause.DEVICES_MIXED, LossCause.MIX_CONFIRMED)]
    return [loss._replace(cause=LossCause.MIX_CONFIRMED) for loss in mixes]


def without_confirmed(new: Iterable[Loss], known: Iterable[Loss]) -> list[Loss]:
    confirmed = {(loss.owner, loss.detail) for loss in known if loss.cause is LossCause.MIX_CONFIRMED}
    return [
        loss for loss in new if loss.cause is not LossCause.DEVICES_MIXED or (loss.owner, loss.detail) not in confirmed
    ]


def joined_losses(losses: Sequence[Loss]) -> list[Loss]:
    """Join the sorted loss records of one query or pipe whose time ranges touch, and whose cause and detail agree.

    If more than `LOSSES_MAX` are left, all records with the same cause are joined into one.
    """
    joined = joined_if_near(losses, key=lambda loss: (loss.cause, loss.detail))
    if len(joined) <= LOSSES_MAX:
        return joined
    return [_hull(list(same)) for _, same in groupby(joined, key=lambda loss: loss.cause)]


def _hull(losses: Sequence[Loss]) -> Loss:
    details = {loss.detail for loss in losses}
    return losses[0]._replace(
        detail=details.pop() if len(details) == 1 else _SEVERAL,
        first=min(loss.first for loss in losses),
        last=max(loss.last for loss in losses),
    )
