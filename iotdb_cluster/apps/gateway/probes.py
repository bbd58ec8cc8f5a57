"""Serves the probe port, which uses plain HTTP for platforms whose probes cannot present a client certificate.

Anybody who can reach the port may use it. So it serves only `/livez` and `/readyz`, and its responses give no reason
for a failure.
"""

from functools import partial
from http import HTTPStatus

from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.routing import Route

from iotdb_cluster.apps.gateway.health_checks import LIVE, READY, Check
from iotdb_cluster.client.admin.calls import ask_health
from iotdb_cluster.client.connections.failover import Address
from iotdb_cluster.errors import RequestError

CONNECTIONS_MAX_COUNT = 64


def probe_application(node: Address) -> Starlette:
    routes = {"/livez": LIVE, "/readyz": READY}
    return Starlette(routes=[Route(path, partial(_probe, node, checks)) for path, checks in routes.items()])


def _probe(node: Address, checks: tuple[Check, ...], request: Request) -> Response:
    try:
        report = ask_health(node, confirm=checks is READY)
    except RequestError:
        has_passed = False
    else:
        has_passed = not any(check.fault(report) for check in checks)
    return PlainTextResponse("ok\n") if has_passed else PlainTextResponse("failed\n", HTTPStatus.SERVICE_UNAVAILABLE)
