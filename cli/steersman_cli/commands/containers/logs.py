"""`logs`: print the logs of containers."""

from __future__ import annotations

import asyncio
from typing import Any

import click

from steersman._client.reads import Reads
from steersman.errors import ApiError
from steersman.types.core import Pod
from steersman.v1 import streams_pb2 as pb
from steersman_cli.commands.containers.logoutput import LogOutput
from steersman_cli.commands.containers.podcontainers import container_of, pod_target, pod_timeout_option, pods_of
from steersman_cli.framework.errors import print_errors
from steersman_cli.framework.options import container_option, ignored_option
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import BYTES, WHOLE_SECONDS


@click.command()
@click.argument("what", nargs=-1, metavar="POD [CONTAINER] | TYPE/NAME")
@container_option
@click.option("-f", "--follow", is_flag=True, help="Stream new log lines as they are written.")
@click.option(
    "-p",
    "--previous",
    is_flag=True,
    help="Print the logs of the previous instance of the container, from before its last restart.",
)
@click.option("--timestamps", is_flag=True, help="Include a timestamp on each line.")
@click.option("--tail", type=int, default=-1, help="Number of recent lines to show. -1 shows all.")
@click.option(
    "--since", type=WHOLE_SECONDS, default="", help="Show only logs newer than a duration, such as 10s, 5m or 1h."
)
@click.option("--since-time", default="", help="Show only logs after a time in RFC 3339 format.")
@click.option("--limit-bytes", type=BYTES, default=0, help="Maximum number of bytes to print. 0 means no limit.")
@click.option("-l", "--selector", default="", help="Print the logs of all pods that match this label selector.")
@click.option("--all-containers", is_flag=True, help="Print the logs of all containers in the pod.")
@click.option("--prefix", is_flag=True, help="Prefix each line with the pod and container name.")
@click.option("--all-pods", is_flag=True, help="Print the logs of all of a workload's pods. Implies --prefix.")
@click.option(
    "--ignore-errors", is_flag=True, help="Print the error of a container's log, and continue with the others."
)
@click.option(
    "--max-log-requests",
    type=click.IntRange(1),
    help="With --follow, fail if more logs are selected.  [default: no limit]",
)
@pod_timeout_option
@ignored_option("--insecure-skip-tls-verify-backend", is_flag=True, warning="a node's certificate is always verified")
@click.pass_obj
def logs(session: Session, /, what: tuple[str, ...], **options: Any) -> None:
    """Print the logs of a container.

    \b
    Examples:
      steer logs web-1
      steer logs deploy/web --follow --tail 20
      steer logs web-1 -c app --previous
    """
    session.read(lambda client: _logs(session, client, what, options))


async def _logs(session: Session, client: Reads, what: tuple[str, ...], options: dict[str, Any]) -> None:
    container = options["container"]
    if options["since"] is not None and options["since_time"]:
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
        pods = await pods_of(session, client, target, name, options["pod_running_timeout"])
        if len(pods) > 1 and not options["all_pods"]:
            click.echo(f"Found {len(pods)} pods, using pod/{pods[0].name}", err=True)
            pods = pods[:1]
    sources = []
    for pod in pods:
        if options["all_containers"]:
            sources += [(pod, c.name) for c in (*pod.spec.init_containers, *pod.spec.containers)]
        else:
            sources.append((pod, container_of(pod, container)))
    limit = options["max_log_requests"]
    if options["follow"] and limit and len(sources) > limit:
        raise click.ClickException(
            f"you are attempting to follow {len(sources)} log streams, but maximum allowed concurrency is {limit}, "
            "use --max-log-requests to increase the limit"
        )
    output = LogOutput()

    async def show(pod: Pod, name: str) -> None:
        prefix = f"[pod/{pod.name}/{name}] " if options["prefix"] or options["all_pods"] else ""
        try:
            await _copy_log(client, _logs_request(pod, name, options), output, prefix)
        except ApiError as error:
            if not options["ignore_errors"]:
                raise
            print_errors(error)

    if options["follow"]:
        await asyncio.gather(*(show(*source) for source in sources))
    else:
        for source in sources:
            await show(*source)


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
    if options["since"] is not None:
        request.since_seconds = options["since"]
    return request


async def show_log(client: Reads, pod: Pod, container: str) -> None:
    """Stream a container's whole log until the container exits. Raises ApiError if a part of it is gone."""
    request = pb.LogsRequest(namespace=pod.namespace, pod=pod.name, container=container, follow=True, complete=True)
    await _copy_log(client, request, LogOutput(), "")


async def _copy_log(client: Reads, request: pb.LogsRequest, output: LogOutput, prefix: str) -> None:
    await output.copy(client.transport.stream("Streams", "Logs", request), prefix)
