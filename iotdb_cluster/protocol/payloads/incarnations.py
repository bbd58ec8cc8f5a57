"""The header by which a plan (a logged change) names the incarnations of its databases.

An incarnation tells a database from earlier ones with the same path.

The header's length is a multiple of 8, so the numbers of a block stay aligned, and the plan is decoded without a copy.
"""

import struct

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.incarnations import Named
from iotdb_cluster.types.plans import PlanKind

_HEAD = struct.Struct(">B3xI")
_KIND = PlanKind.OF_INCARNATIONS.to_bytes()


def of_incarnations(incarnations: Named, plan: bytes) -> bytes:
    """Wrap an encoded plan so that it has an effect only on these incarnations of its databases.

    Without any, the plan keeps its bytes of format 4.
    """
    if not incarnations:
        return plan
    count = len(incarnations)
    return _HEAD.pack(PlanKind.OF_INCARNATIONS, count) + struct.pack(f">{count}q", *incarnations) + plan


def named_incarnations(data: bytes) -> tuple[Named, int]:
    """Read the header that `of_incarnations` has added, and return its incarnations and the offset of the plan.

    A plan without that header has no incarnations, and the offset 0. Raises `MalformedInput`.
    """
    if data[:1] != _KIND:
        return (), 0
    try:
        _, count = _HEAD.unpack_from(data)
        incarnations = struct.unpack_from(f">{count}q", data, _HEAD.size)
    except struct.error:
        raise MalformedInput(f"plan: its {len(data)} bytes end within its incarnations") from None
    if not incarnations or min(incarnations) <= 0:
        raise MalformedInput("plan: it must name at least one incarnation, and each must be above 0")
    return incarnations, _HEAD.size + 8 * count
