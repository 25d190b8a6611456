"""`logs`: print the logs of containers."""

from __future__ import annotations

import asyncio
from typing import Any

import click

from steersman._client.reads import Reads
from steersman.errors import ApiError
from steersman.types.core import Pod, Service
from steersman.v1 import streams_pb2 as pb
from steersman.v1.objects_pb2 import KeptLogsRequest
from steersman_cli.commands.containers import deletedlogs
from steersman_cli.commands.containers.logoutput import LogOutput
from steersman_cli.commands.containers.podcontainers import (
    NoPodsError,
    container_of,
    pod_target,
    pod_timeout_option,
    pods_of,
    pods_of_cron_job,
)
from steersman_cli.framework.errors import print_errors
from steersman_cli.framework.options import container_option, ignored_option
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session, Target
from steersman_cli.framework.units import BYTES, WHOLE_SECONDS
from steersman_common.pods.keptlogs import KEPT_DAYS, Owner, search_for

Subject = tuple[Target, str] | None  # a kind and a name, or None with --selector


@click.command()
@click.argument("what", nargs=-1, metavar="POD [CONTAINER] | TYPE/NAME")
@container_option
@click.option("-f", "--follow", is_flag=True, help="Stream new log lines as they are written.")
@click.option(
    "-p",
    "--previous",
    is_flag=True,
    help="Print the logs of the previous instance of the container, from before its last restart. "
    "Without a restart, print those of the last deleted pod that failed.",
)
@click.option(
    "--deleted", is_flag=True, help="Search only deleted pods. Prints the last one that failed, or else the last one."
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

    Nodes keep the end of a deleted pod's logs for seven days. They are printed if the pod no longer exists, or if the
    workload has no pods. A line on standard error then says so.

    \b
    Examples:
      steer logs web-1
      steer logs deploy/web --follow --tail 20
      steer logs web-1 -c app --previous
      steer logs deploy/web --deleted
    """
    session.read(lambda client: _logs(session, client, what, options))


async def _logs(session: Session, client: Reads, what: tuple[str, ...], options: dict[str, Any]) -> None:
    if options["since"] is not None and options["since_time"]:
        raise click.ClickException("at most one of `sinceTime` or `sinceSeconds` may be specified")
    if options["deleted"] and options["follow"]:
        raise click.ClickException("the log of a deleted pod does not grow: remove --follow or --deleted")
    search = KeptLogsRequest(namespace=session.namespace, label_selector=options["selector"])
    subject = None
    if not options["selector"]:
        if not what:
            raise click.ClickException(
                "expected 'logs [-f] [-p] (POD | TYPE/NAME) [-c CONTAINER]'.\nPOD or TYPE/NAME is a required argument "
                "for the logs command"
            )
        if len(what) == 2 and "/" not in what[0]:
            options["container"], what = options["container"] or what[1], what[:1]
        subject = target, name = await pod_target(session, client, what)
        if target.info.kind != "Service":
            search = search_for(session.namespace, Owner(target.info.kind, name))
    if options["deleted"]:
        if not await _show_deleted(client, await _for_service(client, search, subject), options):
            raise click.ClickException(
                f"no node keeps logs of a deleted pod that matches. Nodes keep them for at most {KEPT_DAYS} days"
            )
        return
    try:
        pods = await _existing_pods(session, client, subject, options)
    except (ApiError, NoPodsError) as error:
        if isinstance(error, ApiError) and error.reason != "NotFound":
            raise
        if isinstance(error, NoPodsError) and not options["previous"]:
            search.owner_uid = error.uid  # a new Job must not show the output of an earlier one with its name
        if not await _fall_back(client, search, subject, options):
            raise
        return
    lacks_previous = options["previous"] and not any(_has_restarted(pod, options) for pod in pods)
    if not (lacks_previous and await _fall_back(client, search, subject, options)):
        await _show_existing(client, pods, options)


async def _existing_pods(session: Session, client: Reads, subject: Subject, options: dict[str, Any]) -> list[Pod]:
    if subject is None:
        return list((await client.list(Pod, session.namespace, labels=options["selector"])).items)
    if subject[0].info.kind == "CronJob":
        return await pods_of_cron_job(session, client, *subject)
    return await pods_of(session, client, *subject, options["pod_running_timeout"])


def _has_restarted(pod: Pod, options: dict[str, Any]) -> bool:
    """Whether `--previous` has a log to print in a pod that exists."""
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    return any(status.last_state.terminated for status in statuses if options["container"] in ("", status.name))


async def _for_service(client: Reads, search: KeptLogsRequest, subject: Subject) -> KeptLogsRequest:
    """Add a Service's selector to a search, because a Service owns no pods. Raises ApiError, ClickException."""
    if subject is not None and subject[0].info.kind == "Service":
        from steersman import selectors  # noqa: PLC0415 - only Services need it

        service = await client.get(Service, subject[1], search.namespace)
        if not service.spec.selector:
            raise click.ClickException(f"service/{service.name} selects no pods: specify a pod instead")
        search.label_selector = str(selectors.from_labels(service.spec.selector))
    return search


async def _fall_back(client: Reads, search: KeptLogsRequest, subject: Subject, options: dict[str, Any]) -> bool:
    """Print the logs of deleted pods instead of an error, if there are any. Returns whether there were."""
    if options["follow"] and not options["previous"]:
        return False  # the caller waits for a new pod
    try:
        return await _show_deleted(client, await _for_service(client, search, subject), options)
    except ApiError as error:
        if error.reason not in ("Forbidden", "NotFound", "MethodNotAllowed"):  # the last is from a simulation
            print_line(f"Note: deleted pods were not searched: {error.message}", err=True)
        return False


async def _show_deleted(client: Reads, search: KeptLogsRequest, options: dict[str, Any]) -> bool:
    kept = await deletedlogs.find(client, search, options)
    if kept.pods:
        await deletedlogs.show(client, search.namespace, kept, options)
        return True
    for note in (*deletedlogs.unanswered(kept), *kept.notes):
        print_line(f"Note: no logs of deleted pods were found, but {note}", err=True)
    return False


async def _show_existing(client: Reads, pods: list[Pod], options: dict[str, Any]) -> None:
    container = options["container"]
    if len(pods) > 1 and not (options["all_pods"] or options["selector"]):
        restarted = [pod for pod in pods if options["previous"] and _has_restarted(pod, options)]
        chosen = (restarted or pods)[0]
        click.echo(f"Found {len(pods)} pods, using pod/{chosen.name}", err=True)
        pods = [chosen]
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
