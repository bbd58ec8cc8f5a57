"""The subscriber's session at the cluster."""

from collections.abc import Sequence
from typing import Any

import structlog

from iotdb_cluster.client.row_calls import TextRow
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import RequestError
from iotdb_cluster.mqtt.values import Point
from iotdb_cluster.types.refused_writes import CAUSE_MAX_CHARACTERS, REPORTS_REFUSALS

log = structlog.get_logger()


class SubscriberSession(Session):
    """It lists its refused writes itself, because most values that the cluster refuses get another series."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        super().__init__(*arguments, **options)
        self._account.configuration = {REPORTS_REFUSALS: "true"}

    def write_to_leaders(self, *, is_wanted: bool) -> None:
        """Turn the option `direct` of the session on or off."""
        self._logins.is_direct = is_wanted

    def report_refusal(self, causes: Sequence[str]) -> None:
        """Add an entry to SHOW REFUSED WRITES. If that fails, the log still has the causes."""
        shown = [cause[:CAUSE_MAX_CHARACTERS].encode(errors="replace").decode() for cause in causes]
        try:
            self._call("reportRefusal", lambda at: (at, shown, {}), check_answer=lambda answer: None)
        except RequestError as error:
            log.debug("refusal_not_reported", reason=error.message)

    def probe(self, points: Sequence[Point]) -> dict[int, RequestError]:
        """Ask for the types of series, without the right to read. Returns a refusal for each point.

        No series takes a word without quotes, and none is created for it. The refusal names the type.
        """
        return self._rows.insert_rows([TextRow(each.device, each.time, [each.name], ["gap"]) for each in points])
