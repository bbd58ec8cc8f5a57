"""Names the arguments in `--help` as manual pages do: `FILE...` instead of Typer's `{FILE...}...` and `<list[Path]>`.

Some versions of Typer bring their own copy of Click, so Click's types have no name that works in all of them.
"""

import re
from typing import Any

from typer.core import TyperArgument, TyperCommand

_VALUE_NAMES = {"str": "TEXT", "int": "N", "float": "NUMBER", "path": "PATH"}


def argument_name(argument: Any) -> str:
    name: str = (argument.metavar or argument.name.upper()).removesuffix("...")
    if argument.nargs < 0:
        name += "..."
    return name if argument.required else f"[{name}]"


def _in_words(text: str) -> str:
    """Rewrite Click's notation for the bounds of a number, such as `x>=1` or `1<=x<=9`, in words."""
    text = re.sub(r"\b([\d.]+)<=x<=([\d.]+)", r"from \1 to \2", text)
    return re.sub(r"\bx>=([\d.]+)", r"at least \1", text)


class PlainHelpCommand(TyperCommand):
    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        flags = {flag for parameter in self.params for flag in parameter.opts}
        if "--meta" in flags and "--node" not in flags and any(word.partition("=")[0] == "--node" for word in args):
            ctx.fail("No such option: --node. Pass --meta HOST:META_PORT instead, which is 9003 by default.")
        return super().parse_args(ctx, args)

    def collect_usage_pieces(self, ctx: Any) -> list[str]:
        return ["[OPTIONS]", *(argument_name(each) for each in self.params if isinstance(each, TyperArgument))]

    def format_options(self, ctx: Any, formatter: Any) -> None:
        arguments = []
        options = []
        for parameter in self.get_params(ctx):
            if (record := parameter.get_help_record(ctx)) is None:
                continue
            if isinstance(parameter, TyperArgument):
                arguments.append((argument_name(parameter), record[1]))
            else:
                flags = re.sub(r"<(str|int|float|path)>", lambda kind: _VALUE_NAMES[kind[1]], record[0])
                options.append((flags, _in_words(record[1])))
        for heading, records in (("Arguments", arguments), ("Options", options)):
            if records:
                with formatter.section(heading):
                    formatter.write_dl(records)
