"""The subscriber's session at the cluster."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Any

import numpy as np

from iotdb_cluster.apps.mqtt.values import Point
from iotdb_cluster.client.internal_session import TransferSession
from iotdb_cluster.client.tables.blocks import TableBlock
from iotdb_cluster.errors import RequestError
from iotdb_cluster.types.block import Block, BlockColumn
from iotdb_cluster.types.write_limits import UNIT_CLAIMS_MAX

_WORD = b"gap"


class SubscriberSession(TransferSession):
    """The MQTT subscriber's session with the cluster.

    It reports its refused writes itself, because most values that the cluster refuses are then stored in another
    series.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.set_login_options(reports_refusals=True, only_writes=True)

    def claim_units(self, claims: Mapping[str, str]) -> dict[str, str]:
        """Propose a unit for each of some paths, and return the units of those series that exist."""
        found: dict[str, str] = {}
        remaining = iter(claims.items())
        while some := dict(islice(remaining, UNIT_CLAIMS_MAX)):
            found |= self._call("claimUnits", lambda at: (at, some), check_answer=lambda answer: None)
        return found

    def probe(self, points: Sequence[Point]) -> dict[int, RequestError]:
        """Find out which series are TEXT without the right to read the schema, by a write that must fail.

        Return the refusal of each point, by its position. The write sends a word without quotes, which no series
        accepts, and for which no series is created. Only a TEXT series refuses it with the kind `NEEDS_QUOTES`. The
        points must be of different series.
        """
        positions_by_name: defaultdict[str, list[int]] = defaultdict(list)
        for position in sorted(range(len(points)), key=lambda at: points[at].device):
            positions_by_name[points[position].name].append(position)
        blocks = [
            TableBlock(_block_of_words(name, [points[at] for at in positions]), np.array(positions), len(positions))
            for name, positions in positions_by_name.items()
        ]
        return self._rows.insert_blocks(blocks)


def _block_of_words(name: str, points: Sequence[Point]) -> Block:
    """Build the deliberately invalid write by which `SubscriberSession.probe` finds out which series are TEXT.

    In place of each point's value, it has a fixed dummy word without quotes, in a column `name` without a type. A TEXT
    series refuses the word for its missing quotes, and other series refuse it for another reason, so nothing is stored.
    The write has the form of a `Block`, because only the refusals of blocks have an `ErrorKind`.
    """
    row_ends = np.arange(1, len(points) + 1, dtype="<i4")
    words = BlockColumn(name, None, (row_ends * len(_WORD)).tobytes() + _WORD * len(points))
    times = np.array([point.time for point in points], "<i8")
    return Block(tuple(point.device for point in points), row_ends.tobytes(), times.tobytes(), (words,))
