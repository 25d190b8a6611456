"""`top nodes` and `top pods`: current resource usage, from metrics.k8s.io."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

import click

from steersman import quantity
from steersman.client import AsyncClient
from steersman.types import Node
from steersman_cli.commands.objects.get import all_namespaces_option, fields_option, selector_option
from steersman_cli.framework.options import ignored_option
from steersman_cli.framework.output import headers_option, print_rows
from steersman_cli.framework.session import Session

METRICS: Final = "metrics.k8s.io/v1beta1"
MEBIBYTE: Final = 1 << 20
NO_METRICS_YET: Final = "metrics not available yet: nodes collect them every 15 seconds by default"

sort_option = click.option(
    "--sort-by", type=click.Choice(["cpu", "memory"]), help="Sort by CPU or memory usage, highest first."
)


@dataclass(frozen=True, slots=True)
class Usage:
    """CPU in thousandths of a core, memory in bytes."""

    cpu: int
    memory: int

    @classmethod
    def of(cls, parts: Iterable[dict[str, Any]]) -> Usage:
        """Add up the `usage` fields of metrics. As in kubectl, CPU is rounded up only after adding."""
        usages = list(parts)
        cores = sum(quantity.parse(usage["cpu"]) for usage in usages)
        return cls(-(-int(cores * 10**9) // 10**6), sum(quantity.units(usage["memory"]) for usage in usages))

    def cells(self) -> list[str]:
        return [f"{self.cpu}m", f"{self.memory // MEBIBYTE}Mi"]


@click.group()
def top() -> None:
    """Show the CPU and memory usage of nodes or pods.

    \b
    Examples:
      steer top nodes
      steer top pods --sort-by memory
    """


@top.command(name="nodes")
@click.argument("name", required=False, default="", metavar="[NODE]")
@click.option(
    "--show-capacity", is_flag=True, help="Show percentages of the capacity, not of the allocatable resources."
)
@selector_option
@sort_option
@headers_option
@ignored_option("--use-protocol-buffers", is_flag=True)
@click.pass_obj
def nodes(session: Session, /, name: str, **options: Any) -> None:
    """Show the CPU and memory usage of nodes.

    Percentages are relative to each node's allocatable resources.

    \b
    Examples:
      steer top nodes
    """
    session.run(lambda client: _nodes(session, client, name, options))


async def _nodes(session: Session, client: AsyncClient, name: str, options: dict[str, Any]) -> None:
    metrics = await _documents(session, client, "NodeMetrics", "", name, options["selector"])
    node_list = await client.list(Node, labels=options["selector"], timeout=session.timeout)
    allocatable = {
        node.name: node.status.capacity if options["show_capacity"] else node.status.allocatable
        for node in node_list.items
    }
    rows = []
    for document in _sorted(metrics, options["sort_by"]):
        usage = _usage_of(document)
        capacity = allocatable.get(document["metadata"]["name"], {})
        cpu, memory = usage.cells()
        percentages = [
            _percentage(used, quantity.amount(resource, capacity.get(resource, "0")))
            for resource, used in (("cpu", usage.cpu), ("memory", usage.memory))
        ]
        rows.append([document["metadata"]["name"], cpu, percentages[0], memory, percentages[1]])
    if not rows:
        raise click.ClickException(NO_METRICS_YET)
    _print(rows, ["NAME", "CPU(cores)", "CPU(%)", "MEMORY(bytes)", "MEMORY(%)"], options)


@top.command(name="pods")
@click.argument("name", required=False, default="", metavar="[POD]")
@selector_option
@fields_option
@all_namespaces_option
@click.option("--containers", is_flag=True, help="Show the usage of each container.")
@click.option("--sum", "total", is_flag=True, help="Print the total usage.")
@sort_option
@headers_option
@ignored_option("--use-protocol-buffers", is_flag=True)
@click.pass_obj
def pods(session: Session, /, name: str, **options: Any) -> None:
    """Show the CPU and memory usage of pods.

    \b
    Examples:
      steer top pods --all-namespaces --sort-by cpu
      steer top pods web-1 --containers
    """
    session.run(lambda client: _pods(session, client, name, options))


async def _pods(session: Session, client: AsyncClient, name: str, options: dict[str, Any]) -> None:
    everywhere = options["all_namespaces"]
    if everywhere and name:
        raise click.UsageError("a resource cannot be retrieved by name across all namespaces")
    namespace = "" if everywhere else session.namespace
    metrics = await _documents(session, client, "PodMetrics", namespace, name, options["selector"])
    fields = options["field_selector"]
    if fields:
        matching = await client.list(
            "v1/Pod", namespace, labels=options["selector"], fields=fields, timeout=session.timeout
        )
        keys = {(pod["metadata"]["namespace"], pod["metadata"]["name"]) for pod in matching}
        metrics = [each for each in metrics if (each["metadata"]["namespace"], each["metadata"]["name"]) in keys]
    if not metrics:
        pod_list = await client.list(
            "v1/Pod", namespace, labels=options["selector"], fields=fields, timeout=session.timeout
        )
        if len(pod_list):
            raise click.ClickException(NO_METRICS_YET)
        click.echo("No resources found" + (f" in {namespace} namespace." if namespace else ""), err=True)
        return
    rows = []
    for document in _sorted(metrics, options["sort_by"]):
        head = [document["metadata"]["namespace"]] if everywhere else []
        head.append(document["metadata"]["name"])
        if options["containers"]:
            rows += [
                [*head, container["name"], *Usage.of([container["usage"]]).cells()]
                for container in document["containers"]
            ]
        else:
            rows.append([*head, *_usage_of(document).cells()])
    if options["total"]:
        total = Usage.of(container["usage"] for document in metrics for container in document["containers"])
        blank = [""] * (len(rows[0]) - 3)
        rows.append([*blank, "", *total.cells()])
    names = ["POD", "NAME"] if options["containers"] else ["NAME"]
    _print(rows, [*(["NAMESPACE"] if everywhere else []), *names, "CPU(cores)", "MEMORY(bytes)"], options)


async def _documents(
    session: Session, client: AsyncClient, kind: str, namespace: str, name: str, selector: str
) -> list[dict[str, Any]]:
    if name:
        return [await client.get(f"{METRICS}/{kind}", name, namespace, timeout=session.timeout)]
    listing = await client.list(f"{METRICS}/{kind}", namespace, labels=selector, timeout=session.timeout)
    return list(listing.items)


def _usage_of(document: dict[str, Any]) -> Usage:
    parts = document.get("containers", [document])
    return Usage.of(part["usage"] for part in parts)


def _sorted(metrics: list[dict[str, Any]], by: str | None) -> list[dict[str, Any]]:
    if not by:
        return metrics
    return sorted(metrics, key=lambda document: getattr(_usage_of(document), by), reverse=True)


def _percentage(used: int, capacity: int) -> str:
    return f"{used * 100 // capacity}%" if capacity else "<unknown>"


def _print(rows: list[list[str]], headers: list[str], options: dict[str, Any]) -> None:
    print_rows(rows if options["no_headers"] else [headers, *rows])


top.add_command(nodes, "node")
top.add_command(pods, "pod")
