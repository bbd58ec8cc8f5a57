"""The calls of the client port that list and scan many devices (extension, since format 5)."""

from collections.abc import Sequence

from iotdb_cluster.payloads.devices import encode_devices, encode_page
from iotdb_cluster.query.context import QueryTooLarge
from iotdb_cluster.query.scan.device_kinds import list_devices, schema_version
from iotdb_cluster.query.scan.devices import ReadGrants, check_scan, scan_devices
from iotdb_cluster.query.scan.routes import RouteFinder
from iotdb_cluster.requests.clients import Clients
from iotdb_cluster.requests.permissions import READ_TIMESERIES, Permissions
from iotdb_cluster.requests.sessions import Session
from iotdb_cluster.services.convert import ordinal, status
from iotdb_cluster.types.devices import DeviceScan, RowChoice
from iotdb_cluster.types.formats import Feature
from iotdb_cluster.types.paths import stored_nodes, stored_path
from iotdb_cluster.wire import structs


class DeviceService:
    """Each call is a query of its own, with the session's grants, consistency level and time limit."""

    def __init__(self, clients: Clients) -> None:
        self._node = clients.node
        self._statements = clients.statements

    async def schema_version(self, session_id: int, pattern: str, session: Session) -> structs.SchemaVersionAnswer:
        finder, grants = await self._begin(session)
        version = await schema_version(finder, stored_path(pattern), grants)
        return structs.SchemaVersionAnswer(status=status(), version=version)

    async def list_devices(self, session_id: int, pattern: str, session: Session) -> structs.DevicesAnswer:
        finder, grants = await self._begin(session)
        devices = await list_devices(finder, stored_path(pattern), grants)
        data = encode_devices(devices)
        if len(data) > self._node.page_max_bytes:
            raise QueryTooLarge(
                f"the list of {len(devices.paths)} devices is larger than half of frame_max_mb: use a narrower pattern"
            )
        return structs.DevicesAnswer(status=status(), devices=data)

    async def scan_devices(self, session_id: int, request: structs.DeviceScan, session: Session) -> structs.ScanAnswer:
        scan = scan_of(request)
        check_scan(scan)
        finder, grants = await self._begin(session)
        offered, page = await scan_devices(finder, scan, grants)
        return structs.ScanAnswer(
            status=status(),
            positions=offered[: len(page.counts)],
            page=encode_page(page),
            isFull=len(page.counts) < len(offered) or page.resume is not None,
        )

    async def _begin(self, session: Session) -> tuple[RouteFinder, ReadGrants | None]:
        context = self._statements.new_context(session)
        context.is_abandoned = session.is_abandoned
        context.take_turns(self._node.context.admission, session.user)
        finder = RouteFinder(self._node, context)
        (await finder.sync_meta()).require(Feature.DEVICE_SCANS)
        permissions = Permissions(self._node, session)
        return finder, None if permissions.is_unlimited else ReadGrants(permissions.places(READ_TIMESERIES))


def scan_of(request: structs.DeviceScan, readable: Sequence[str] | None = None) -> DeviceScan:
    return DeviceScan(
        devices=[stored_path(device) for device in request.devices],
        measurements=None if request.measurements is None else frozenset(stored_nodes(request.measurements)),
        first=request.first,
        last=request.last,
        rows=ordinal(RowChoice, request.rows, "choice of rows"),
        resume=request.resume,
        readable=None if readable is None else frozenset(readable),
    )
