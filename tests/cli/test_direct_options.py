"""The options that accept simple values directly give the same values and errors as those of Typer."""

import pytest
import typer
from typer.core import TyperCommand

from iotdb_cluster.system.direct_options import DirectCommand
from tests.project.generated import commands

TEXTS = ["", "a b", "0", "007", "1.5", "-3", "12345678901234567890", "\u00b2", "gr\u00fcn", "\udcff"]


def outcome(command, arguments):
    """The values that the command's function would get, with their types, or the error."""
    try:
        with command.make_context(command.name, list(arguments)) as context:
            return repr(context.params)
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
