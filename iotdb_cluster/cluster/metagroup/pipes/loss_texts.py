"""The texts that describe the losses of a pipe. The nodes and the sender share them."""

from datetime import UTC

from iotdb_cluster.cluster.metagroup.losses import Loss, LossCause
from iotdb_cluster.types.dates.datetimes import exact_time_text
from iotdb_cluster.types.precision import Precision

# These texts are values in the result of SHOW PIPE LOSSES. Programs may compare them, so they are never reworded.
_CAUSES = {
    LossCause.EXPIRED_UNSENT: "a disk was low, so points expired before they were sent",
    LossCause.EXPIRED_LEFT_OUT: "points expired while some series were left out",
    LossCause.DELETE_NOT_CARRIED: "a DELETE of {} was not carried: the centre may have points that the edge never had",
    LossCause.VALUES_KEPT: "the centre has kept its own values of {}, which may be newer than the adopted edge's",
    LossCause.LABELS_KEPT: "the centre has kept its own tags, attributes or alias of {}",
    LossCause.TOO_OLD_FOR_CENTRE: "points of {} were older than the TTL of the centre",
    LossCause.CENTRE_RESTORED: "the centre was restored or replaced, and may lack points that have expired at the edge",
    LossCause.DELETE_AFTER_EXPIRY: "a DELETE of {} was not carried: these times had once expired at the edge",
    LossCause.DELETE_SWITCHED_OFF: "a DELETE of {} was not carried: the sender ran without --deletes",
    LossCause.DELETE_LEFT_OUT: "a DELETE of {} was not carried: the series was left out",
    LossCause.DELETE_UNCLEAR: "a DELETE of {} may not be carried: too many were pending to tell what they named",
    LossCause.DELETE_OF_ONLY_COPY: "a DELETE of {} was not carried: the edge may have lost these points before",
    LossCause.SOURCE_DROPPED: "the database {} was dropped, which ended the pipe: new points are not sent",
}


def reason_of_loss(loss: Loss) -> str:
    return _CAUSES.get(loss.cause, loss.cause.name).format(loss.detail)


def loss_text(loss: Loss, precision: Precision) -> str:
    first, last = (exact_time_text(time, UTC, precision) for time in (loss.first, loss.last))
    return f"from {first or 'the beginning'} to {last or 'the end'}, {reason_of_loss(loss)}"
