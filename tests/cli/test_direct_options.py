"""The options that accept simple values directly give the same values and errors as those of Typer."""

from types import SimpleNamespace

import pytest
import typer
from typer.core import TyperCommand, TyperOption

from iotdb_cluster.system.direct_options import DirectCommand
from tests.project.generated import commands

TEXTS = ["", "a b", "0", "007", "1.5", "-3", "12345678901234567890", "\u00b2", "gr\u00fcn", "\udcff"]


def outcome(command, arguments):
    """The values that the command's function would get, with their types, or the error."""
    try:
        with command.make_context(command.name, list(arguments)) as context:
            # Some versions of Typer keep an absent list as an empty tuple until they call the function.
            return repr({name: None if value == () else value for name, value in context.params.items()})
    except typer.BadParameter as error:
        return error.format_message()


@pytest.mark.parametrize("name", ["sql", "import", "backup", "init", "gateway"])
def test_each_option_gets_the_value_that_typer_would_give_it(name):
    direct, plain = commands()[name], commands()[name]
    assert isinstance(direct, DirectCommand)
    plain.__class__ = TyperCommand
    arguments = ["x" for each in plain.params if each.param_type_name == "argument"]
    flags = [each.opts[0] for each in plain.params if each.param_type_name == "option" and not each.is_flag]
    for given in [[], *([flag, text] for flag in flags for text in TEXTS)]:
        assert outcome(plain, [*arguments, *given]) == outcome(direct, [*arguments, *given]), given


@pytest.mark.parametrize(("arguments", "expected"), [([], None), (["--node", "a", "--node", "b"], ["a", "b"])])
def test_a_function_gets_a_list_or_none_for_a_repeatable_option(arguments, expected):
    app = typer.Typer()

    @app.command(cls=DirectCommand)
    def give_back(node: list[str] | None = None):
        return {"node": node}

    assert {"node": expected} == app(arguments, standalone_mode=False)


def test_options_are_left_to_a_version_of_typer_that_describes_them_in_another_way():
    """Typer does not promise to keep these attributes, and an installation with pip gets its newest version."""
    command = commands()["sql"]
    options = [each for each in command.params if each.param_type_name == "option"]
    for option in options:
        option.type_descriptor = SimpleNamespace(annotation=str)
    command.get_params(typer.Context(command))
    assert {TyperOption} == set(map(type, options))
