"""`logs`: what containers have written."""

from __future__ import annotations

import asyncio
import sys
from typing import Any

import click

from steersman.cli.common.durations import seconds_of
from steersman.cli.common.session import Session
from steersman.cli.containers.podcontainers import container_of, pod_target, pods_of
from steersman.client import AsyncClient
from steersman.types import Pod
from steersman.v1 import streams_pb2 as pb


@click.command()
@click.argument("what", nargs=-1, metavar="POD [CONTAINER] | TYPE/NAME")
@click.option("-c", "--container", default="", help="Which container.")
@click.option("-f", "--follow", is_flag=True, help="Go on with what is written.")
@click.option("-p", "--previous", is_flag=True, help="Of the instance before the last restart.")
@click.option("--timestamps", is_flag=True, help="Begin each line with its time.")
@click.option("--tail", type=int, default=-1, help="Only the last lines.")
@click.option("--since", default="", help="Only what is newer than 10s, 5m, 1h.")
@click.option("--since-time", default="", help="Only what is newer than an RFC 3339 time.")
@click.option("--limit-bytes", default=0, help="At most so many bytes.")
@click.option("-l", "--selector", default="", help="Of all pods with these labels.")
@click.option("--all-containers", is_flag=True, help="Of all containers of the pod.")
@click.option("--prefix", is_flag=True, help="Begin each line with pod and container.")
@click.pass_obj
def logs(session: Session, /, what: tuple[str, ...], **options: Any) -> None:
    """Show a container's log: `steer logs web-1`, `steer logs deploy/web -f`."""
    session.run(lambda client: _logs(session, client, what, options))


async def _logs(session: Session, client: AsyncClient, what: tuple[str, ...], options: dict[str, Any]) -> None:
    container = options["container"]
    if options["since"] and options["since_time"]:
        raise click.ClickException("at most one of `sinceTime` or `sinceSeconds` may be specified")
    if options["selector"]:
        pods = list((await client.list(Pod, session.namespace, labels=options["selector"])).items)
    elif not what:
        raise click.ClickException(
            "expected 'logs [-f] [-p] (POD | TYPE/NAME) [-c CONTAINER]'.\nPOD or TYPE/NAME is a required argument "
            "for the logs command"
        )
    else:
        if len(what) == 2 and "/" not in what[0]:
            container, what = container or what[1], what[:1]
        target, name = await pod_target(session, client, what)
        pods = await pods_of(session, client, target, name)
        if len(pods) > 1:
            click.echo(f"Found {len(pods)} pods, using pod/{pods[0].name}", err=True)
            pods = pods[:1]
    sources = []
    for pod in pods:
        if options["all_containers"]:
            sources += [(pod, c.name) for c in (*pod.spec.init_containers, *pod.spec.containers)]
        else:
            sources.append((pod, container_of(pod, container)))
    reads = [
        _copy_log(client, _logs_request(pod, name, options), f"[pod/{pod.name}/{name}] " if options["prefix"] else "")
        for pod, name in sources
    ]
    if options["follow"]:
        await asyncio.gather(*reads)
    else:
        for read in reads:
            await read


def _logs_request(pod: Pod, container: str, options: dict[str, Any]) -> pb.LogsRequest:
    request = pb.LogsRequest(
        namespace=pod.namespace,
        pod=pod.name,
        container=container,
        follow=options["follow"],
        previous=options["previous"],
        timestamps=options["timestamps"],
        since_time=options["since_time"],
        limit_bytes=options["limit_bytes"],
    )
    if options["tail"] >= 0:
        request.tail_lines = options["tail"]
    if options["since"]:
        request.since_seconds = int(seconds_of(options["since"]))
    return request


async def show_log(client: AsyncClient, pod: Pod, container: str) -> None:
    """All that a container writes, from its beginning to its end."""
    await _copy_log(client, pb.LogsRequest(namespace=pod.namespace, pod=pod.name, container=container, follow=True), "")


async def _copy_log(client: AsyncClient, request: pb.LogsRequest, prefix: str) -> None:
    out = sys.stdout.buffer
    start_of_line = True
    async for response in client.logs(request):
        data = response.data
        if prefix:
            lines = data.split(b"\n")
            head = prefix.encode()
            data = (head if start_of_line else b"") + (b"\n" + head).join(
                lines[:-1] + ([lines[-1]] if lines[-1] else [])
            )
            start_of_line = not lines[-1]
            if start_of_line:
                data += b"\n"
        out.write(data)
        out.flush()
