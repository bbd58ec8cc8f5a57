"""The subscriber's session at the cluster."""

from collections.abc import Sequence
from typing import Any

from iotdb_cluster.client.internal_session import InternalSession
from iotdb_cluster.client.row_calls import TextRow
from iotdb_cluster.errors import RequestError
from iotdb_cluster.mqtt.values import Point


class SubscriberSession(InternalSession):
    """It lists its refused writes itself, because most values that the cluster refuses get another series."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self.set_login_options(reports_refusals=True)

    def probe(self, points: Sequence[Point]) -> dict[int, RequestError]:
        """Ask for the types of series, without the right to read. Returns a refusal for each point.

        No series takes a word without quotes, and none is created for it. The refusal names the type.
        """
        return self._rows.insert_rows([TextRow(each.device, each.time, [each.name], ["gap"]) for each in points])
