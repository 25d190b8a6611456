"""Options that several `steer lab` commands share."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import click
from click.core import ParameterSource

from steersman_cli.framework.options import F
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import FLOAT_SECONDS
from steersman_common.text.shell import shell_command

DEFAULT = "lab"


def _selected(context: click.Context) -> str:
    """Return the cluster in `steer --cluster`, unless --name is given. It need not be a lab."""
    session = context.find_object(Session)
    if session is None or _is_named(context):
        return ""
    return session.cluster


def _is_named(context: click.Context) -> bool:
    return context.get_parameter_source("name") is not ParameterSource.DEFAULT


def _existing_lab(context: click.Context, _parameter: click.Parameter, name: str) -> str:
    """Return the lab to act on. A selected cluster that is no lab is returned too, so that no other lab is stopped."""
    from steersman.config import ConfigError  # noqa: PLC0415
    from steersman_cli.machine import invoker  # noqa: PLC0415
    from steersman_lab import cluster, contexts  # noqa: PLC0415

    if _is_named(context):
        return name
    if selected := _selected(context):
        return selected
    with suppress(ConfigError):
        current = contexts.current(invoker.current())
        if current in cluster.names():
            return current
    return name


def _lab_to_start(context: click.Context, _parameter: click.Parameter, name: str) -> str:
    """Return the lab to start. Only --name creates a lab, because that takes over the name's configuration."""
    from steersman_lab import cluster  # noqa: PLC0415

    selected = _selected(context) or name
    if selected != name and selected not in cluster.names():
        create = shell_command("steer lab up --name {}", selected)
        raise click.ClickException(
            f"the cluster {selected!r} is not a lab. To create a lab with this name, run `{create}`"
        )
    return selected


lab_to_start = click.option(
    "--name", default=DEFAULT, show_default=True, callback=_lab_to_start, help="Name of the lab."
)
which_lab = click.option(
    "--name",
    default=DEFAULT,
    callback=_existing_lab,
    help="Name of the lab.  [default: the one in --cluster, or the current cluster if it is a lab, or lab]",
)


def timeout_option(default_s: float, help_text: str) -> Callable[[F], F]:
    """Return a --timeout option. Its value is None if omitted, and the lab then scales the timeout to the machine's speed."""

    def given(context: click.Context, parameter: click.Parameter, value: float) -> float | None:
        assert parameter.name is not None
        return None if context.get_parameter_source(parameter.name) is ParameterSource.DEFAULT else value

    return click.option(
        "--timeout",
        type=FLOAT_SECONDS,
        default=default_s,
        callback=given,
        help=f"{help_text}  [default: {default_s:g}s, more on a slow machine]",
    )
