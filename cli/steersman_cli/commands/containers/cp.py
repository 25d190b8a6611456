"""`cp`: copy files between this machine and a container."""

from __future__ import annotations

import re
import sys
from pathlib import Path

import click

from steersman import streams
from steersman.client import AsyncClient
from steersman.types import Pod
from steersman_cli.commands.containers.podcontainers import container_of
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session


@click.command()
@click.option(
    "-c", "--container", default="", help="Container name.  [default: the pod's default container, or its first]"
)
@click.option("--no-preserve", is_flag=True, help="Do not preserve ownership and permissions in the container.")
@click.argument("source", metavar="SOURCE")
@click.argument("target", metavar="TARGET")
@click.pass_obj
def cp(session: Session, source: str, target: str, container: str, no_preserve: bool) -> None:
    """Copy files and directories to and from containers.

    A path in a container is written [NAMESPACE/]POD:PATH. The image must contain `tar`.

    \b
    Examples:
      steer cp site web-1:/srv
      steer cp shop/web-1:/etc/hosts hosts
    """
    session.run(lambda client: _copy(session, client, source, target, container, preserve=not no_preserve))


async def _copy(
    session: Session, client: AsyncClient, source: str, target: str, container: str, *, preserve: bool
) -> None:
    there, here = _parse_remote_path(source), _parse_remote_path(target)
    if (there is None) == (here is None):
        missing = "remote" if there is None else "local"
        raise click.ClickException(f"one of src or dest must be a {missing} file specification")
    namespace, name, path = there or here or ("", "", "")
    if not path:
        raise click.ClickException("filepath can not be empty")
    pod = await client.get(Pod, name, namespace or session.namespace)
    chosen = container_of(pod, container)
    if there is not None:
        left_out = await streams.copy_from(
            client, pod.name, path, Path(target), namespace=pod.namespace, container=chosen
        )
        reason = f"it is neither a file nor a directory below {path}"
        if sys.platform == "win32":
            reason += ", or Windows does not allow its name"
        for name in left_out:
            print_line(f"warning: skipping {name}: {reason}", err=True)
        return
    if not Path(source).exists():  # noqa: ASYNC240 - a stat
        raise click.ClickException(f"{source} doesn't exist in local filesystem")
    await streams.copy_to(
        client, pod.name, Path(source), path, namespace=pod.namespace, container=chosen, preserve=preserve
    )


def _parse_remote_path(text: str) -> tuple[str, str, str] | None:
    """Namespace, pod and path of `[NAMESPACE/]POD:PATH`; None: it is a local path."""
    where, colon, path = text.partition(":")
    if not colon or text.startswith((".", "/")) or where.count("/") > 1:
        return None
    if sys.platform == "win32" and re.fullmatch(
        r"[A-Za-z]|.*\\.*", where
    ):  # a drive; write NAMESPACE/c:… for a pod "c"
        return None
    namespace, _, pod = where.rpartition("/")
    return namespace, pod, path
