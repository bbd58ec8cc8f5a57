"""What people do with the official Python client, run by a Python that has nothing but that client.

Arguments: `all HOST:PORT...` for every method, `failover HOST:PORT...` to write until standard input ends,
`moments us|ns HOST:PORT` for a cluster that counts in this unit, and `tls HOST PORT CA_FILE CERT_FILE KEY_FILE`.
"""

import os
import sys
from datetime import date

import numpy as np
from iotdb.Session import Session
from iotdb.SessionPool import PoolConfig, SessionPool
from iotdb.utils.IoTDBConstants import Compressor, TSDataType, TSEncoding
from iotdb.utils.NumpyTablet import NumpyTablet
from iotdb.utils.Tablet import Tablet

BOOLEAN, INT32, INT64, FLOAT, DOUBLE, TEXT = (
    TSDataType.BOOLEAN,
    TSDataType.INT32,
    TSDataType.INT64,
    TSDataType.FLOAT,
    TSDataType.DOUBLE,
    TSDataType.TEXT,
)
NAMES = ["b", "i", "l", "f", "x", "t"]
TYPES = [BOOLEAN, INT32, INT64, FLOAT, DOUBLE, TEXT]
DEVICE = "root.py.d"


def row(number):
    return [number % 2 == 0, number, number << 33, number / 4, number / 8, f"ü{number}"]


def read(session, statement):
    """Times and values of a query, row by row."""
    found = session.execute_query_statement(statement)
    rows = []
    while found.has_next():
        record = found.next()
        values = [field.get_object_value(field.get_data_type()) for field in record.get_fields()]
        # Version 1 gives texts as bytes.
        values = [value.decode() if isinstance(value, bytes) else value for value in values]
        rows.append([record.get_timestamp(), *values])
    found.close_operation_handle()
    return rows


def refused(call, *words):
    """The message of the error that the client raises."""
    try:
        call()
    except Exception as error:  # noqa: BLE001 - whatever the client raises
        assert all(word in str(error) for word in words), error
        return
    raise AssertionError("no error")


def schema(session):
    session.set_storage_group("root.py")
    refused(lambda: session.set_storage_group("root.py"), "501", "already")
    session.create_time_series("root.py.made.one", INT32, TSEncoding.RLE, Compressor.SNAPPY)
    refused(lambda: session.create_time_series("root.py.made.one", INT32, TSEncoding.RLE, Compressor.SNAPPY), "503")
    several = ["root.py.made.two", "root.py.made.three"]
    session.create_multi_time_series(several, [INT64, DOUBLE], [TSEncoding.PLAIN] * 2, [Compressor.LZ4] * 2)
    session.create_aligned_time_series(
        "root.py.al", ["a", "b"], [INT32, TEXT], [TSEncoding.PLAIN] * 2, [Compressor.SNAPPY] * 2
    )
    assert session.check_time_series_exists("root.py.made.two")
    assert not session.check_time_series_exists("root.py.made.four")
    session.delete_time_series(several)
    assert not session.check_time_series_exists("root.py.made.two")


def writes(session):
    """Every method that writes, a row or some each; times 0 to 39."""
    session.insert_record(DEVICE, 0, NAMES, TYPES, row(0))
    session.insert_records([DEVICE] * 2, [1, 2], [NAMES] * 2, [TYPES] * 2, [row(1), row(2)])
    session.insert_records_of_one_device(DEVICE, [3, 4], [NAMES] * 2, [TYPES] * 2, [row(3), row(4)])
    session.insert_str_record(DEVICE, 5, NAMES, ["false", "5", str(5 << 33), "1.25", "0.625", "ü5"])
    session.insert_tablet(Tablet(DEVICE, NAMES, TYPES, [row(n) for n in (7, 6)], [7, 6]))
    tablets = [Tablet(DEVICE, NAMES, TYPES, [row(n)], [n]) for n in (8, 9)]
    session.insert_tablets(tablets)
    times = np.arange(10, 40, dtype=np.int64)
    columns = [
        times % 2 == 0,
        times.astype(np.int32),
        times << 33,
        (times / 4).astype(np.float32),
        times / 8,
        np.array([f"ü{n}" for n in times]),
    ]
    session.insert_tablet(NumpyTablet(DEVICE, NAMES, TYPES, columns, times))
    session.insert_aligned_record("root.py.al", 1, ["a", "b"], [INT32, TEXT], [1, "one"])
    session.insert_aligned_tablet(Tablet("root.py.al", ["a", "b"], [INT32, TEXT], [[2, None], [None, "three"]], [2, 3]))
    session.test_insert_record("root.py.never", 1, ["i"], [INT32], [1])
    session.test_insert_records(["root.py.never"], [1], [["i"]], [[INT32]], [[1]])


