"""The flags of `steer-node run` that set the agent's listening addresses."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import click

from steersman_node.settings.listening import DEFAULTS, KUBELET_FLAG, METRICS_FLAG

MAX_PORT: Final = 65535


def _parse_address(_context: click.Context, parameter: click.Parameter, text: str) -> tuple[str, int] | None:
    if not text and KUBELET_FLAG in parameter.opts:
        return None
    host, colon, port = text.rpartition(":")
    if not (colon and port.isdecimal() and int(port) <= MAX_PORT):
        raise click.BadParameter(f"{text!r} is not HOST:PORT")
    return host.strip("[]"), int(port)


def listener_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the flags to a command."""
    helps = {
        KUBELET_FLAG: 'HOST:PORT on which to serve the read-only kubelet API, with TLS and authentication; "" for none.',
        METRICS_FLAG: "HOST:PORT on which to serve metrics and /healthz, without authentication.",
    }
    for flag, text in helps.items():
        option = click.option(flag, default=DEFAULTS[flag], show_default=True, callback=_parse_address, help=text)
        command = option(command)
    return command
