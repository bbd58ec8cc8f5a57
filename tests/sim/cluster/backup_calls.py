"""Backups and restores of a simulated cluster."""

from datetime import UTC, datetime
from pathlib import Path
from typing import Any
from unittest.mock import Mock

from iotdb_cluster.apps.backup.archive import BackupGeneration, open_archive
from iotdb_cluster.apps.backup.backups import back_up
from iotdb_cluster.apps.backup.restores import Restorer
from iotdb_cluster.apps.backup.sources import RunningCluster
from iotdb_cluster.client.connections.statuses import typed
from iotdb_cluster.errors import RemoteError
from tests.sim.cluster.scene import Scene


class BackupCalls:
    """Implements `Calls`."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene

    def call(self, method: str, *arguments: Any, timeout_ms: int = 0) -> Any:
        answer = self._scene.do(lambda client: client.call_in_session(method, *arguments))
        if isinstance(answer, Exception):
            raise typed(answer) if isinstance(answer, RemoteError) else answer
        return answer

    def pause(self, seconds: float) -> None:
        self._scene.run_ms(int(seconds * 1_000))

    def back_up(self, directory: Path, source: RunningCluster | None = None) -> BackupGeneration:
        with open_archive(str(directory), to_write=True) as archive:
            return back_up(source or RunningCluster(self, {}), archive, None, datetime.now(UTC), Mock())

    def restore(self, directory: Path, database: str, target: str) -> None:
        with open_archive(str(directory), to_write=False) as archive:
            generation = archive.load(archive.chosen(None))
            restorer = Restorer(self, archive, generation, {database: target}, Mock(), "once")
            for path in restorer.check():
                restorer.restore(path, with_ttl=True)
