"""Plants faults in the jobs of a node. The file `FAULTY_JOBS_FILE` names the active fault and its class of job."""

import os
from pathlib import Path

from iotdb_cluster.storage.timeseries.jobs.compaction import CompactionJob
from iotdb_cluster.storage.timeseries.jobs.flush import FlushJob
from iotdb_cluster.storage.timeseries.parquet import failed_jobs
from tests.storage.timeseries.faulty_jobs import FAULTS, plant_in_job


def plant(fault, job):
    switch = Path(os.environ["FAULTY_JOBS_FILE"])
    plant_in_job(setattr, fault, job, lambda _: switch.read_text() == f"{fault.__name__} {job.__name__}")


if "FAULTY_JOBS_FILE" in os.environ:
    failed_jobs.FIRST_PAUSE_MS = 500
    for fault in FAULTS:
        plant(fault, FlushJob)
        plant(fault, CompactionJob)
