"""`compose logs`, and the log output of `compose up`."""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.clock import rfc3339
from steersman.errors import ApiError
from steersman.v1 import streams_pb2 as pb
from steersman_cli.commands.apps.compose.selection import Selection, say
from steersman_cli.commands.containers.logoutput import LogOutput
from steersman_cli.compose.releases import _states
from steersman_cli.compose.releases._states import Container, Service
from steersman_cli.framework.output import print_warnings
from steersman_cli.framework.units import WHOLE_SECONDS
from steersman_common.process.cancellation import cancel_all
from steersman_common.text.shell import shell_command

POLL_S: Final = 0.5  # interval between checks for new containers
LAST_LINES_S: Final = 0.5  # how long to wait for more output from running containers when `up` ends


@dataclass(frozen=True, slots=True)
class LogStyle:
    """Which lines are printed, and how. `tail` -1 means all."""

    tail: int = -1
    since_seconds: int | None = None
    since_time: str = ""
    timestamps: bool = False
    prefix: bool = True


class LogFollower:
    """Prints the logs of services, also of containers that start or restart later. Without `services`, it prints all.

    Attributes:
        incomplete: the containers whose logs could not be printed in full. Each has had a warning.
    """

    def __init__(
        self, selection: Selection, client: AsyncClient, services: Sequence[str] | None, style: LogStyle
    ) -> None:
        self.incomplete: list[str] = []
        self._output = LogOutput()
        self._selection = selection
        self._client = client
        self._services = services
        self._style = style
        self._width = 0  # of the longest service's name
        self._readers: dict[tuple[str, str], asyncio.Task[None]] = {}  # by pod and container ID
        self._ended: list[asyncio.Task[None]] = []  # the readers whose container had exited at the last check

    async def print_once(self) -> None:
        for label, container in await self._started():
            await self._read(label, container, follow=False, tail=self._style.tail, all_runs=True)

    async def skip_history(self) -> None:
        """Follow the existing containers from now on."""
        await self._start_readers(tail=0)

    async def follow(self, *, until_failure: bool = False) -> None:
        """Print logs until cancelled or, with `until_failure`, until a log is incomplete."""
        tail = self._style.tail
        while not (until_failure and self.incomplete):
            await self._start_readers(tail)
            tail = -1
            await asyncio.sleep(POLL_S)

    async def finish(self) -> None:
        """Print the rest of the logs of containers that have exited."""
        await self._start_readers(tail=-1)
        await asyncio.gather(*self._ended)
        if self._readers:
            await asyncio.wait(self._readers.values(), timeout=LAST_LINES_S)
        await cancel_all(*self._readers.values())

    def check_complete(self) -> None:
        """Raise click.ClickException if output is missing."""
        if self.incomplete:
            raise click.ClickException(
                f"the log of {', '.join(self.incomplete)} is incomplete. "
                "To print only its recent lines, use `steer compose logs` with --tail or --since"
            )

    async def _start_readers(self, tail: int) -> None:
        self._ended = []
        for label, container in await self._started():
            key = container.pod.uid, container.status.container_id or ""
            if key not in self._readers:
                is_first = all(uid != container.pod.uid for uid, _ in self._readers)
                reading = self._read(label, container, follow=True, tail=tail, all_runs=is_first)
                self._readers[key] = asyncio.create_task(reading)
            if container.state == "exited":
                self._ended.append(self._readers[key])
        for reader in self._readers.values():
            if reader.done():
                reader.result()  # raises if the output is closed

    async def _started(self) -> list[tuple[str, Container]]:
        """The containers that have a log, each with a name such as `web-1`."""
        containers = [
            container for container in await self._selection.containers(self._client) if not container.is_one_off
        ]
        services = self._services
        if services is None:
            services = sorted({container.service for container in containers})
        self._width = max(map(len, services), default=0)
        return [
            (f"{service}-{number}", container)
            for service in services
            for number, container in enumerate((replica for replica in containers if replica.service == service), 1)
            if container.status.container_id or container.exit_code is not None
        ]

    async def _read(self, label: str, container: Container, *, follow: bool, tail: int, all_runs: bool) -> None:
        style, pod = self._style, container.pod
        request = pb.LogsRequest(
            namespace=pod.namespace,
            pod=pod.name,
            container=pod.spec.containers[0].name,
            follow=follow,
            timestamps=style.timestamps,
            since_time=style.since_time,
            since_seconds=style.since_seconds,
            tail_lines=tail if tail >= 0 else None,
            complete=True,
            all_runs=all_runs,
        )
        width = self._width + len("-1")
        prefix = f"{label:{width}}  | " if style.prefix else ""
        try:
            await self._output.copy(self._client.logs(request), prefix)
        except ApiError as error:
            if error.reason != "NotFound":  # the pod was removed meanwhile
                print_warnings([f"cannot read the whole log of {label}: {error.message}"])
                self.incomplete.append(label)
        if prefix:
            self._output.end_line()