def reads(session):
    assert [[n, *row(n)] for n in range(40)] == read(session, f"select b, i, l, f, x, t from {DEVICE}")
    assert [[1, 1, "one"], [2, 2, None], [3, None, "three"]] == read(session, "select a, b from root.py.al")
    frame = session.execute_query_statement(f"select i, x, t from {DEVICE}").todf()
    assert (40, 4) == frame.shape
    assert 780 == frame[f"{DEVICE}.i"].sum()
    assert "ü39" == frame[f"{DEVICE}.t"].iloc[39]
    raw = session.execute_raw_data_query([f"{DEVICE}.i"], 10, 13)
    assert [10, 11, 12] == list(raw.todf()[f"{DEVICE}.i"])
    last = session.execute_last_data_query([f"{DEVICE}.i", f"{DEVICE}.t"], 0)
    assert ["39", "ü39"] == [str(value) for value in last.todf()["Value"]]
    assert "root.py" in str(session.execute_statement("show databases").todf())


def further_types(session):
    """Types that the node stores as others: every client gets back what it wrote."""
    names = ["at", "day", "raw", "word"]
    types = [TSDataType.TIMESTAMP, TSDataType.DATE, TSDataType.BLOB, TSDataType.STRING]
    row = [1_700_000_000_000, date(2024, 2, 29), b"\xff\x00", "wörd"]
    session.insert_record("root.py.types", 1, names, types, row)
    session.insert_tablet(Tablet("root.py.types", names, types, [row, [None] * 4], [2, 3]))
    found = session.execute_query_statement("select at, day, raw, word from root.py.types").todf()
    assert (2, 5) == found.shape
    assert row[1:3] == list(found.iloc[1])[2:4]
    assert "wörd" == found["root.py.types.word"].iloc[1]
    # Version 2 makes a moment of it.
    assert row[0] == getattr(found["root.py.types.at"].iloc[1], "timestamp", lambda: row[0] / 1000)() * 1000
    last = session.execute_last_data_query(["root.py.types.raw"], 0).todf()
    assert ["0xff00"] == list(last["Value"])


def errors(session):
    refused(lambda: session.execute_non_query_statement("nonsense"), "700", "nonsense")
    refused(lambda: session.execute_query_statement("select nofn(i) from root.py.d"), "nofn")
    refused(lambda: session.insert_record(DEVICE, 99, ["b"], [TEXT], ["no boolean"]), "b is BOOLEAN")
    refused(lambda: session.insert_record("root..d", 99, ["i"], [INT32], [1]), "509")
    refused(
        lambda: session.insert_records(
            [DEVICE, "root.py.e"], [99, 99], [["b"], ["i"]], [[TEXT], [INT32]], [["no"], [1]]
        ),
        "b is BOOLEAN",
    )
    assert [[99, 1]] == read(session, "select i from root.py.e"), "the session goes on, and the other row is written"


def deletes(session):
    session.delete_data([f"{DEVICE}.i"], 4)
    assert [[5, 5]] == read(session, f"select i from {DEVICE} where time < 6")
    session.delete_data_in_range([f"{DEVICE}.*"], 6, 38)
    assert [[39, 39]] == read(session, f"select i from {DEVICE} where time > 5")
    session.delete_storage_group("root.py")
    assert "root.py" not in str(session.execute_statement("show databases").todf())


def zones(session):
    session.set_time_zone("+09:00")
    assert "+09:00" == session.get_time_zone()


def pools(nodes):
    host, port = nodes[0].split(":")
    pool = SessionPool(PoolConfig(host, port, user_name="root", password="root", fetch_size=7), 2, 3000)
    session = pool.get_session()
    assert 40 == len(read(session, f"select i from {DEVICE}"))
    pool.put_back(session)
    pool.close()


def dbapi(nodes):
    from iotdb.dbapi import connect

    host, port = nodes[0].split(":")
    connection = connect(host, int(port), username="root", password="root")
    cursor = connection.cursor()
    cursor.execute(f"select i from {DEVICE} where time < 3")
    assert [0, 1, 2] == [found[1] for found in cursor.fetchall()]
    connection.close()


