"""`completion`: shell completion for `steer`'s commands and options."""

from __future__ import annotations

import click
from click.shell_completion import get_completion_class

from steersman.cli.common.session import program


@click.command()
@click.argument("shell", type=click.Choice(["bash", "zsh", "fish"]))
def completion(shell: str) -> None:
    """Print the shell completion script for bash, zsh or fish.

    \b
    Examples:
      source <(steer completion bash)
      steer completion fish > ~/.config/fish/completions/steer.fish
    """
    made = get_completion_class(shell)
    assert made is not None  # the choices are click's
    name = program()
    variable = f"_{name}_COMPLETE".replace("-", "_").upper()
    click.echo(made(click.get_current_context().find_root().command, {}, name, variable).source())