@click.command()
@click.argument("services", nargs=-1)
@click.option("-f", "--follow", is_flag=True, help="Stream new log lines as they are written.")
@click.option(
    "-n",
    "--tail",
    type=str,
    default=-1,
    metavar="NUMBER",
    help="Number of recent lines to show of each container. -1 or `all` shows all.",
)
@click.option(
    "--since",
    default="",
    help="Show only logs after a time, such as 2026-01-02T13:23:37Z, or newer than a duration, such as 42m.",
)
@click.option("-t", "--timestamps", is_flag=True, help="Include a timestamp on each line.")
@click.option("--no-log-prefix", is_flag=True, help="Do not prefix each line with its container's name.")
@click.option(
    "--no-color", is_flag=True, expose_value=False, help="Accepted for compatibility. The output has no colours."
)
@Selection.passed
def logs(
    selection: Selection,
    services: tuple[str, ...],
    follow: bool,
    tail: str,
    since: str,
    timestamps: bool,
    no_log_prefix: bool,
) -> None:
    """Print the logs of services.

    \b
    Examples:
      steer compose logs --follow --tail 20 web
      steer compose logs --since 10m
    """
    if tail != "all" and not tail.removeprefix("-").isdecimal():
        raise click.BadParameter(f"{tail!r} is neither a number nor `all`", param_hint="--tail")
    since_time = _time(since)
    since_seconds = max(1, WHOLE_SECONDS(since)) if since and not since_time else None
    style = LogStyle(-1 if tail == "all" else int(tail), since_seconds, since_time, timestamps, not no_log_prefix)

    async def work(client: AsyncClient) -> None:
        existing = await selection.services(client)
        selection.check_services(services, existing)
        if not existing and not services:
            say(f"Project {selection.project_name} has no services in namespace {selection.namespace}.")
        for name in services or sorted(await _states.asleep(client, selection.namespace, existing.values())):
            if name not in existing or not existing[name].containers:
                say(await _without_log(selection, client, name, existing.get(name)))
        follower = LogFollower(selection, client, services or None, style)
        await (follower.follow(until_failure=True) if follow else follower.print_once())
        follower.check_complete()

    selection.run(work)


async def _without_log(selection: Selection, client: AsyncClient, name: str, service: Service | None) -> str:
    """Say why a service has no log, and where its earlier logs are."""
    reason = await selection.absence(client, name, service)
    if service is None:
        return reason
    workload = f"{service.workload['kind'].lower()}/{service.name}"
    earlier = shell_command("steer logs {} --deleted --all-pods", workload, namespace=selection.namespace)
    return f"{reason}. `{earlier}` prints the logs of its earlier containers"


def _time(text: str) -> str:
    """Convert a date or Unix time to RFC 3339, or return "". As with Docker, a time without a zone is local."""
    with suppress(ValueError, OverflowError):
        moment = dt.datetime.fromtimestamp(int(text), dt.UTC) if text.isdecimal() else dt.datetime.fromisoformat(text)
        return rfc3339(moment.astimezone(dt.UTC))
    return ""
