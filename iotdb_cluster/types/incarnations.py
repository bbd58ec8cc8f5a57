"""Incarnations tell databases of the same path apart (docs/internals/incarnations.md)."""

from collections.abc import Iterable

from iotdb_cluster.errors import SlotMoving

Incarnation = int
"""The index of the entry in the meta log that created a database, or began its restore. So no two databases share one.
"""

OLD_INCARNATION: Incarnation = 0
"""The incarnation of all databases that were created before format 5."""

Named = tuple[Incarnation, ...]
"""The incarnations of the databases that a plan (a logged change of data or schema) is meant for, ascending, and
without `OLD_INCARNATION`.
"""


class DatabaseChanged(SlotMoving):
    """A change of data or schema was meant for another incarnation of its database, that is, for an earlier or later
    database with the same path.

    The change had no effect, and its sender routes it again.
    """


class PurgeUnfinished(SlotMoving):
    """A new database must wait until the data groups have deleted a dropped one at, above or below its path.

    That takes as long as one of these groups is down. The call had no effect.
    """


def named(incarnations: Iterable[Incarnation | None]) -> Named:
    """Return the incarnations as a plan lists them: ascending, distinct, and without `OLD_INCARNATION` or None.

    An incarnation is a number that tells a database from earlier and later ones with the same path. `OLD_INCARNATION`
    is that of all databases from before format 5. None stands for a database that does not exist.
    """
    return tuple(sorted({incarnation for incarnation in incarnations if incarnation}))
