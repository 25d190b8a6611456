"""`ui`: open the dashboard in a local browser."""

from __future__ import annotations

import asyncio
import errno
import http.client
import json
import os
import ssl
import sys
import webbrowser
from contextlib import redirect_stdout
from dataclasses import replace
from functools import partial
from typing import Any, Final
from urllib.parse import urlsplit

import click

from steersman import config as configuration
from steersman.clock import SystemEntropy
from steersman.config import ClusterConfig
from steersman.kubeconfig import server_of
from steersman_cli.commands.insight.dashboardcalls import DashboardCalls
from steersman_cli.commands.insight.dashboardserver import DashboardServer
from steersman_cli.framework.interrupt import interrupted
from steersman_cli.framework.output import formats_option
from steersman_cli.framework.session import Session
from steersman_common.transport import https

PORT: Final = 7480


@click.command()
@click.option("--port", type=click.IntRange(0, 65535), help=f"Local port.  [default: {PORT}, or a free one]")
@click.option(
    "--open/--no-open", "opens", default=True, help="Open a browser if a display is available.  [default: open]"
)
@click.option("--read-only", is_flag=True, help="Allow no changes and no terminals.")
@formats_option("text", "json", default=None)
@click.pass_obj
def ui(session: Session, port: int | None, opens: bool, read_only: bool, output: str | None) -> None:
    """Open the dashboard in a browser.

    The dashboard uses your permissions, and is served until you stop this command. It shows a forecast before it
    changes an object, and offers to undo the change afterwards. The printed URL signs in one browser. Run the command
    again for another browser.

    \b
    Examples:
      steer ui
      steer ui --read-only
      steer ui --port 8080 --no-open
    """
    cluster = configuration.load(session.config, session.cluster)
    headers = [
        (part.title(), value)
        for part, value in session.acting or (cluster.login.impersonation if cluster.login else ())
    ]
    tls = https.tls_context(cluster)
    _check_dashboard(cluster, tls, dict(headers) | https.token_header(cluster), session.timeout)
    about = {
        "cluster": cluster.name,
        "namespace": session.namespace or cluster.namespace,
        "hasRepository": bool(os.environ.get("RESTIC_REPOSITORY")),
    }
    token_header = partial(https.token_header, cluster)
    # Actions must stay with this cluster, even if the user switches the current context meanwhile.
    calls = DashboardCalls(replace(session, cluster=session.cluster or cluster.name), read_only=read_only)
    proxy = DashboardServer(server_of(cluster), tls, SystemEntropy(), about, headers, token_header, calls)
    asyncio.run(_serve(proxy, port, opens, output))


async def _serve(proxy: DashboardServer, port: int | None, opens: bool, output: str | None) -> None:
    try:
        await proxy.start(PORT if port is None else port)
    except OSError as error:
        if port is not None or error.errno != errno.EADDRINUSE:
            raise click.ClickException(f"cannot listen on 127.0.0.1:{port or PORT}: {error.strerror}") from None
        await proxy.start()
    address = proxy.address
    if output == "json":
        click.echo(json.dumps({"url": address}))
    else:
        click.echo(f"{address}\nThis URL signs in one browser. Press Ctrl-C to stop the dashboard.")
    if opens and _has_display():
        await asyncio.to_thread(webbrowser.open, proxy.launch_address)
    with redirect_stdout(None):  # a drain prints its progress, also when it is only simulated
        await interrupted()
    await proxy.stop()


def _has_display() -> bool:
    """Whether a browser would be a window, not a program in this terminal."""
    return sys.platform in ("darwin", "win32") or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY")))


def _check_dashboard(cluster: ClusterConfig, tls: ssl.SSLContext, headers: dict[str, str], timeout: float) -> None:
    """Check that the cluster is reachable and serves the dashboard. Raises click.ClickException."""
    server = server_of(cluster)
    parts = urlsplit(server)
    connection = http.client.HTTPSConnection(parts.hostname or "", parts.port or 443, timeout=timeout, context=tls)
    try:
        connection.request("GET", "/ui/api/me", headers=headers)
        answer = connection.getresponse()
        body: Any = answer.read()
    except (http.client.HTTPException, OSError) as error:
        raise click.ClickException(
            f"cannot connect to cluster {cluster.name} at {server}: {str(error) or type(error).__name__}"
        ) from None
    finally:
        connection.close()
    if answer.status != 200:
        try:
            body = json.loads(body)["message"]
        except (ValueError, KeyError, TypeError):
            body = f"HTTP {answer.status}"
        raise click.ClickException(f"{server}: {body}")
