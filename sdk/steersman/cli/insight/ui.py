"""`ui`: the cluster's page, in a browser of this machine."""

from __future__ import annotations

import asyncio
import errno
import http.client
import json
import os
import ssl
import sys
import webbrowser
from typing import Any, Final
from urllib.parse import urlsplit

import click

from steersman import config as configuration
from steersman.cli.common.interrupt import interrupted
from steersman.cli.common.session import Session
from steersman.cli.insight.dashboardserver import LocalProxy
from steersman.clock import SystemEntropy
from steersman.config import ClusterConfig, ConfigError
from steersman.kubeconfig import server_of

PORT: Final = 7480


@click.command()
@click.option("--port", type=click.IntRange(0, 65535), help=f"Local port.  [default: {PORT}, or a free one]")
@click.option("--open/--no-open", "opens", default=True, help="Open a browser, where there is a screen.")
@click.option("-o", "--output", type=click.Choice(["json"]), help="Print the address as a document.")
@click.pass_obj
def ui(session: Session, port: int | None, opens: bool, output: str | None) -> None:
    """Open the cluster's page: everything live, as it was, and why.

    It shows what you may see and changes nothing, until this command ends. The address signs in one browser: for
    another one run the command again.
    """
    cluster = configuration.load(session.config, session.cluster)
    headers = [(part.title(), value) for part, value in session.acting]
    tls = _tls(cluster)
    _ask(cluster, tls, dict(headers), session.timeout)
    about = {"cluster": cluster.name, "namespace": session.namespace or cluster.namespace}
    asyncio.run(_serve(LocalProxy(server_of(cluster), tls, SystemEntropy(), about, headers), port, opens, output))


async def _serve(proxy: LocalProxy, port: int | None, opens: bool, output: str | None) -> None:
    try:
        await proxy.start(PORT if port is None else port)
    except OSError as error:
        if port is not None or error.errno != errno.EADDRINUSE:
            raise click.ClickException(f"cannot listen on 127.0.0.1:{port or PORT}: {error.strerror}") from None
        await proxy.start()
    address = proxy.address
    if output:
        click.echo(json.dumps({"url": address}))
    else:
        click.echo(f"{address}\nThe address signs in one browser. Ctrl-C ends the page.")
    if opens and _has_screen():
        await asyncio.to_thread(webbrowser.open, address)
    await interrupted()
    await proxy.stop()


def _has_screen() -> bool:
    """Whether a browser would be a window, not a program in this terminal."""
    return sys.platform in ("darwin", "win32") or any(map(os.environ.get, ("DISPLAY", "WAYLAND_DISPLAY")))


def _tls(cluster: ClusterConfig) -> ssl.SSLContext:
    try:
        tls = ssl.create_default_context(cafile=str(cluster.ca))
        tls.load_cert_chain(str(cluster.certificate), str(cluster.key))
    except OSError as error:
        raise ConfigError(f"the certificates of cluster {cluster.name} cannot be used: {error}") from None
    return tls


def _ask(cluster: ClusterConfig, tls: ssl.SSLContext, headers: dict[str, str], timeout: float) -> None:
    """See whether the cluster answers and has the page, before anybody opens it. Raises ClickException."""
    server = server_of(cluster)
    parts = urlsplit(server)
    connection = http.client.HTTPSConnection(parts.hostname or "", parts.port or 443, timeout=timeout, context=tls)
    try:
        connection.request("GET", "/ui/api/me", headers=headers)
        answer = connection.getresponse()
        body: Any = answer.read()
    except (http.client.HTTPException, OSError) as error:
        raise click.ClickException(
            f"cluster {cluster.name} does not answer at {server}: {error or type(error).__name__}"
        ) from None
    finally:
        connection.close()
    if answer.status == 404:
        raise click.ClickException(
            f"the members of cluster {cluster.name} are of a version without the page: upgrade them"
        )
    if answer.status != 200:
        try:
            body = json.loads(body)["message"]
        except (ValueError, KeyError, TypeError):
            body = f"HTTP {answer.status}"
        raise click.ClickException(f"{server}: {body}")
