"""`autoscale`: create a HorizontalPodAutoscaler for a workload."""

from __future__ import annotations

from typing import Final

import click

from steersman import quantity
from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.objects.writes import WriteOptions, write_options
from steersman_cli.framework.manifests import files_option, recursive_option, select_manifests
from steersman_cli.framework.session import Session, Target, targets

API_VERSION, KIND = "autoscaling/v2", "HorizontalPodAutoscaler"
DEFAULT_UNITS: Final = {"cpu": "m", "memory": "Mi"}


def metric_of(resource: str, text: str) -> Document:
    """Parse `--cpu` or `--memory`: "70%" is a share of the request, and "500m" or "200Mi" is an average per pod.

    Raises:
        click.BadParameter: the text is neither a percentage nor a quantity.
    """
    percent, unit = text.strip().removesuffix("%"), DEFAULT_UNITS[resource]
    target: Document
    if text.strip().endswith("%") and percent.isdecimal():
        target = {"type": "Utilization", "averageUtilization": int(percent)}
    else:
        try:
            amount = quantity.canonical(f"{text}{unit}" if text.replace(".", "", 1).isdecimal() else text)
        except ValueError:
            example = "70% (of the CPU request), 500m or 500" if resource == "cpu" else "70%, 200Mi or 200"
            raise click.BadParameter(f"{text!r}: use a value such as {example}", param_hint=f"--{resource}") from None
        target = {"type": "AverageValue", "averageValue": amount}
    return {"type": "Resource", "resource": {"name": resource, "target": target}}


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE NAME… | TYPE/NAME…")
@files_option
@recursive_option
@click.option("--min", "low", type=int, default=-1, help="Minimum number of replicas.  [default: 1]")
@click.option("--max", "high", type=click.IntRange(min=1), required=True, help="Maximum number of replicas.")
@click.option(
    "--cpu", help="Target CPU usage per pod: a percentage of the request (70%) or a quantity (500m).  [default: 80%]"
)
@click.option("--memory", help="Target memory usage per pod: a percentage of the request (70%) or a quantity (200Mi).")
@click.option("--cpu-percent", type=int, default=-1, hidden=True)
@click.option("--name", default="", help="Name of the autoscaler.  [default: the workload's name]")
@write_options("steer-autoscale", save_config=True)
@click.pass_obj
def autoscale(
    session: Session,
    what: tuple[str, ...],
    files: tuple[str, ...],
    recursive: bool,
    low: int,
    high: int,
    cpu: str | None,
    memory: str | None,
    cpu_percent: int,
    name: str,
    write_flags: WriteOptions,
) -> None:
    """Create a HorizontalPodAutoscaler for a workload.

    \b
    Examples:
      steer autoscale deploy/web --min 2 --max 10 --cpu 60%
    """
    if high < low:
        raise click.ClickException(f"--max=MAXPODS must be larger or equal to --min=MINPODS, max: {high}, min: {low}")
    if cpu is not None and cpu_percent >= 0:
        raise click.UsageError("--cpu-percent and --cpu cannot be used together: use only --cpu")
    if bool(what) == bool(files):
        raise click.UsageError("specify either a workload, such as `deploy/web`, or a manifest with -f")
    usage_targets = {"cpu": f"{cpu_percent}%" if cpu_percent > 0 else cpu, "memory": memory}
    spec: Document = {"maxReplicas": high}
    if low > 0:
        spec["minReplicas"] = low
    if metrics := [metric_of(resource, text) for resource, text in usage_targets.items() if text is not None]:
        spec["metrics"] = metrics

    async def work(client: AsyncClient) -> None:
        for target, workload in await _workloads(session, client, what, files, recursive=recursive):
            reference = {"apiVersion": target.info.api_version, "kind": target.info.kind, "name": workload}
            document: Document = {
                "apiVersion": API_VERSION,
                "kind": KIND,
                "metadata": {"name": name or workload, "namespace": session.namespace},
                "spec": {"scaleTargetRef": reference, **spec},
            }
            await write_flags.create(session, client, document, "autoscaled")

    session.run(work)


async def _workloads(
    session: Session, client: AsyncClient, what: tuple[str, ...], files: tuple[str, ...], *, recursive: bool
) -> list[tuple[Target, str]]:
    """Return the workloads to autoscale. Each must exist and have a scale subresource."""
    if files:
        selected, _ = await select_manifests(session, client, what, {"files": files, "recursive": recursive})
        workloads = [(target, target.names[0]) for target, _ in selected]
    else:
        workloads = [(target, name) for target in await targets(session, client, what) for name in target.names]
    if not workloads:
        raise click.UsageError("specify the workload to scale, such as `deploy/web`")
    for target, name in workloads:
        if "scale" not in target.info.subresources:
            raise click.ClickException(f"cannot autoscale a {target.info.kind}: it has no scale subresource")
        await client.get(target.key, name, session.namespace)
    return workloads
