"""Rebuild the command line that was typed, quoted so that a shell reads the same words."""

import shlex
from collections.abc import Collection, Iterator
from typing import TYPE_CHECKING, Any, cast

from quorate.advice import PROGRAM, Advice

if TYPE_CHECKING:
    from typer import Context
    from typer.core import TyperArgument, TyperOption

    Parameter = TyperArgument | TyperOption

FROM_COMMAND_LINE = "COMMANDLINE"


def rebuild_command_line(context: Context, *add: str, verb: str = "", without: Collection[str] = ()) -> Advice:
    """Return the typed command followed by `add`. `verb` replaces the command, `without` names parameters to drop."""
    command = verb.split() or context.command_path.split()[1:]
    parameters = cast("list[Parameter]", context.command.get_params(context))
    given_parameters = [
        each
        for each in parameters
        if each.expose_value and is_given(context, each.name or "") and each.name not in without
    ]
    given_arguments = [each for each in given_parameters if each.param_type_name == "argument"]
    arguments = [word for each in given_arguments if not is_trailing(each) for word in list_values(context, each)]
    trailing = [word for each in given_arguments if is_trailing(each) for word in ("--", *list_values(context, each))]
    options = [
        word for each in given_parameters if each.param_type_name == "option" for word in format_option(context, each)
    ]
    return Advice(shlex.join((PROGRAM, *command)), (*arguments, *options, *add, *trailing))


def is_trailing(argument: Parameter) -> bool:
    """Tell whether an argument is another program's command line, which follows `--`."""
    return (argument.metavar or "").startswith("-- ")


def is_given(context: Context, name: str) -> bool:
    source = context.get_parameter_source(name)
    return source is not None and source.name == FROM_COMMAND_LINE


def format_option(context: Context, parameter: Parameter) -> Iterator[str]:
    """Yield the option's long name once for each value; a switch has no value."""
    name = max(parameter.opts, key=len)
    if getattr(parameter, "is_flag", False):
        yield name if context.params[parameter.name or ""] else max(parameter.secondary_opts, key=len)
        return
    for value in list_values(context, parameter):
        yield from (name, value)


def list_values(context: Context, parameter: Parameter) -> tuple[str, ...]:
    value: Any = context.params[parameter.name or ""]
    values = value if isinstance(value, list | tuple) else (value,)
    return tuple(str(item) for item in values)
