"""`cp`: copy files between this machine and a container."""

from __future__ import annotations

import os
import re
import sys
from pathlib import Path

import click

from steersman import streams
from steersman.client import AsyncClient
from steersman.types import Pod
from steersman_cli.commands.containers.podcontainers import container_of
from steersman_cli.framework.options import container_option
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session


@click.command()
@container_option
@click.option("--no-preserve", is_flag=True, help="Do not preserve ownership and permissions in the container.")
@click.argument("source", metavar="SOURCE")
@click.argument("target", metavar="TARGET")
@click.pass_obj
def cp(session: Session, source: str, target: str, container: str, no_preserve: bool) -> None:
    """Copy files and directories to and from containers.

    A path in a container is written [NAMESPACE/]POD:PATH. The image must contain `tar`. A local DIRECTORY/. stands for its
    contents.

    \b
    Examples:
      steer cp site web-1:/srv
      steer cp shop/web-1:/etc/hosts hosts
    """
    session.run(lambda client: _copy(session, client, source, target, container, preserve=not no_preserve))


async def _copy(
    session: Session, client: AsyncClient, source: str, target: str, container: str, *, preserve: bool
) -> None:
    remote_source, remote_target = _parse_remote_path(source), _parse_remote_path(target)
    if (remote_source is None) == (remote_target is None):
        missing = "remote" if remote_source is None else "local"
        raise click.ClickException(f"one of src or dest must be a {missing} file specification")
    namespace, name, path = remote_source or remote_target or ("", "", "")
    if not path:
        raise click.ClickException("filepath can not be empty")
    pod = await client.get(Pod, name, namespace or session.namespace)
    container_name = container_of(pod, container)
    if remote_source is not None:
        skipped = await streams.copy_from(
            client, pod.name, path, Path(target), namespace=pod.namespace, container=container_name
        )
        reason = f"it is neither a file nor a directory below {path}"
        if sys.platform == "win32":
            reason += ", or Windows does not allow its name"
        for name in skipped:
            print_line(f"warning: skipping {name}: {reason}", err=True)
        return
    if not Path(source).exists():  # noqa: ASYNC240 - a stat
        raise click.ClickException(f"{source} doesn't exist in local filesystem")
    only_contents = source.endswith(("/.", f"{os.sep}.")) and Path(source).is_dir()  # noqa: ASYNC240 - a stat
    await streams.copy_to(
        client,
        pod.name,
        Path(source),
        path,
        namespace=pod.namespace,
        container=container_name,
        preserve=preserve,
        only_contents=only_contents,
    )


def _parse_remote_path(text: str) -> tuple[str, str, str] | None:
    """Split `[NAMESPACE/]POD:PATH` into its three parts. Return None for a local path."""
    prefix, colon, path = text.partition(":")
    if not colon or text.startswith((".", "/")) or prefix.count("/") > 1:
        return None
    # A Windows drive letter. For a pod named "c", write NAMESPACE/c:PATH.
    if sys.platform == "win32" and re.fullmatch(r"[A-Za-z]|[^\\]*\\.*", prefix):
        return None
    namespace, _, pod = prefix.rpartition("/")
    return namespace, pod, path
