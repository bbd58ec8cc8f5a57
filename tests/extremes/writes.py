"""Turns a generated batch into a request for each entrance that takes rows."""

import gzip
import io
import json
import uuid
from collections.abc import Callable
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from tests.extremes.batches import Batch
from tests.extremes.clients import (
    Outcome,
    Request,
    Target,
    command_outcome,
    console_import,
    http_post,
    thrift_2020_call,
    thrift_call,
    thrift_statement,
)
from tests.nodes.current_client import IDL


def _literal(value: Any) -> str:
    """Return a value as JSON and both dialects of SQL write it."""
    return json.dumps(value)


# ---- Thrift


def _records(batch: Batch, values: list[Any]) -> tuple[list[str], list[int], list[list[str]], list[list[Any]]]:
    """Return the device, the timestamp, the measurements and the encoded values of each row."""
    rows = list(batch.rows())
    return (
        [batch.paths[row.device] for row in rows],
        [row.time for row in rows],
        [[batch.names[at] for at in row.columns] for row in rows],
        [[values[at] for at in row.values] for row in rows],
    )


def records(batch: Batch) -> Request:
    paths, times, names, values = _records(batch, [bytes([batch.type]) + batch.packed(each) for each in batch.values])
    return thrift_call("insertRecords", IDL.TSInsertRecordsReq(0, paths, names, list(map(b"".join, values)), times))


def string_records(batch: Batch) -> Request:
    paths, times, names, values = _records(batch, [_literal(each).strip('"') for each in batch.values])
    return thrift_call("insertStringRecords", IDL.TSInsertStringRecordsReq(0, paths, names, values, times))


def records_2020(batch: Batch) -> Request:
    paths, times, names, values = _records(batch, list(map(_literal, batch.values)))
    return thrift_2020_call(
        "insertRowInBatch", deviceIds=paths, timestamps=times, measurementsList=names, valuesList=values
    )


def _tablet_values(batch: Batch) -> bytes:
    columns = batch.encoded(batch.packed, batch.packed(batch.values[0])).T
    # `bytes.join` needs 80 bytes for each item.
    values = io.BytesIO()
    values.writelines(columns.flat)
    if batch.shape.null_share:
        for cells in batch.cells.T:
            are_null = np.packbits(np.append(cells < 0, False), bitorder="little")
            values.write(b"\x01" + are_null.tobytes())
    return values.getvalue()


def tablets(batch: Batch) -> Request:
    values, times = _tablet_values(batch), batch.times.astype(">i8").tobytes()
    types, size, count = [int(batch.type)] * len(batch.names), len(batch.times), len(batch.paths)
    if count == 1:
        request = IDL.TSInsertTabletReq(0, batch.paths[0], batch.names, values, times, types, size)
        return thrift_call("insertTablet", request)
    repeated = ([each] * count for each in (batch.names, values, times, types, size))
    return thrift_call("insertTablets", IDL.TSInsertTabletsReq(0, batch.paths, *repeated))


def tablet_2020(batch: Batch) -> Request:
    return thrift_2020_call(
        "insertBatch",
        deviceId=batch.paths[0],
        measurements=batch.names,
        types=[int(batch.type)] * len(batch.names),
        size=len(batch.times),
        timestamps=batch.times.astype(">i8").tobytes(),
        values=_tablet_values(batch),
    )


def new_series(batch: Batch) -> Request:
    """Create the series of a batch without writing its rows."""
    paths = [f"{path}.{name}" for path in batch.paths for name in batch.names]
    types, zeros = [int(batch.type)] * len(paths), [0] * len(paths)
    return thrift_call("createMultiTimeseries", IDL.TSCreateMultiTimeseriesReq(0, paths, types, zeros, zeros))


def insert_statement(batch: Batch) -> Request:
    cells = batch.encoded(lambda value: _literal(value).replace('"', "'"), "null")
    rows = ",".join(f"({time},{','.join(row)})" for time, row in zip(batch.times.tolist(), cells, strict=True))
    return thrift_statement(f"INSERT INTO {batch.paths[0]}(time,{','.join(batch.names)}) VALUES {rows}")


# ---- HTTP


def _lines(batch: Batch) -> bytes:
    """The first level of a device is the value of a tag, and so is each of its other levels."""
    values = [f"{each}i" if type(each) is int else _literal(each) for each in batch.values]
    keys = ["m" + "".join(f",t{at:02}={level}" for at, level in enumerate(levels[1:])) for levels in batch.devices]
    lines = []
    for row in batch.rows():
        fields = ",".join(f"{batch.names[at]}={values[value]}" for at, value in zip(*row[2:], strict=True))
        lines.append(f"{keys[row.device]} {fields} {row.time}000000\n")
    return "".join(lines).encode()


