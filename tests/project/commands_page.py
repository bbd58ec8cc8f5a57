"""Generates the reference of commands from the texts that their `--help` shows."""

import re
import textwrap
from collections import Counter
from collections.abc import Iterator, Mapping
from enum import Enum

from iotdb_cluster.cli.plain_help import argument_name

SHARED_BY = 5
"""An option that so many commands have with the same meaning is explained only once."""

TABLE_HEAD = "\n| argument or option | meaning | default |\n|---|---|---|"


def commands_page(commands: Mapping) -> Iterator[str]:
    """Yield the lines below the title of the page, for the commands of Typer with these names."""
    counts = Counter(_row(parameter) for command in commands.values() for parameter in _shown(command))
    shared_rows = [row for row, count in counts.items() if count >= SHARED_BY and row.startswith("| `-")]

    yield "This page has the same explanations as `iotdb-cluster COMMAND --help`.\n\n| command | purpose |\n|---|---|"
    for name, command in commands.items():
        yield f"| [`{name}`](#{name}) | {_as_markdown(command.help.splitlines()[0])} |"
    yield "\n## Common options\n\nMany commands have these options. Each command below lists those that it takes."
    yield TABLE_HEAD
    yield from shared_rows
    for name, command in commands.items():
        yield from _section(name, command, shared_rows)


def _section(name: str, command, shared_rows: list[str]) -> Iterator[str]:
    parameters = _shown(command)
    arguments = [argument_name(parameter) for parameter in parameters if parameter.param_type_name == "argument"]
    yield f"\n## {name}\n\n`{' '.join(['iotdb-cluster', name, *arguments])}`"
    for paragraph in command.help.split("\n\n"):
        yield f"\n{_paragraph(paragraph)}"
    if own_rows := [row for row in map(_row, parameters) if row not in shared_rows]:
        yield TABLE_HEAD
        yield from own_rows
    if common := [f"`{parameter.opts[-1]}`" for parameter in parameters if _row(parameter) in shared_rows]:
        yield f"\n[Common options](#common-options): {', '.join(common)}."


def _shown(command) -> list:
    return [parameter for parameter in command.params if not parameter.hidden]


def _paragraph(text: str) -> str:
    """Convert a paragraph of a help text. One that begins with a backspace has examples, which keep their lines."""
    if not text.startswith("\b"):
        return _as_markdown(" ".join(text.split()))
    caption, examples = re.fullmatch(r"\x08\n(Example[^\n]*:\n)?(.*)", text, re.DOTALL).groups("")
    return f"{caption}```sh skip\n{textwrap.dedent(examples)}\n```"


def _as_markdown(text: str) -> str:
    """Set flags as code, and escape the characters outside of code that Markdown would take for markup."""
    parts = re.split(r"(`[^`]*`|(?<![\w-])--[a-z][a-z-]*)", text)
    parts[0::2] = [re.sub(r"[*<\\]", r"\\\g<0>", plain) for plain in parts[0::2]]
    parts[1::2] = [f"`{code.strip('`')}`" for code in parts[1::2]]
    return "".join(parts)


def _row(parameter) -> str:
    meaning = _as_markdown(parameter.help)
    if parameter.envvar:
        meaning += f" Environment variable: `{parameter.envvar}`."
    cells = (f"`{_usage(parameter)}`", meaning, _default(parameter))
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _usage(parameter) -> str:
    if parameter.param_type_name == "argument":
        return argument_name(parameter)
    flags = ", ".join([*sorted(parameter.opts, key=len), *parameter.secondary_opts])
    return flags if parameter.is_flag else f"{flags} {parameter.metavar or 'VALUE'}"


def _default(parameter) -> str:
    default = parameter.default
    if parameter.required:
        return "required"
    if isinstance(parameter.show_default, str):
        return _as_markdown(parameter.show_default)
    if default is True:
        return f"`{parameter.opts[0]}`"
    if not parameter.show_default or default is None or default is False or default == "":
        return ""
    if isinstance(default, Enum):
        return f"`{default.value}`"
    return f"`{default:g}`" if isinstance(default, float) else f"`{default}`"
