"""A device below a series is refused, and every node tells the client which series that is."""

import pytest

from iotdb_cluster.apps.mqtt.values import Point, rows_of
from iotdb_cluster.client.session import Session
from iotdb_cluster.errors import ErrorKind, RowsRefused
from tests.client.internal import internal


@pytest.mark.parametrize("names_beside", [[], ["other"]], ids=["alone", "with a row that is written"])
def test_the_series_is_named(trio, new_name, names_beside):
    database = new_name()
    devices = [f"{database}.{name}" for name in ("press.speed.left", *names_beside)]
    with Session([trio[0].client_address]) as session:
        # A data group knows only its own series, so both devices must be in the same one.
        session.execute(f"CREATE DATABASE {database} WITH DATA_REGION_GROUP_NUM=1")
    for node in trio:
        with Session([node.client_address]) as session:
            session.insert_row(f"{database}.press", 1, ["speed"], [1.5])
            with pytest.raises(RowsRefused) as refused:
                internal(session).insert_columns(rows_of([Point(0, device, "v", 1, 2.5) for device in devices]))
        error = refused.value.errors[0]
        assert (ErrorKind.BELOW_SERIES, f"{database}.press.speed") == (error.kind, error.series_above)
