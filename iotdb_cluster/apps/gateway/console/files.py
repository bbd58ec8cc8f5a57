"""Serves the static files of the web console."""

from base64 import b64encode
from hashlib import sha256
from pathlib import Path

from starlette.responses import Response
from starlette.staticfiles import StaticFiles
from starlette.types import Scope

DIRECTORY = Path(__file__).parent.with_name("web")
EDITOR_STYLES = (
    b"position:absolute;top:0;opacity:0;padding-inline-end:inherit",
    b"color:#0000;contain:strict;padding:0 var(--_pse) 0 var(--padding-left)",
    b"z-index:5;top:auto;display:flex;overflow-x:clip",
)
"""The `style` attributes in the templates of the editor library. The content security policy allows no others."""
_HASHES = " ".join(f"'sha256-{b64encode(sha256(style).digest()).decode()}'" for style in EDITOR_STYLES)
HEADERS = {
    # The browser loads files from this server only, and runs no script inside the page. So a name from the database
    # that looks like HTML can do no harm.
    "Content-Security-Policy": (
        "default-src 'self'; img-src 'self' data:; frame-ancestors 'none'; base-uri 'none'; "
        f"style-src-attr 'unsafe-hashes' {_HASHES}"
    ),
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
    # The browser checks its copies with each visit (a 304 if nothing changed), so it notices a new release at once.
    "Cache-Control": "no-cache",
}


class Console(StaticFiles):
    """Serves the static files of the console, with security headers."""

    def __init__(self) -> None:
        super().__init__(directory=DIRECTORY, html=True)

    async def get_response(self, path: str, scope: Scope) -> Response:
        """Return one file, with the security headers added."""
        response = await super().get_response(path, scope)
        response.headers.update(HEADERS)
        return response
