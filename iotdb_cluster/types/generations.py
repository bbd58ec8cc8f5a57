"""Generations tell databases of the same path apart (docs/internals/generations.md)."""

from collections.abc import Iterable

from iotdb_cluster.errors import SlotMoving

Generation = int
"""The index of the meta entry that created a database, or began its restore. So no two databases share one."""

OLD_GENERATION: Generation = 0
"""The generation of all databases that were created before format 5."""

Named = tuple[Generation, ...]
"""The generations of the databases that a plan is meant for, ascending, and without `OLD_GENERATION`."""


class DatabaseChanged(SlotMoving):
    """A plan was made for another generation of its database. It had no effect, and its sender routes it again."""


class PurgeUnfinished(SlotMoving):
    """A new database must wait until the data groups have deleted a dropped one of its name.

    That takes as long as one of these groups is down. The call had no effect.
    """


def named(generations: Iterable[Generation | None]) -> Named:
    """Return generations in the form in which a plan lists them. None stands for a database that does not exist."""
    return tuple(sorted({generation for generation in generations if generation}))
