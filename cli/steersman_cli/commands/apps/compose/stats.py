"""`compose stats`: the CPU and memory usage of the project's containers, from metrics.k8s.io."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Sequence
from typing import Final, NamedTuple

import click

from steersman import quantity
from steersman._client.reads import Reads
from steersman.document import Document
from steersman_cli.commands.apps.compose.history import listing_format_option
from steersman_cli.commands.apps.compose.selection import Selection
from steersman_cli.compose.releases._states import Container
from steersman_cli.framework.options import ignored_option
from steersman_cli.framework.output import DATA_FORMATS, print_data, print_line, print_rows
from steersman_common.pods.resources import effective_limit

POD_METRICS: Final = "metrics.k8s.io/v1beta1/PodMetrics"
POLL_S: Final = 2.0
FIRST_SAMPLE_POLLS: Final = 30  # a new container's CPU usage needs two samples, which are 15 seconds apart by default
MEBIBYTE: Final = 1 << 20


class Usage(NamedTuple):
    """What a container uses. `cpu_percent` is relative to one core. A value is None if it is unknown, or not limited."""

    name: str
    service: str
    state: str
    cpu_percent: float | None
    memory_bytes: int | None
    memory_limit_bytes: int | None

    def cells(self) -> list[str]:
        used, limit = self.memory_bytes, self.memory_limit_bytes
        return [
            self.name,
            "-" if self.cpu_percent is None else f"{self.cpu_percent:.2f}%",
            f"{_mebibytes(used)} / {_mebibytes(limit)}",
            f"{used / limit:.2%}" if used is not None and limit else "-",
        ]

    def as_data(self) -> dict[str, object]:
        return {
            "name": self.name,
            "service": self.service,
            "state": self.state,
            "cpuPercent": self.cpu_percent,
            "memoryBytes": self.memory_bytes,
            "memoryLimitBytes": self.memory_limit_bytes,
        }


@click.command()
@click.argument("services", nargs=-1)
@click.option("-a", "--all", "everything", is_flag=True, help="Also list containers that are not running.")
@click.option("--no-stream", is_flag=True, help="Print one result, and exit.")
@ignored_option("--no-trunc", is_flag=True)
@listing_format_option
@Selection.passed
def stats(selection: Selection, services: tuple[str, ...], everything: bool, no_stream: bool, output: str) -> None:
    """Show the CPU and memory usage of the services' containers, until Ctrl-C.

    100% is one core. Nodes measure every 15 seconds by default, so `--no-stream` may wait for a new container.

    \b
    Examples:
      steer compose stats
      steer compose stats --no-stream db
    """

    async def measure(client: Reads) -> list[Usage]:
        containers, metrics = await asyncio.gather(
            selection.containers(client), client.list(POD_METRICS, selection.namespace)
        )
        by_pod = {document["metadata"]["name"]: document for document in metrics.items}
        usages = [_usage_of(container, by_pod.get(container.pod.name)) for container in containers]
        return [
            usage
            for usage in usages
            if (not services or usage.service in services) and (everything or usage.state in ("running", "unknown"))
        ]

    async def once(client: Reads) -> None:
        usages = await measure(client)
        for poll in range(FIRST_SAMPLE_POLLS):
            if not _unmeasured(usages, "running"):
                break
            if not poll:
                print_line(f"Waiting for the first measurement of {_unmeasured(usages, 'running')}", err=True)
            await asyncio.sleep(POLL_S)
            usages = await measure(client)
        _print(usages, output)
        if names := _unmeasured(usages, "running", "unknown"):
            raise click.ClickException(f"the nodes have not reported the usage of {names}: see `steer get nodes`")

    async def stream(client: Reads) -> None:
        shown = None
        while True:
            usages = await measure(client)
            if usages != shown:
                if output not in DATA_FORMATS and sys.stdout.isatty():
                    click.clear()
                elif output == "yaml":
                    print_line("---")
                _print(usages, output)
                shown = usages
            await asyncio.sleep(POLL_S)

    if services:
        selection.check_services(services, selection.read(selection.services))
    selection.read(once if no_stream else stream)


def _usage_of(container: Container, metrics: Document | None) -> Usage:
    spec = container.pod.spec.containers[0]
    limit = int(effective_limit(spec, "memory")) or None
    usage = Usage(container.pod.name, container.service, container.state, None, None, limit)
    if container.state != "running" or metrics is None:
        return usage
    for part in metrics["containers"]:
        if part["name"] == spec.name:
            cpu_percent = round(float(quantity.parse(part["usage"]["cpu"]) * 100), 2)
            return usage._replace(cpu_percent=cpu_percent, memory_bytes=quantity.units(part["usage"]["memory"]))
    return usage


def _unmeasured(usages: Sequence[Usage], *states: str) -> str:
    """Name the containers in these states whose usage is unknown."""
    return ", ".join(usage.name for usage in usages if usage.state in states and usage.cpu_percent is None)


def _mebibytes(size: int | None) -> str:
    return "-" if size is None else f"{size / MEBIBYTE:.1f}MiB"


def _print(usages: Sequence[Usage], output: str) -> None:
    if output in DATA_FORMATS:
        print_data(output, {"containers": [usage.as_data() for usage in usages]})
    else:
        print_rows([["NAME", "CPU %", "MEM USAGE / LIMIT", "MEM %"], *(usage.cells() for usage in usages)])
