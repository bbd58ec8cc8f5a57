"""Recognises the placeholders of shells and template tools, which stay in a value if nothing has replaced them."""

import re

NOT_REPLACED = "a node replaces no placeholders, but each setting has an environment variable (docs/configuration.md)"

_MARKED = r"\$\{[^{}]+\}|\$\([A-Za-z_]\w*\)|\$?\{\{[^{}]+\}\}"
"""The placeholders of shells and Compose, of Kubernetes, and of Ansible and Helm.

A real value hardly ever contains one.
"""
_BARE = r"\$[A-Z_][A-Z0-9_]*|%[A-Z_][A-Z0-9_]*%|<[A-Za-z][A-Za-z _-]*>"
"""The placeholders `$NAME` of shells, `%NAME%` of Windows, and `<name>` of manuals.

Parts of a generated password may look like these.
"""


def is_placeholder(value: str) -> bool:
    """Tell whether the whole value is a placeholder.

    Docker's `--env-file` keeps the quotes around a value, so they are ignored.
    """
    return re.fullmatch(f"{_MARKED}|{_BARE}", value.strip(" \"'")) is not None


def has_placeholder(value: str) -> bool:
    return is_placeholder(value) or re.search(_MARKED, value) is not None


def placeholder_hint(value: object) -> str:
    """Return a hint to append to a message about a value, or an empty string if the value has no placeholder."""
    return f"; {NOT_REPLACED}" if isinstance(value, str) and has_placeholder(value) else ""
