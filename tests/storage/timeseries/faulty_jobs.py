"""Faults of the writer and the merge, which the proofs of jobs must notice. Each acts while `is_active()` holds."""

import threading
from dataclasses import replace

import numpy as np

from iotdb_cluster.storage.timeseries.jobs import compaction, flush
from iotdb_cluster.storage.timeseries.parquet import writer
from iotdb_cluster.storage.timeseries.parquet.format import _make_index
from iotdb_cluster.storage.timeseries.parquet.reader import FileAccess
from iotdb_cluster.types.schema import DataType


def _plant(patch, owner, name, is_active, faulty):
    right = getattr(owner, name)
    patch(owner, name, lambda *given: faulty(right, *given) if is_active() else right(*given))


def dropped_column(patch, is_active):
    def write(right, self, rows):
        right(self, replace(rows, columns={key: rows.columns[key] for key in sorted(rows.columns)[:-1]}))

    _plant(patch, writer._Writer, "_write", is_active, write)


def dropped_last_row(patch, is_active):
    def write_data_file(right, disk, plan, rows):
        def shorter():
            *pieces, last = rows()
            return pieces if len(last) == 1 else [*pieces, last.slice(0, len(last) - 1)]

        return right(disk, plan, shorter if any(rows()) else rows)

    for job in (flush, compaction):
        _plant(patch, job, "write_data_file", is_active, write_data_file)


def overwritten_value_wins(patch, is_active):
    _plant(patch, flush, "MergedOrder", is_active, lambda right, parts: right(parts[::-1]))
    _plant(patch, compaction, "merged", is_active, lambda right, sources, *limits: right(sources[::-1], *limits))


def wrong_scale(patch, is_active):
    def split(right, column, digits, *formula):
        return right(column, digits and digits + 1, *formula)

    _plant(patch, writer, "split", is_active, split)


FAULTS = [dropped_column, dropped_last_row, overwritten_value_wins, wrong_scale]


def plant_in_job(patch, fault, job, is_active):
    """Plant a fault only in the jobs of one class. `is_active` gets the job."""
    running = threading.local()
    work = job._work

    def marked(self):
        running.is_faulty = is_active(self)
        try:
            work(self)
        finally:
            running.is_faulty = False

    patch(job, "_work", marked)
    fault(patch, lambda: getattr(running, "is_faulty", False))


def without_proofs(patch):
    """Let flushes take effect unread, as in earlier releases. So a test can store a file that no reader accepts."""
    signature = (("unread", DataType.BOOLEAN),)
    index = _make_index(["root.unread"], signature, np.array([[0, 0, 1, 0, 0, 0]]), [1], ["a"])
    patch(writer, "verified_index", lambda *_: index)
    patch(flush, "prove_flush", lambda *_: {})
    patch(FileAccess, "keep_index", lambda *_: None)
