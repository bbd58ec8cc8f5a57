"""Tells the console whether it must show its login form."""

from starlette.responses import JSONResponse, Response

from iotdb_cluster.apps.gateway.requests import Call, is_remote
from iotdb_cluster.client.admin.calls import ask_has_default_password


def is_needed(call: Call) -> Response:
    """Handle GET `/api/login`, which tells the console whether the user must log in.

    The route itself needs no login. If the console tried the default password instead, that could count as a failed
    login.
    """
    if call.browser is not None and call.browser.foreign_name:
        # The default password does not work under such a name, and the page may be that of another site.
        return JSONResponse({"is_needed": True})
    return JSONResponse(
        {"is_needed": is_remote(call.request.scope) or not ask_has_default_password(call.gateway.settings.nodes)}
    )
