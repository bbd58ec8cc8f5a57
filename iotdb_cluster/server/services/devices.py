"""Handles the client calls that list and scan many devices. They are our extension of the interface."""

from iotdb_cluster.protocol.payloads.device_scans import decode_scan
from iotdb_cluster.protocol.payloads.devices import encode_devices, encode_page
from iotdb_cluster.protocol.wire import structs
from iotdb_cluster.server.query.context import QueryTooLarge
from iotdb_cluster.server.query.scan.device_kinds import list_devices, schema_versions, version_after_page
from iotdb_cluster.server.query.scan.devices import ReadGrants, scan_devices
from iotdb_cluster.server.query.scan.routes import RouteFinder
from iotdb_cluster.server.query.scan.scan_checks import check_scan
from iotdb_cluster.server.requests.clients import Clients
from iotdb_cluster.server.requests.permissions import INSERT_TIMESERIES, READ_TIMESERIES, Permissions
from iotdb_cluster.server.requests.sessions import Session
from iotdb_cluster.server.services.convert import status
from iotdb_cluster.types.paths import stored_path


class DeviceService:
    """Handles the calls that list and scan many devices.

    Each call is a query of its own, with the session's grants, consistency level and time limit.
    """

    def __init__(self, clients: Clients) -> None:
        self._node = clients.node
        self._statements = clients.statements

    async def schema_version(self, session_id: int, pattern: str, session: Session) -> structs.SchemaVersionAnswer:
        finder, grants = await self._begin(session)
        versions = await schema_versions(finder, stored_path(pattern), grants)
        return structs.SchemaVersionAnswer(status=status(), version=versions.common, ownVersion=versions.own)

    async def list_devices(self, session_id: int, pattern: str, session: Session) -> structs.DevicesAnswer:
        finder, grants = await self._begin(session)
        devices = await list_devices(finder, stored_path(pattern), grants)
        data = encode_devices(devices)
        if len(data) > self._node.page_max_bytes:
            raise QueryTooLarge(
                f"the list of {len(devices.paths)} devices is larger than half of frame_max_mb: use a narrower pattern"
            )
        return structs.DevicesAnswer(status=status(), devices=data)

    async def query_devices(
        self, session_id: int, request: bytes, for_collisions: bool | None, session: Session
    ) -> structs.ScanAnswer:
        scan = decode_scan(request)
        check_scan(scan)
        finder, grants = await self._begin(session, sees_writable=bool(for_collisions) and session.is_of_gateway)
        scanned = await scan_devices(finder, scan, grants)
        return structs.ScanAnswer(
            status=status(),
            positions=scanned.positions[: len(scanned.page.counts)],
            page=encode_page(scanned.page),
            isFull=scanned.is_full,
            ownVersion=await version_after_page(finder, scan.devices[0], grants),
        )

    async def _begin(self, session: Session, *, sees_writable: bool = False) -> tuple[RouteFinder, ReadGrants | None]:
        context = self._statements.new_context(session)
        context.is_abandoned = session.is_abandoned
        context.take_turns(self._node.context.admission, session.user)
        finder = RouteFinder(self._node, context)
        await finder.sync_meta()
        permissions = Permissions(self._node, session)
        if permissions.is_unlimited:
            return finder, None
        writable = permissions.places(INSERT_TIMESERIES) if sees_writable else frozenset()
        return finder, ReadGrants(permissions.places(READ_TIMESERIES) | writable)
