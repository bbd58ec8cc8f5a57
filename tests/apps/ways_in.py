"""Every way to write rows into a cluster, behind one interface, so that a test can send the same rows through each.

A row is a time and the value of the measurement `v`. A time is a number or a datetime; local times are in Berlin.
Each way returns the warnings that its user would see, and raises an error if it refuses.
"""

import json
import math
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

import numpy as np
import pandas as pd
import pyarrow as pa

from iotdb_cluster import Connection, Session
from iotdb_cluster.apps.import_export.importer.importer import open_import
from iotdb_cluster.apps.import_export.importer.layout import ImportOptions
from iotdb_cluster.apps.import_export.importer.loader import load
from iotdb_cluster.apps.mqtt.decoder import Decoder
from iotdb_cluster.apps.mqtt.mapping import Mapping
from iotdb_cluster.apps.mqtt.session import SubscriberSession
from iotdb_cluster.apps.mqtt.sinks import ClusterSink
from iotdb_cluster.client.internal_session import TransferSession
from iotdb_cluster.errors import ValueRefused
from iotdb_cluster.types.precision import Precision
from tests.apps.gateway.rig import Http
from tests.apps.mqtt.messages import message
from tests.nodes.rig import RunningNode

ZONE = "Europe/Berlin"
DATABASE = "ways"

GAP = object()
"""A missing value. Each way writes it with the mark that its users have."""


@dataclass(frozen=True)
class Doors:
    """The connections to one node."""

    session: Session
    importer: TransferSession
    subscriber: SubscriberSession
    http: Http
    directory: Path
    node: RunningNode
    decoders: dict = field(default_factory=dict)
    """The MQTT decoder for each device, which lasts from one call to the next, as in a running subscriber."""


def _times(rows):
    return [time for time, _ in rows]


def _values(rows, mark):
    return [mark if value is GAP else value for _, value in rows]


def _masked(rows):
    return np.ma.array(_values(rows, -9999.0), mask=[value is GAP for _, value in rows])


def _type_name(rows):
    return {float: "DOUBLE", int: "INT64", str: "TEXT"}[type(rows[0][1])]


def _time_text(time):
    return time.isoformat() if isinstance(time, datetime) else time


def _of_session(write):
    """Make a way of a Python call, which never warns, but reports the rows that `keep_all` has moved."""

    def way(doors, device, rows):
        write(doors.session, device, rows)
        assert doors.session.warning is None or doors.session.write_choices.keep_all
        return []

    return way


@_of_session
def insert_row(session, device, rows):
    for time, value in rows:
        session.insert_row(device, time, ["v", "beside"], [pd.NA if value is GAP else value, 0.0])


@_of_session
def insert_rows(session, device, rows):
    values = _values(rows, np.ma.masked)
    session.insert_rows([(device, at, ["v", "beside"], [v, 0.0]) for at, v in zip(_times(rows), values, strict=True)])


@_of_session
def typed_lists(session, device, rows):
    session.insert_tablet(device, ["v"], [_type_name(rows)], _times(rows), [_values(rows, pd.NA)])


@_of_session
def typed_arrays(session, device, rows):
    session.insert_tablet(device, ["v"], [_type_name(rows)], pd.Index(_times(rows)), [_masked(rows)])


@_of_session
def data_frame(session, device, rows):
    session.insert_tablet(device, pd.DataFrame({"time": _times(rows), "v": _values(rows, pd.NA)}))


@_of_session
def series(session, device, rows):
    session.insert_tablet(device, pd.Series(_values(rows, None), pd.Index(_times(rows), name="at"), name="v"))


@_of_session
def arrow_table(session, device, rows):
    table = pa.table({"device": [device] * len(rows), "time": _times(rows), "v": _values(rows, None)})
    session.insert_table(table, rows_max=2)


@_of_session
def dict_of_lists(session, device, rows):
    session.insert_table({"device": [device] * len(rows), "time": _times(rows), "v": _values(rows, pd.NA)})


@_of_session
def dbapi(session, device, rows):
    parameters = zip(_times(rows), _values(rows, pd.NA), strict=True)
    Connection(session).cursor().executemany(f"INSERT INTO {device}(time, v, beside) VALUES (?, ?, 0)", parameters)


def insert_statement(doors, device, rows):
    def literal(value):
        if isinstance(value, str):
            return "'" + value.replace("'", "''") + "'"
        return "null" if value is GAP else "NaN" if math.isnan(value) else repr(value)

    tuples = ", ".join(f"({_time_text(time)}, {literal(value)}, 0)" for time, value in rows)
    doors.session.execute(f"INSERT INTO {device}(time, v, beside) VALUES {tuples}")
    return (doors.session.warning or "").splitlines()


def _answered(answer):
    # As in IoTDB, REST has its errors in a response with the status 200.
    if answer.status >= 300 or (answer.body and answer.json["code"] != 200):
        raise ValueRefused(answer.body.decode())
    return []


def line_protocol(doors, device, rows):
    def field(value):
        if isinstance(value, str):
            return f"v={json.dumps(value, ensure_ascii=False)},"
        return (
            "" if value is GAP else f"v={value}i," if isinstance(value, int) else f"v={value!r},".replace("nan", "NaN")
        )

    are_numbers = isinstance(rows[0][0], int)
    lines = [
        f"{device.rpartition('.')[2]} {field(value)}beside=0 {time if are_numbers else pd.Timestamp(time).value}"
        for time, value in rows
    ]
    return _answered(doors.http.post("/write", "\n".join(lines), db=DATABASE, precision="ms" if are_numbers else "n"))


def rest(doors, device, rows):
    values = ["NaN" if value != value else value for value in _values(rows, None)]  # noqa: PLR0124
    tablet = {"device": device, "timestamps": _times(rows), "measurements": ["v"], "values": [values]}
    return _answered(doors.http.post("/rest/v2/insertTablet", {**tablet, "data_types": [_type_name(rows)]}))


def mqtt(doors, device, rows):
    """Deliver the rows as a backlog, long after their times."""
    prefix, _, topic = device.rpartition(".")
    objects = [{"time": _time_text(time), "v": None if value is GAP else value, "beside": 0} for time, value in rows]
    messages = [message(json.dumps(each), topic) for each in objects]
    decoder = doors.decoders.setdefault(device, Decoder(Mapping(prefix, zone=ZoneInfo(ZONE)), Precision.MS))
    decoded = decoder.decode(messages)
    remarks = ClusterSink(doors.subscriber, prefix).store(messages, decoded).remarks
    if remarks.refused:
        raise ValueRefused("; ".join(remarks.refused.values()))
    return [notice.text for notice in remarks.notices.values()]


def import_csv(doors, device, rows):
    path = doors.directory / "rows.csv"
    cells = ['"' + value.replace('"', '""') + '"' if isinstance(value, str) else value for value in _values(rows, "")]
    path.write_text("time,v\n" + "".join(f"{_time_text(at)},{v}\n" for at, v in zip(_times(rows), cells, strict=True)))
    with open_import(
        {path.name: path}, ImportOptions(prefix=device), ZONE, doors.importer, skip_bad=False, unpacked_max_bytes=10**6
    ) as job:
        load(job, doors.importer, bad_rows=None)
        return [note for layout in job.layouts for note in layout.notes]


WAYS = {
    name: globals()[name]
    for name in (
        *("insert_row", "insert_rows", "typed_lists", "typed_arrays", "data_frame", "series", "arrow_table"),
        *(
            "dict_of_lists",
            "dbapi",
            "insert_statement",
            "line_protocol",
            "rest",
            "mqtt",
            "import_csv",
        ),
    )
}
