"""Tells the console whether it must show its login form."""

from starlette.responses import JSONResponse, Response

from iotdb_cluster.client.admin.calls import ask_has_default_password
from iotdb_cluster.gateway.requests import Call


def is_needed(call: Call) -> Response:
    """GET `/api/login`, without a login. If the console tried the default password instead, that would be a failure."""
    return JSONResponse({"is_needed": not ask_has_default_password(call.gateway.settings.nodes)})
