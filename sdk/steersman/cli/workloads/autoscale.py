"""`autoscale`: a HorizontalPodAutoscaler for a workload, as kubectl makes one."""

from __future__ import annotations

from typing import Any, Final

import click

from steersman import quantity
from steersman.cli.common.manifests import files_option, read_manifests, recursive_option, targets_of
from steersman.cli.common.session import Session, Target, targets
from steersman.cli.objects.writes import WriteOptions, writes
from steersman.client import AsyncClient

API_VERSION, KIND = "autoscaling/v2", "HorizontalPodAutoscaler"
UNITS: Final = {"cpu": "m", "memory": "Mi"}  # of a number without one
Document = dict[str, Any]


def metric_of(resource: str, text: str) -> Document:
    """What `--cpu` or `--memory` says: "70%" is a share of the requests, "500m" or "200Mi" an amount for each pod.

    Raises:
        click.BadParameter: it says neither.
    """
    share, unit = text.strip().removesuffix("%"), UNITS[resource]
    target: Document
    if text.strip().endswith("%") and share.isdecimal():
        target = {"type": "Utilization", "averageUtilization": int(share)}
    else:
        try:
            amount = quantity.canonical(f"{text}{unit}" if text.replace(".", "", 1).isdecimal() else text)
        except ValueError:
            example = "70% (of what pods request), 500m or 500" if resource == "cpu" else "70%, 200Mi or 200"
            raise click.BadParameter(f"{text!r}: write {example}", param_hint=f"--{resource}") from None
        target = {"type": "AverageValue", "averageValue": amount}
    return {"type": "Resource", "resource": {"name": resource, "target": target}}


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE NAME… | TYPE/NAME…")
@files_option
@recursive_option
@click.option("--min", "low", type=int, default=-1, help="As few pods as it may go down to; 1 when not given.")
@click.option("--max", "high", type=click.IntRange(min=1), required=True, help="As many as it may go up to.")
@click.option(
    "--cpu", help="What to aim at: 70% of the requested CPU, or 500m for each pod. 80% when nothing is given."
)
@click.option("--memory", help="Likewise: 70%, or 200Mi for each pod.")
@click.option("--cpu-percent", type=int, default=-1, hidden=True)
@click.option("--name", default="", help="Of the autoscaler; the workload's when not given.")
@writes("steer-autoscale", save_config=True)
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
    how: WriteOptions,
) -> None:
    """Let a workload's pods follow its load: `steer autoscale deploy/web --min 2 --max 10 --cpu 60%`."""
    if high < low:
        raise click.ClickException(f"--max=MAXPODS must be larger or equal to --min=MINPODS, max: {high}, min: {low}")
    if cpu is not None and cpu_percent >= 0:
        raise click.UsageError("--cpu-percent and --cpu say the same: give --cpu alone")
    if bool(what) == bool(files):
        raise click.UsageError("name what to scale, as `deploy/web`, or a manifest of it with -f, not both")
    aims = {"cpu": f"{cpu_percent}%" if cpu_percent > 0 else cpu, "memory": memory}
    spec: Document = {"maxReplicas": high}
    if low > 0:
        spec["minReplicas"] = low
    if metrics := [metric_of(resource, text) for resource, text in aims.items() if text is not None]:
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
            await how.create(session, client, document, "autoscaled")

    session.run(work)


async def _workloads(
    session: Session, client: AsyncClient, what: tuple[str, ...], files: tuple[str, ...], *, recursive: bool
) -> list[tuple[Target, str]]:
    """The workload to scale: it must exist, and be of a scalable kind."""
    if files:
        chosen = await targets_of(session, client, read_manifests(files, recursive=recursive))
        found = [(target, target.names[0]) for target, _ in chosen]
    else:
        found = [(target, name) for target in await targets(session, client, what) for name in target.names]
    if not found:
        raise click.UsageError("name what to scale, as `deploy/web`")
    for target, name in found:
        if "scale" not in target.info.subresources:
            raise click.ClickException(f"cannot autoscale a {target.info.kind}: it has no number of pods to set")
        await client.get(target.key, name, session.namespace)
    return found