def lines(batch: Batch) -> Request:
    return http_post(f"/write?db={batch.database}", _lines(batch))


def compressed_lines(batch: Batch) -> Request:
    body = gzip.compress(_lines(batch), compresslevel=1)
    return http_post(f"/api/v2/write?bucket={batch.database}", body, {"Content-Encoding": "gzip"})


def rest_tablet(batch: Batch) -> Request:
    body = {
        "device": batch.paths[0],
        "timestamps": batch.times.tolist(),
        "measurements": batch.names,
        "data_types": [batch.type.name] * len(batch.names),
        "values": batch.encoded(lambda value: value).T.tolist(),
        "is_aligned": False,
    }
    return http_post("/rest/v2/insertTablet", body)


def rest_records(batch: Batch) -> Request:
    paths, times, names, values = _records(batch, batch.values)
    body = {
        "devices": paths,
        "timestamps": times,
        "measurements_list": names,
        "data_types_list": [[batch.type.name] * len(row) for row in names],
        "values_list": values,
        "is_aligned": False,
    }
    return http_post("/rest/v2/insertRecords", body)


# ---- files


def file_import(suffix: str, content: bytes, *options: str) -> Request:
    def send(target: Target) -> Outcome:
        file = target.directory / f"{uuid.uuid4().hex}.{suffix}"
        file.write_bytes(content)
        try:
            arguments = ["import", str(file), "--node", target.address, "--time-zone", "UTC", *options]
            return command_outcome(*target.run_command(arguments))
        finally:
            file.unlink()

    return send


def _device_columns(batch: Batch) -> list[str]:
    """Return the headings of the columns that name the device: one for each level, unless there is only one device."""
    return [f"level{at}" for at in range(batch.shape.depth)] if len(batch.devices) > 1 else []


def _prefix(batch: Batch) -> str:
    return f"root.{batch.database}" if len(batch.devices) > 1 else batch.paths[0]


def _table_import(suffix: str, content: bytes, batch: Batch) -> Request:
    devices = [f"--device-column={heading}" for heading in _device_columns(batch) or [""]]
    return file_import(suffix, content, "--prefix", _prefix(batch), "--time-column", "time", *devices)


def _csv(batch: Batch) -> bytes:
    headings = _device_columns(batch)
    cells = batch.encoded(lambda value: _literal(value).strip('"'), "")
    rows = [f"{time},{','.join(row)}\n" for time, row in zip(batch.times.tolist(), cells, strict=True)]
    starts = [f"{','.join(levels[1:])}," for levels in batch.devices] if headings else [""]
    header = ",".join([*headings, "time", *batch.names])
    return f"{header}\n{''.join(start + row for start in starts for row in rows)}".encode()


def csv_file(batch: Batch) -> Request:
    return _table_import("csv", _csv(batch), batch)


def csv_upload(batch: Batch) -> Request:
    options = {"prefix": _prefix(batch), "time_columns": ["time"], "device_columns": _device_columns(batch)}
    return console_import("rows.csv", _csv(batch), options)


def json_file(batch: Batch) -> Request:
    headings, objects = _device_columns(batch), []
    for row in batch.rows():
        levels = dict(zip(headings, batch.devices[row.device][1:], strict=False))
        values = {batch.names[at]: batch.values[value] for at, value in zip(*row[2:], strict=True)}
        objects.append(json.dumps({"time": row.time} | levels | values))
    return _table_import("jsonl", "\n".join(objects).encode(), batch)


def parquet_file(batch: Batch) -> Request:
    count, values = len(batch.devices), pa.array(batch.values)
    columns = {"time": pa.array(np.tile(batch.times, count), pa.timestamp("ms", "UTC"))}
    for at, heading in enumerate(_device_columns(batch), 1):
        columns[heading] = pa.array([levels[at] for levels in batch.devices for _ in batch.times])
    for name, cells in zip(batch.names, np.tile(batch.cells.T, count), strict=True):
        columns[name] = values.take(pa.array(cells, mask=cells < 0))
    content = io.BytesIO()
    pq.write_table(pa.table(columns), content)
    return _table_import("parquet", content.getvalue(), batch)


def line_file(batch: Batch) -> Request:
    return file_import("lp", _lines(batch), "--prefix", f"root.{batch.database}")


Encoder = Callable[[Batch], Request]
