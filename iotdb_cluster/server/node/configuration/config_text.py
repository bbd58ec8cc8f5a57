"""Writes a configuration file in which each setting has its meaning as a comment, or changes settings in one."""

import json
import re
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import Field, fields
from pathlib import Path
from typing import Any

from iotdb_cluster.errors import CommandRefused, StartRefused
from iotdb_cluster.server.node.configuration.chosen_zone import init_mark
from iotdb_cluster.server.node.configuration.config_formats import is_properties, settings_in
from iotdb_cluster.settings import Section, Settings

UNITS = "Units: _ms milliseconds, _s seconds, _mb MB (1,048,576 bytes), _bytes bytes."

SHIPPED = {"seed_nodes": "127.0.0.1:9003:40010", "replica_num": 1}
"""The settings of the file in `conf/`. They describe a single node, so that a fresh checkout runs as it is."""


def as_yaml(chosen: Mapping[str, object] | None = None, *, has_default_zone: bool = False) -> str:
    """Return the text of a configuration file: the `chosen` settings, and then all others commented out.

    Without `chosen`, it is the file that is shipped in `conf/`.
    """
    if chosen is None:
        lines = ["# A single node on this machine. `make fix` generates this file from settings.py."]
        chosen = SHIPPED
    else:
        lines = ["# The settings of one node. It reads them when it starts."]
    lines.append(f"# {UNITS}")
    for item in fields(Settings):
        if item.name in chosen:
            lines += _entry(item, chosen[item.name])
            if item.name == "time_zone" and has_default_zone:
                lines.insert(-1, init_mark(str(chosen[item.name])))
    lines.append("\n\n# ==== All other settings, with their defaults. Remove the '#' in front of one to change it.")
    for section in Section:
        lines.append(f"\n# ---- {section.value}")
        for item in fields(Settings):
            if item.metadata["section"] is section and item.name not in chosen:
                lines += _entry(item, item.default, "#")
    return "\n".join(lines) + "\n"


def with_settings(file: Path, changes: Mapping[str, str]) -> bytes:
    """The content of a configuration file with some settings changed. Its other lines and its comments stay.

    Raises `CommandRefused` if the new content does not read back as the old settings with these changes. That can
    happen if the file is invalid, is saved as UTF-16, or does not have one setting a line.
    """
    before = data = file.read_bytes()
    for name, value in changes.items():
        if is_properties(file):
            data += f"\n{name}={value}\n".encode()  # the last line of a key counts
            continue
        line = f"{name}: {json.dumps(value)}".encode()
        places = (re.search(rf"(?m)^{prefix}{name} *:[^\r\n]*".encode(), data) for prefix in ("", "#"))
        place = next(filter(None, places), None)
        data = data + b"\n" + line + b"\n" if place is None else data[: place.start()] + line + data[place.end() :]
    with suppress(StartRefused):
        if settings_in(file, data, []) == {**settings_in(file, before, []), **changes}:
            return data
    raise CommandRefused(f"{file}: cannot set {', '.join(changes)} there; save it as UTF-8, with one setting a line")


def _entry(item: Field[Any], value: object, prefix: str = "") -> Iterator[str]:
    yield ""
    yield from textwrap.wrap(item.metadata["meaning"], width=110, initial_indent="# ", subsequent_indent="# ")
    yield f"{prefix}{item.name}: {json.dumps(value, ensure_ascii=False)}"
