"""The option `--raw`, which replaces a command's work with one REST request."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any

import click
from click.core import ParameterSource

from steersman_cli.framework.options import F
from steersman_cli.framework.session import Session


def raw_option(method: str) -> Callable[[F], F]:
    """Add `--raw`, for a request with this HTTP method. The command must have `files_option`."""

    def decorate(function: F) -> F:
        @functools.wraps(function)
        def command(*arguments: Any, raw: str | None, **options: Any) -> Any:
            if raw is None:
                return function(*arguments, **options)
            _send(click.get_current_context(), method, raw, options["files"])
            return 0

        text = f"Send a {method} request to this path of the REST API, and print the response."
        return click.option("--raw", metavar="PATH", help=text)(command)  # type: ignore[return-value]

    return decorate


def _send(context: click.Context, method: str, path: str, files: tuple[str, ...]) -> None:
    from steersman_cli.framework import rawrequest  # noqa: PLC0415 - slow to import, and seldom needed

    session: Session = context.obj
    if session.is_simulated:
        raise click.ClickException("--raw cannot be simulated")
    if not path.startswith("/"):
        raise click.ClickException(f'--raw must be a path such as /healthz, not "{path}"')
    _refuse_other_options(context, allowed=("raw",) if method == "GET" else ("raw", "files"))
    if len(files) > 1 or (not files and method in ("POST", "PUT")):
        raise click.ClickException("--raw can only use a single local file or stdin")
    body = b""
    if files:
        with click.open_file(files[0], "rb") as file:
            body = file.read()
    rawrequest.request(session.registry_config(), method, path, body, session.timeout)


def _refuse_other_options(context: click.Context, allowed: tuple[str, ...]) -> None:
    """They would have no effect, which is dangerous for one such as --dry-run."""
    if context.invoked_subcommand:
        raise click.ClickException("--raw cannot be combined with a subcommand")
    for parameter in context.command.params:
        name = str(parameter.name)
        if name not in allowed and context.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            what = parameter.opts[-1] if isinstance(parameter, click.Option) else "arguments"
            raise click.ClickException(f"--raw cannot be combined with {what}")
