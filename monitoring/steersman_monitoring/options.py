"""The command-line options for notifications, and how they combine with those of an earlier installation."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, TextIO

import click

from steersman_cli.framework.options import F
from steersman_monitoring.alertmanager import configuration
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.alertmanager.integration import NotificationError

NONE: Final = "none"


def _read(_context: click.Context, _parameter: click.Parameter, file: TextIO | None) -> str | None:
    try:
        return file.read() if file else None
    except UnicodeDecodeError:
        raise click.BadParameter("the file is not text") from None


def notification_options(command: F) -> F:
    """Add the parameters `notify`, `alertmanager_config` and `heartbeat_url`, which `choose_notifications` takes."""
    command = click.option(
        "--heartbeat-url",
        metavar="URL",
        envvar="STEER_HEARTBEAT_URL",
        show_envvar=True,
        help="Call this URL every minute, for a service that reports when the calls stop. `none` removes it.",
    )(command)
    command = click.option(
        "--alertmanager-config",
        type=click.File(encoding="utf-8"),
        metavar="FILE",
        callback=_read,
        help="Use your own Alertmanager configuration instead of --notify.",
    )(command)
    return click.option(
        "--notify",
        metavar="URL",
        multiple=True,
        envvar="STEER_NOTIFY",
        show_envvar=True,
        help="Send alerts to Slack, Discord, Teams, Telegram, ntfy or a webhook, or by mail: "
        "smtp://USER:PASSWORD@HOST:PORT?from=ADDRESS&to=ADDRESS. "
        "Can be repeated. Replaces the earlier receivers, and `none` removes them.",
    )(command)


def choose_notifications(
    installed: Notifications, notify: Sequence[str], alertmanager_config: str | None, heartbeat_url: str | None
) -> Notifications:
    """Return the installed settings, with the given options in place of theirs. Raises NotificationError."""
    chosen = installed
    if notify and alertmanager_config is not None:
        raise NotificationError("give either --notify (or STEER_NOTIFY) or --alertmanager-config, not both")
    if NONE in notify and len(notify) > 1:
        raise NotificationError("`--notify none` removes all receivers, so it cannot be given with a URL")
    if notify:
        chosen = replace(chosen, urls=() if NONE in notify else tuple(notify), own_config="")
    if alertmanager_config is not None:
        if not alertmanager_config.strip():
            raise NotificationError("the file of --alertmanager-config is empty")
        chosen = replace(chosen, urls=(), own_config=alertmanager_config)
    if heartbeat_url == "":
        raise NotificationError("--heartbeat-url is empty. Give a URL, or `none` to remove the heartbeat")
    if heartbeat_url is not None:
        chosen = replace(chosen, heartbeat_url="" if heartbeat_url == NONE else heartbeat_url)
    configuration.render(chosen)
    return chosen
