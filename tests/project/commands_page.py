"""Generates the reference of commands from the texts that their `--help` shows."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from enum import Enum

from iotdb_cluster.cli.plain_help import argument_name
from iotdb_cluster.cli.subcommands import _GROUPS

SHARED_BY = 3
"""An option that so many commands have with the same meaning is explained only once."""

OPTION_SETS = {"login": ("--node", "--user", "--password"), "TLS": ("--tls", "--ca-file", "--cert-file", "--key-file")}
"""Common options that go together. A command that takes a whole set lists only its name."""

TABLE_HEAD = "\n| parameter | meaning |\n|---|---|"


def commands_page(commands: Mapping) -> Iterator[str]:
    """Yield the lines below the title of the page, for the commands of Typer with these names."""
    counts = Counter(_row(parameter) for command in commands.values() for parameter in _shown(command))
    shared_rows = [row for row, count in counts.items() if count >= SHARED_BY and row.startswith("| `-")]

    yield "`iotdb-cluster COMMAND --help` has the same explanations, and examples.\n"
    for heading, names in _GROUPS.items():
        yield f"- **{heading}:** " + ", ".join(f"[`{name}`](#{name})" for name in names)
    yield "\n## Common options\n\nEach command below lists those that it takes."
    for name, (*flags, last) in OPTION_SETS.items():
        yield f"The word *{name}* stands for {', '.join(f'`{flag}`' for flag in flags)} and `{last}`."
    yield TABLE_HEAD
    yield from shared_rows
    for name, command in commands.items():
        yield from _section(name, command, shared_rows)


def _section(name: str, command, shared_rows: list[str]) -> Iterator[str]:
    parameters = _shown(command)
    arguments = [argument_name(parameter) for parameter in parameters if parameter.param_type_name == "argument"]
    yield f"\n## {name}\n\n`{' '.join(['iotdb-cluster', name, *arguments])}`"
    for paragraph in command.help.split("\n\n"):
        # A backspace begins the examples. The other pages show the commands in use.
        if not paragraph.startswith("\b"):
            yield f"\n{_as_markdown(' '.join(paragraph.split()))}"
    if own_rows := [row for row in map(_row, parameters) if row not in shared_rows]:
        yield TABLE_HEAD
        yield from own_rows
    if common := [parameter.opts[-1] for parameter in parameters if _row(parameter) in shared_rows]:
        yield f"\n[Common options](#common-options): {', '.join(_names_of(common))}."


def _names_of(flags: list[str]) -> list[str]:
    """List the sets of options that these flags complete, and then the remaining flags."""
    sets = [name for name, members in OPTION_SETS.items() if {*members} <= {*flags}]
    covered = {flag for name in sets for flag in OPTION_SETS[name]}
    return [*sets, *(f"`{flag}`" for flag in flags if flag not in covered)]


def _shown(command) -> list:
    return [parameter for parameter in command.params if not parameter.hidden]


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
    if parameter.required:
        # The brackets of an argument's name already show whether it is optional.
        meaning += " Required." if parameter.param_type_name == "option" else ""
    elif default := _default(parameter):
        meaning += f" Default: {default}."
    cells = (f"`{_usage(parameter)}`", meaning)
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _usage(parameter) -> str:
    if parameter.param_type_name == "argument":
        return argument_name(parameter)
    flags = ", ".join([*sorted(parameter.opts, key=len), *parameter.secondary_opts])
    return flags if parameter.is_flag else f"{flags} {parameter.metavar or 'VALUE'}"


def _default(parameter) -> str:
    default = parameter.default
    if isinstance(parameter.show_default, str):
        return _as_markdown(parameter.show_default)
    if default is True:
        return f"`{parameter.opts[0]}`"
    if not parameter.show_default or default is None or default is False or default == "":
        return ""
    if isinstance(default, Enum):
        return f"`{default.value}`"
    return f"`{default:g}`" if isinstance(default, float) else f"`{default}`"
