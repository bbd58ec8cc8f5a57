"""Names the arguments in `--help` as manual pages do: `FILE...` instead of Typer's `{FILE...}...` and `<list[Path]>`.

Some versions of Typer bring their own copy of Click, so Click's types have no name that works in all of them.
"""

from typing import Any

from typer.core import TyperArgument, TyperCommand


def argument_name(argument: Any) -> str:
    name: str = (argument.metavar or argument.name.upper()).removesuffix("...")
    if argument.nargs < 0:
        name += "..."
    return name if argument.required else f"[{name}]"


class PlainHelpCommand(TyperCommand):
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
                options.append(record)
        for heading, records in (("Arguments", arguments), ("Options", options)):
            if records:
                with formatter.section(heading):
                    formatter.write_dl(records)
