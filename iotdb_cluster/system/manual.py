"""Leads from a message to the page of the manual that it cites.

Messages name a page as it lies in a clone, such as `docs/recovery.md`, because a node cannot know where its client has
the manual. The process that shows a message completes the path.
"""

import re
from pathlib import Path

_PACKAGE = Path(__file__).resolve().parents[1]
_CITATION = re.compile(r"(?<![\w/.-])docs/[\w/-]+\.md")


def with_manual_paths(message: str) -> str:
    """Give each cited page its full path, if the installed package has it. In a clone, citations stay as they are."""
    return _CITATION.sub(lambda cited: str(page) if (page := _PACKAGE / cited[0]).is_file() else cited[0], message)
