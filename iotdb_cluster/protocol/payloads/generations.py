"""The header by which a plan (a logged change) names the generations of its databases.

A generation tells a database from earlier ones with the same path.

The header's length is a multiple of 8, so the numbers of a block stay aligned, and the plan is decoded without a copy.
"""

import struct

from iotdb_cluster.errors import MalformedInput
from iotdb_cluster.types.generations import Named
from iotdb_cluster.types.plans import PlanKind

_HEAD = struct.Struct(">B3xI")
_KIND = PlanKind.OF_GENERATIONS.to_bytes()


def of_generations(generations: Named, plan: bytes) -> bytes:
    """Wrap an encoded plan so that it has an effect only on these generations (incarnations) of its databases.

    Without any, the plan keeps its bytes of format 4.
    """
    if not generations:
        return plan
    count = len(generations)
    return _HEAD.pack(PlanKind.OF_GENERATIONS, count) + struct.pack(f">{count}q", *generations) + plan


def named_generations(data: bytes) -> tuple[Named, int]:
    """Read the header that `of_generations` has added, and return its generations and the offset of the plan.

    A plan without that header has no generations, and the offset 0. Raises `MalformedInput`.
    """
    if data[:1] != _KIND:
        return (), 0
    try:
        _, count = _HEAD.unpack_from(data)
        generations = struct.unpack_from(f">{count}q", data, _HEAD.size)
    except struct.error:
        raise MalformedInput(f"plan: its {len(data)} bytes end within its generations") from None
    if not generations or min(generations) <= 0:
        raise MalformedInput("plan: it must name at least one generation, and each must be above 0")
    return generations, _HEAD.size + 8 * count
