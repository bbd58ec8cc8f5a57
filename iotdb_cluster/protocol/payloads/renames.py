"""The request and the response of `renameStep`, the call with which `iotdb-cluster rename` works on a cluster."""

from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated

from iotdb_cluster.types.path_pairs import PathPair
from iotdb_cluster.types.precision import GREATEST_TIME, LEAST_TIME


class RenameAction(IntEnum):
    """What a node is asked to do. The numbers are on the wire."""

    LIST = 0
    """Return the `schemas` of the series that match the patterns in `paths`."""
    WATCH = 1
    """Begin a watch on `paths` from the time `first` to `last`, and return its `token`."""
    WRITE = 2
    """Write the block in `plans` under the watch `token`, and end the watch. A rename adds its `revision`."""
    DELETE = 3
    """Delete the series at and below `paths` under the watch `token`, if `revision` is current."""
    END = 4
    """End the watch `token`."""
    CHANGE_PROPERTIES = 5
    """Execute `plans`, each of which changes the properties of a series."""
    DROP = 6
    """Drop the database, if it has no series."""
    RECOMPUTE = 7
    """Make the continuous queries that read the database check all their results."""
    LIST_BUSY_QUERIES = 8
    """Return the `names` of the continuous queries that have windows to compute.

    All changes so far of the databases in `paths` count.
    """
    RECORD_EXPIRY = 9
    """Record in the meta log how far the points of all databases have expired."""
    BEGIN = 10
    """Record that the rename from the first of `paths` to the second is unfinished, and covers `pairs`.

    With a `rename_id`, only that rename is continued. Returns its `rename_id`, and its `revision` unless it is held.
    """
    FINISH = 11
    """Record that the rename `rename_id` has ended."""
    LIST_OWED_DELETES = 12
    """Return the `names` of continuous queries, and the `pipes`, that have yet to follow a DELETE of `pairs`."""
    LIST_RESULT_COLUMNS = 20
    """Return the `columns` that the continuous query `query` would have if exactly the series in `schemas` existed."""


@dataclass(frozen=True)
class RenameRequest:
    action: Annotated[RenameAction, 1]
    database: Annotated[str, 2] = ""
    paths: Annotated[tuple[str, ...], 3] = ()
    token: Annotated[str, 4] = ""
    first: Annotated[int, 5] = LEAST_TIME
    last: Annotated[int, 6] = GREATEST_TIME
    is_exclusive: Annotated[bool, 7] = False
    """True if a new watch ends all others on its series."""
    plans: Annotated[tuple[bytes, ...], 8] = ()
    pairs: Annotated[tuple[PathPair, ...], 9] = ()
    rename_id: Annotated[int, 10] = 0
    revision: Annotated[int, 11] = 0
    """The revision of the rename (`cluster/metagroup/renames.py`) under which the command has read the points."""
    query: Annotated[str, 20] = ""
    schemas: Annotated[bytes, 21] = b""
    heir: Annotated[str, 30] = ""
    """For DROP, the database that gets the tables without time and the views."""


@dataclass(frozen=True)
class ResultColumn:
    """A series to which a continuous query writes."""

    path: Annotated[str, 1]
    reads: Annotated[tuple[str, ...], 2]
    """The series on which its results depend."""
    selected: Annotated[tuple[str, ...], 3]
    """The series whose values it shows: `reads` without those that only the conditions use."""


@dataclass(frozen=True)
class RenameResponse:
    refusal: Annotated[str, 1] = ""
    """Why a data group has refused the change because of its watch, if one has. Other groups may have applied it."""
    token: Annotated[str, 2] = ""
    schemas: Annotated[bytes, 3] = b""
    names: Annotated[tuple[str, ...], 4] = ()
    has_expired_rows: Annotated[bool, 5] = False
    """True if some rows were not written, because they have expired."""
    rename_id: Annotated[int, 6] = 0
    revision: Annotated[int, 7] = 0
    is_outdated: Annotated[bool, 8] = False
    """True with a `refusal` if the revision of the request is no longer current."""
    pipes: Annotated[tuple[str, ...], 9] = ()
    idle_pipes: Annotated[tuple[str, ...], 10] = ()
    """Those of `pipes` that have no sender now."""
    columns: Annotated[tuple[ResultColumn, ...], 20] = ()
    keeps_devices_apart: Annotated[bool, 21] = False
    """True if the `columns` of a device do not depend on the other devices."""
