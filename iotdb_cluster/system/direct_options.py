"""Lets a command start without pydantic, if none of its options needs to be converted or checked.

Recent versions of Typer pass the value of every option through pydantic, even if the option is absent or a plain text.
Importing pydantic takes longer than all the rest of `--help`. So our options accept absent values, texts and plain
numbers directly, and leave everything else to Typer, which also reports all errors.

This relies on attributes that Typer does not promise to keep. If one is missing, Typer converts all values itself.
Some versions of Typer bring their own copy of Click, so Click's types have no name that works in all of them.
"""

from typing import Any

from typer.core import TyperCommand, TyperGroup, TyperOption

_LEFT_TO_TYPER = object()
_DESCRIPTOR_ATTRIBUTES = ("annotation", "is_ranged")


def _direct_value(value: Any, descriptor: Any) -> Any:
    """Return the value as Typer would convert it, or `_LEFT_TO_TYPER` if that is not obvious."""
    wanted = descriptor.annotation
    if value is None:
        return None
    if wanted is str and _is_text(value):
        return value
    if wanted == list[str] and isinstance(value, list) and all(map(_is_text, value)):
        return value
    if wanted in (int, float) and not descriptor.is_ranged:
        is_whole_number = type(value) is int or (_is_text(value) and value.isdigit() and len(value) < 10)
        if is_whole_number or type(value) is wanted:
            return wanted(value)
    return _LEFT_TO_TYPER


def _is_text(value: object) -> bool:
    """Tell whether a value is an ASCII string. Other arguments may have bytes that could not be decoded."""
    return isinstance(value, str) and value.isascii()


class _DirectOption(TyperOption):
    def process_value(self, ctx: Any, value: Any) -> Any:
        direct = _direct_value(value, self.type_descriptor)
        if direct is _LEFT_TO_TYPER:
            return super().process_value(ctx, value)
        return direct if self.callback is None else self.callback(ctx, self, direct)


def _made_direct(parameters: list[Any]) -> list[Any]:
    """Make the optional options accept simple values directly.

    Typer offers no way to choose the class of an option, so this changes the class afterwards.
    """
    for parameter in parameters:
        # The versions of Typer that do not use pydantic have no descriptors.
        descriptor = getattr(parameter, "type_descriptor", None)
        is_described = all(hasattr(descriptor, name) for name in _DESCRIPTOR_ATTRIBUTES)
        if type(parameter) is TyperOption and is_described and not parameter.required:
            parameter.__class__ = _DirectOption
    return parameters


class DirectCommand(TyperCommand):
    """A command whose options accept simple values directly."""

    def get_params(self, ctx: Any) -> list[Any]:
        return _made_direct(super().get_params(ctx))


class DirectGroup(TyperGroup):
    """A group of commands whose own options accept simple values directly."""

    def get_params(self, ctx: Any) -> list[Any]:
        return _made_direct(super().get_params(ctx))
