"""The part of `logs` that finds and prints the logs that nodes keep of deleted pods."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Any, Final

import click
import msgspec

from steersman._client.reads import Reads
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman.v1.streams_pb2 import LogsResponse
from steersman_cli.commands.containers.logoutput import LogOutput
from steersman_cli.framework.errors import print_errors
from steersman_cli.framework.output import print_line
from steersman_common.pods.keptlogs import KeptLog, KeptPod, KeptPods, last_failed
from steersman_common.text.shell import shell_command

NAMED_NODES: Final = 5  # of those that did not answer


async def find(client: Reads, search: pb.KeptLogsRequest, options: dict[str, Any]) -> KeptPods:
    """Ask the nodes for the pods that ran in the selected time. Raises ApiError."""
    search.since_seconds = options["since"] or 0
    search.since_time = options["since_time"]
    response = await client.transport.unary("Objects", "KeptLogs", search)
    return msgspec.json.decode(response.json, type=KeptPods)


async def show(client: Reads, namespace: str, kept: KeptPods, options: dict[str, Any]) -> None:
    """Print the logs that the options select. Raises ClickException at the end if the result is partial."""
    container = options["container"]
    pods = [pod for pod in kept.pods if options["all_containers"] or pod.log(container) is not None]
    if not pods:
        names = ", ".join(dict.fromkeys(log.container for log in kept.pods[0].logs))
        raise click.ClickException(
            f"the deleted pod {kept.pods[0].name} has no log of container {container}, only of: {names}"
        )
    problems = unanswered(kept)
    if options["all_pods"] or options["selector"]:
        pods.reverse()
        if kept.omitted:
            problems.append(f"{kept.omitted} older pods are left out: narrow the search, or name a pod")
    else:
        pods = [_choose(namespace, pods, prefers_failed=options["previous"] or options["deleted"])]
    output = LogOutput()
    for pod in pods:
        for log in _logs_of(pod, options):
            output.end_line()
            print_line(_heading(pod, log, options), err=True)
            prefix = f"[pod/{pod.name}/{log.container}] " if options["prefix"] or options["all_pods"] else ""
            try:
                await output.copy(_read(client, namespace, pod, log, options), prefix)
            except ApiError as error:
                problems.append(error.message)
    for note in kept.notes:
        print_line(f"Note: {note}", err=True)
    if problems:
        partial = click.ClickException(f"the result may be incomplete: {'; '.join(problems)}")
        if not options["ignore_errors"]:
            raise partial
        print_errors(partial)


def unanswered(kept: KeptPods) -> list[str]:
    """Say which nodes may keep logs that are not listed."""
    problems = [f"node {node} was not searched ({reason})" for node, reason in kept.unanswered.items()]
    if len(problems) > NAMED_NODES:
        problems[NAMED_NODES:] = [f"{len(problems) - NAMED_NODES} more nodes were not searched"]
    return problems


def _choose(namespace: str, pods: Sequence[KeptPod], *, prefers_failed: bool) -> KeptPod:
    """Choose the newest pod, or the newest that failed."""
    failed = last_failed(pods)
    chosen = failed if failed is not None and prefers_failed else pods[0]
    if len(pods) > 1:
        which = "the last one that failed" if chosen is failed else "the last one"
        print_line(f"Found {len(pods)} deleted pods, using {which}. --deleted --all-pods prints all.", err=True)
    if failed is not None and failed is not chosen:
        command = shell_command("steer logs {} --deleted", failed.name, namespace=namespace)
        print_line(f"An earlier pod failed at {failed.ended_at}: {command}", err=True)
    return chosen


def _logs_of(pod: KeptPod, options: dict[str, Any]) -> list[KeptLog]:
    names = dict.fromkeys(log.container for log in pod.logs) if options["all_containers"] else [options["container"]]
    logs = [pod.log(name, previous=options["previous"]) for name in names]
    return [log for log in logs if log is not None]


def _heading(pod: KeptPod, log: KeptLog, options: dict[str, Any]) -> str:
    sentences = [f"Pod {pod.name} was deleted at {pod.deleted_at}."]
    if pod.reason:
        sentences.append(f"It had failed: {pod.reason}.")
    part = "the end of the log" if log.is_cut else "the log" if log.size else "the empty log"
    when = f" at {log.finished_at}" if log.finished_at else ""
    sentences.append(f"Node {pod.node} kept {part} of container {log.container}, which {log.ending}{when}.")
    before = pod.log(log.container, previous=True)
    if before is not None and before.failed and not log.failed:
        sentences.append(f"Before its last restart, it {before.ending}: add --previous.")
    if len({other.container for other in pod.logs}) > 1 and not (options["container"] or options["all_containers"]):
        sentences.append("--all-containers prints the other containers too.")
    return " ".join(sentences)


async def _read(
    client: Reads, namespace: str, pod: KeptPod, log: KeptLog, options: dict[str, Any]
) -> AsyncIterator[LogsResponse]:
    request = pb.ReadKeptLogRequest(
        namespace=namespace,
        pod=pod.name,
        pod_uid=pod.uid,
        node=pod.node,
        container=log.container,
        previous=log.previous,
        timestamps=options["timestamps"],
        tail_lines=options["tail"] if options["tail"] >= 0 else None,
        since_seconds=options["since"] or 0,
        since_time=options["since_time"],
    )
    response = await client.transport.unary("Objects", "ReadKeptLog", request)
    yield LogsResponse(data=response.data[: options["limit_bytes"] or None])