def alchemy(nodes):
    from sqlalchemy import create_engine, inspect

    engine = create_engine(f"iotdb://root:root@{nodes[0]}")
    inspector = inspect(engine)
    assert "root.py" in inspector.get_schema_names()
    assert "d" in inspector.get_table_names(schema="root.py")
    columns = {column["name"] for column in inspector.get_columns("d", schema="root.py")}
    assert set(NAMES) <= columns


def everything(nodes):
    host, port = nodes[0].split(":")
    refused(lambda: Session(host, port, "root", "wrong").open(False), "password")
    for compact in (False, True):
        session = Session(host, port, "root", "root", fetch_size=7)
        session.open(compact)
        if not compact:
            schema(session)
            writes(session)
        reads(session)
        session.close()
    session = Session(host, port, "root", "root")
    session.open(False)
    pools(nodes)
    dbapi(nodes)
    alchemy(nodes)
    further_types(session)
    errors(session)
    zones(session)
    deletes(session)
    session.close()


def failover(nodes):
    """Write a row for each line of the input; the node that the session uses may die between two of them."""
    session = Session.init_from_node_urls(nodes, "root", "root")
    session.open(False)
    device = f"root.py.live{os.getpid()}"
    for number, _ in enumerate(sys.stdin):
        session.insert_record(device, number, ["i"], [INT32], [number])
        print(number, flush=True)
    assert [[n, n] for n in range(number + 1)] == read(session, f"select i from {device}")
    session.close()


def moments(arguments):
    """Numbers, dates in statements, and values of the type TIMESTAMP, which the client converts itself."""
    unit, *nodes = arguments
    per_second = {"us": 10**6, "ns": 10**9}[unit]
    session = Session.init_from_node_urls(nodes, "root", "root", zone_id="UTC")
    session.open(False)
    noon = 1_706_702_400_123_456_789 * per_second // 10**9
    session.insert_record("root.py.fine", noon, ["i"], [INT32], [1])
    session.execute_non_query_statement("insert into root.py.fine(time, i) values(2024-01-31T12:00:00.123457Z, 2)")
    later = 1_706_702_400_123_457 * per_second // 10**6
    assert [[noon, 1], [later, 2]] == read(session, "select i from root.py.fine")
    assert [[noon - noon % per_second, 2]] == read(
        session, "select count(i) from root.py.fine group by ([2024-01-31T12:00:00Z, 2024-01-31T12:00:01Z), 1s)"
    )
    session.create_time_series("root.py.fine.at", TSDataType.TIMESTAMP, TSEncoding.PLAIN, Compressor.LZ4)
    session.insert_record("root.py.fine", noon, ["at"], [TSDataType.TIMESTAMP], [noon])
    (at,) = session.execute_query_statement("select at from root.py.fine").next().get_fields()
    assert noon == at.get_timestamp_value().value * per_second // 10**9, at.get_timestamp_value()
    session.close()


def widening(session, device):
    """Each kind of write keeps its old types after the series are widened."""
    names = ["i", "l", "f"]
    types = [INT32, INT64, FLOAT]
    values = [1, 1 << 40, 0.5]
    session.insert_record(device, 0, names, types, values)
    session.execute_non_query_statement(f"alter timeseries {device}.* set data type double")
    session.insert_record(device, 1, names, types, values)
    session.insert_records([device], [2], [names], [types], [values])
    session.insert_str_record(device, 3, names, list(map(str, values)))
    session.insert_tablet(Tablet(device, names, types, [values], [4]))
    session.insert_tablets([Tablet(device, names, types, [values], [5])])
    session.insert_record(device, 6, names, [DOUBLE] * 3, [0.1] * 3)
    expected = [[time, *values] for time in range(6)] + [[6, 0.1, 0.1, 0.1]]
    assert expected == read(session, f"select i, l, f from {device}")


def tls(arguments):
    host, port, ca, cert, key = arguments
    session = Session(host, port, "root", "root", use_ssl=True, ca_certs=ca, client_cert=cert, client_key=key)
    session.open(False)
    session.insert_tablet(Tablet("root.tls.py", ["i"], [INT32], [[n] for n in range(9_000)], list(range(9_000))))
    assert [[n, n] for n in range(9_000)] == read(session, "select i from root.tls.py")
    widening(session, "root.tls.widened")
    session.close()


if __name__ == "__main__":
    {"all": everything, "failover": failover, "moments": moments, "tls": tls}[sys.argv[1]](sys.argv[2:])
    print("done", flush=True)
