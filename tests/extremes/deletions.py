"""DELETEs by value that are extreme in two dimensions at once: their time ranges, and their series.

The data is sparse, so ten times the size has ten times the points, but a hundred times the ranges times series. Much of
a DELETE's cost comes after its response. So each request goes on to read and flush, or waits for a follower.
"""

import time

from iotdb_cluster.client.session import Session
from iotdb_cluster.types.schema import DataType
from tests.extremes.batches import Shape
from tests.extremes.clients import (
    FINISHED,
    TIMEOUT_S,
    Ending,
    Outcome,
    Request,
    Target,
    command_outcome,
    thrift_statement,
)


def sparse_device(columns: int) -> Shape:
    return Shape(rows=10 * columns, columns=columns, is_sparse=True, number_type=DataType.DOUBLE)


def sparse_fleet(devices: int) -> Shape:
    return Shape(devices=devices, rows=40, columns=20, is_sparse=True, number_type=DataType.DOUBLE)


def _in_turn(*requests: Request) -> Request:
    def send(target: Target) -> Outcome:
        return next((outcome for request in requests if (outcome := request(target)) != FINISHED), FINISHED)

    return send


def _delete(database: str) -> Request:
    """Delete each row as a range of its own. One series is spared, so no deletion can name a whole device."""
    series = ", ".join(f"root.{database}.*.s{digit}*" for digit in range(1, 10))
    return thrift_statement(f"DELETE FROM {series} WHERE s0 IS NULL")


def with_reads(size: int, database: str, seed: int) -> Request:
    reads = [thrift_statement(f"SELECT {items} FROM root.{database}.*") for items in ("LAST *", "count(*)")]
    flush = thrift_statement("FLUSH")
    return _in_turn(flush, _delete(database), *reads, flush, *reads)


def with_query(size: int, database: str, seed: int) -> Request:
    def wait_until(*, has_results: bool) -> Request:
        def wait(target: Target) -> Outcome:
            with Session(target.address, timeout_ms=1000 * TIMEOUT_S) as session:
                for _ in range(10 * TIMEOUT_S):
                    exists = any(session.query(f"SHOW TIMESERIES root.{database}_sums.d0.s1"))
                    if exists and has_results == any(session.query(f"SELECT s1 FROM root.{database}_sums.d0")):
                        return FINISHED
                    time.sleep(0.1)
            return Outcome(Ending.FAILED, "the continuous query does not follow")

        return wait

    select = f"SELECT sum(*) INTO root.{database}_sums.::(::) FROM root.{database}.* GROUP BY(1d) ALIGN BY DEVICE"
    create = thrift_statement(f"CREATE CQ {database} BEGIN {select} END")
    drop = thrift_statement(f"DROP CQ {database}")
    return _in_turn(create, wait_until(has_results=True), _delete(database), wait_until(has_results=False), drop)


def with_pipe(size: int, database: str, seed: int) -> Request:
    def pipe(target: Target) -> Outcome:
        sides = ["--node", target.address, "--database", f"root.{database}", "--to", target.address]
        options = ["--as", f"root.{database}_copy", "--once", "--deletes"]
        return command_outcome(*target.run_command(["pipe", database, *sides, *options]))

    return _in_turn(pipe, _delete(database), pipe, thrift_statement(f"DROP PIPE {database}"))
