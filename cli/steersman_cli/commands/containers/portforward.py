"""`port-forward`: forward local ports to a pod."""

from __future__ import annotations

import click

from steersman import streams
from steersman._client.pods import pod_port
from steersman.client import AsyncClient
from steersman.types import Pod, Service
from steersman_cli.commands.containers.podcontainers import pod_target, pod_timeout_option, pods_of
from steersman_cli.framework.interrupt import interrupted
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session

LOCALHOST = ("127.0.0.1", "::1")


@click.command(name="port-forward")
@click.option("--address", default="localhost", show_default=True, help="Addresses to listen on, separated by commas.")
@pod_timeout_option
@click.argument("what", metavar="POD | TYPE/NAME")
@click.argument("ports", nargs=-1, metavar="[LOCAL:]REMOTE…")
@click.pass_obj
def port_forward(session: Session, what: str, ports: tuple[str, ...], address: str, pod_running_timeout: float) -> None:
    """Forward local ports to a pod.

    \b
    Examples:
      steer port-forward svc/web 8080:80
      # Use any free local port
      steer port-forward web-1 :80
    """
    if not ports:
        raise click.ClickException("TYPE/NAME and list of ports are required for port-forward")
    session.run(lambda client: _forward(session, client, what, ports, address, pod_running_timeout))


async def _forward(
    session: Session, client: AsyncClient, what: str, ports: tuple[str, ...], address: str, pod_running_timeout: float
) -> None:
    target, name = await pod_target(session, client, (what,))
    pod = (await pods_of(session, client, target, name, pod_running_timeout))[0]
    service = await client.get(Service, name, pod.namespace) if target.info.kind == "Service" else None
    if pod.status.phase != "Running":
        raise click.ClickException(
            f"unable to forward port because pod is not running. Current status={pod.status.phase}"
        )
    pairs = [_pair(text, pod, service) for text in ports]
    addresses = LOCALHOST if address == "localhost" else tuple(address.split(","))
    forward = streams.PortForward(
        client,
        pod.name,
        pairs,
        namespace=pod.namespace,
        addresses=addresses,
        on_message=click.echo,
        failed=lambda text: print_line(f"Error: {text}", err=True),
    )
    async with forward:
        for local, remote in forward.listening:
            for listen_address in addresses:
                host = f"[{listen_address}]" if ":" in listen_address else listen_address
                click.echo(f"Forwarding from {host}:{local} -> {remote}")
        await interrupted()


def _pair(text: str, pod: Pod, service: Service | None) -> tuple[int, int]:
    """Parse `8080:80`, `80`, `:80` or `8080:http` into the local port and the pod's port."""
    local, colon, remote = text.partition(":")
    remote = remote if colon else local
    number = pod_port(remote, pod, service)
    if not colon:  # a number is also the local port, and a named port uses the pod's number
        return (int(remote) if remote.isdecimal() else number), number
    if local and not (local.isascii() and local.isdecimal() and int(local) < 65536):
        raise click.UsageError(f"error parsing local port {local!r}: it must be a number up to 65535")
    return int(local or 0), number
