"""The names of `changes` that some commands still import from here."""

from iotdb_cluster.client.admin.changes.joining import JoinWatch, is_arriving
from iotdb_cluster.client.admin.changes.readmission import Readmission
from iotdb_cluster.client.admin.changes.removal import Removal, RemovalResult
from iotdb_cluster.client.admin.changes.replica_count import ReplicaChange
from iotdb_cluster.client.admin.changes.reports import survey_from
from iotdb_cluster.client.admin.changes.start_progress import start_progress

__all__ = [
    "JoinWatch",
    "Readmission",
    "Removal",
    "RemovalResult",
    "ReplicaChange",
    "is_arriving",
    "start_progress",
    "survey_from",
]
