"""`cordon`, `uncordon` and `drain`: stop scheduling pods on nodes, and evict their pods."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Any

import click

from steersman.client import AsyncClient
from steersman.clock import SystemClock, parse_time
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Node, Pod
from steersman_cli.commands.admin._crowding import mention_crowded_replicas
from steersman_cli.commands.objects.get import selector_option
from steersman_cli.framework.options import chunk_size_option, dry_run_option
from steersman_cli.framework.output import print_line
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import GRACE_PERIOD, WHOLE_SECONDS, optional_timeout
from steersman_common.notfound import or_none
from steersman_storage.updates import update_object

RETRY_S = 1.0  # delay between attempts to evict a pod that a disruption budget protects


def _dry_run_suffix(dry_run: str) -> str:
    return {"server": " (server dry run)", "client": " (dry run)"}.get(dry_run, "")


def mark_unschedulable(node: Document, *, unschedulable: bool) -> None:
    if unschedulable:
        node.setdefault("spec", {})["unschedulable"] = True
    else:
        node.get("spec", {}).pop("unschedulable", None)


async def _set_unschedulable(client: AsyncClient, name: str, *, unschedulable: bool, dry_run: str = "none") -> None:
    change = partial(mark_unschedulable, unschedulable=unschedulable)
    options = client.options(dry_run=dry_run == "server")
    update = await update_object(client, "v1/Node", name, "", change, options=options, send=dry_run != "client")
    outcome = ("cordoned" if unschedulable else "uncordoned") + _dry_run_suffix(dry_run)
    print_line(f"node/{name} {outcome}" if update.patch else f"node/{name} already {outcome}")


async def _selected_nodes(client: AsyncClient, names: tuple[str, ...], selector: str) -> tuple[str, ...]:
    """Return the named nodes, or the nodes that match the selector. Exactly one of the two must be set."""
    if bool(names) == bool(selector):
        raise click.UsageError("specify either node names or --selector")
    return names or tuple(node.name for node in (await client.list(Node, labels=selector)).items)


def _set_nodes_unschedulable(
    session: Session, names: tuple[str, ...], selector: str, dry_run: str, *, unschedulable: bool
) -> None:
    async def work(client: AsyncClient) -> None:
        nodes = await _selected_nodes(client, names, selector)
        for name in nodes:
            await _set_unschedulable(client, name, unschedulable=unschedulable, dry_run=dry_run)
        if not unschedulable and dry_run == "none":
            await mention_crowded_replicas(client, nodes)

    session.run(work)


@click.command()
@click.argument("names", nargs=-1, metavar="NODE…")
@selector_option
@dry_run_option()
@click.pass_obj
def cordon(session: Session, names: tuple[str, ...], selector: str, dry_run: str) -> None:
    """Mark nodes as unschedulable.

    \b
    Examples:
      steer cordon node-1
    """
    _set_nodes_unschedulable(session, names, selector, dry_run, unschedulable=True)


@click.command()
@click.argument("names", nargs=-1, metavar="NODE…")
@selector_option
@dry_run_option()
@click.pass_obj
def uncordon(session: Session, names: tuple[str, ...], selector: str, dry_run: str) -> None:
    """Mark nodes as schedulable.

    Pods do not move back by themselves, so it names the Deployments whose replicas share one node needlessly.

    \b
    Examples:
      steer uncordon node-1
    """
    _set_nodes_unschedulable(session, names, selector, dry_run, unschedulable=False)


@click.command()
@click.argument("names", nargs=-1, metavar="NODE…")
@selector_option
@click.option("--ignore-daemonsets", is_flag=True, help="Ignore DaemonSet-managed pods.")
@click.option("--force", is_flag=True, help="Also evict pods that have no controller. They are not recreated.")
@click.option(
    "--delete-emptydir-data", is_flag=True, help="Also evict pods that use emptyDir volumes. Their data is deleted."
)
@click.option("--pod-selector", default="", help="Evict only the pods that match this label selector.")
@click.option(
    "--grace-period",
    type=GRACE_PERIOD,
    default=-1,
    help="How long each pod is given to terminate. If negative, the pod's own grace period is used.",
)
@click.option("--disable-eviction", is_flag=True, help="Delete the pods instead, which bypasses PodDisruptionBudgets.")
@click.option(
    "--skip-wait-for-delete-timeout",
    "skip_after",
    type=WHOLE_SECONDS,
    default=0,
    help="Skip the pods whose deletion is overdue by more than this duration. 0 skips none.",
)
@chunk_size_option
@optional_timeout
@dry_run_option()
@click.pass_obj
def drain(session: Session, /, names: tuple[str, ...], selector: str, **options: Any) -> None:
    """Drain nodes in preparation for maintenance.

    All the nodes are cordoned first. Then their pods are evicted, one node at a time, respecting
    PodDisruptionBudgets.

    \b
    Examples:
      steer drain node-1 --ignore-daemonsets
      steer drain -l zone=a --ignore-daemonsets --delete-emptydir-data --timeout 5m
    """

    async def work(client: AsyncClient) -> None:
        nodes = await _selected_nodes(client, names, selector)
        for name in nodes:  # cordon all nodes first, so that evicted pods do not move to the next node to be drained
            await _set_unschedulable(client, name, unschedulable=True, dry_run=options["dry_run"])
        for name in nodes:
            await _evict_all(client, name, **options)

    session.run(work)


async def drain_node(
    client: AsyncClient, name: str, *, force: bool = True, delete_emptydir_data: bool = True, timeout: float = 0.0
) -> None:
    """Cordon a node and evict its pods. The defaults suit removing the node: only DaemonSet pods stay.

    `timeout` is in seconds, and 0 means no limit.

    Raises:
        click.ClickException: some pods may not be evicted, or the timeout passed. The node stays cordoned.
    """
    await _set_unschedulable(client, name, unschedulable=True)
    await _evict_all(client, name, force=force, delete_emptydir_data=delete_emptydir_data, timeout=timeout)


async def _evict_all(
    client: AsyncClient,
    name: str,
    *,
    ignore_daemonsets: bool = True,
    force: bool,
    delete_emptydir_data: bool,
    pod_selector: str = "",
    grace_period: int = -1,
    timeout: float,
    dry_run: str = "none",
    disable_eviction: bool = False,
    skip_after: int = 0,
) -> None:
    pods = (await client.list(Pod, labels=pod_selector, fields=f"spec.nodeName={name}")).items
    to_evict, daemons, unmanaged, with_local_data = partition_pods(
        [pod for pod in pods if not _is_overdue(pod, skip_after)]
    )
    problems = []
    if daemons and not ignore_daemonsets:
        problems.append(
            f"cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore): {', '.join(daemons)}"
        )
    if unmanaged and not force:
        problems.append(
            f"cannot delete Pods that declare no controller (use --force to override): {', '.join(unmanaged)}"
        )
    if with_local_data and not delete_emptydir_data:
        problems.append(
            f"cannot delete Pods with local storage (use --delete-emptydir-data to override): {', '.join(with_local_data)}"
        )
    if problems:
        raise click.ClickException(f'unable to drain node "{name}" due to error: {", ".join(problems)}')
    if dry_run != "none":
        for pod in to_evict:
            print_line(f"evicting pod {pod.namespace}/{pod.name}{_dry_run_suffix(dry_run)}")
        print_line(f"node/{name} drained{_dry_run_suffix(dry_run)}")
        return

    async def remove(pod: Pod) -> None:
        if not disable_eviction:
            print_line(f"evicting pod {pod.namespace}/{pod.name}")
        grace = grace_period if grace_period >= 0 else None
        if await remove_pod(client, pod, grace=grace, disable_eviction=disable_eviction, skip_after=skip_after):
            print_line(f"pod/{pod.name} {'deleted' if disable_eviction else 'evicted'}")

    try:
        async with asyncio.timeout(timeout or None):
            await asyncio.gather(*(remove(pod) for pod in to_evict))
    except TimeoutError:
        raise click.ClickException(f"node {name} was not drained within {timeout:g} s") from None
    print_line(f"node/{name} drained")


async def remove_pod(
    client: AsyncClient, pod: Pod, *, grace: int | None = None, disable_eviction: bool = False, skip_after: int = 0
) -> bool:
    """Evict a pod as soon as its disruption budget allows. Return True when it is gone, or False if it was skipped."""
    try:
        if disable_eviction:
            await client.delete(Pod, pod.name, pod.namespace, grace=grace, uid=pod.uid)
        else:
            await _evict(client, pod, grace)
    except ApiError as error:
        if error.reason != "NotFound" and not (error.reason == "Conflict" and await _is_replaced(client, pod)):
            raise
    return await _wait_until_gone(client, pod, skip_after)


def partition_pods(pods: list[Pod]) -> tuple[list[Pod], list[str], list[str], list[str]]:
    """Return the pods to evict, and the names of DaemonSet pods, of pods without a controller, and of pods with local
    data.
    """
    to_evict, daemons, unmanaged, with_local_data = [], [], [], []
    for pod in pods:
        owner = pod.metadata.controller
        if pod.finished:
            to_evict.append(pod)
            continue
        if owner is not None and owner.kind == "DaemonSet":
            daemons.append(pod.key)
            continue
        if owner is None:
            unmanaged.append(pod.key)
        if any(volume.empty_dir is not None for volume in pod.spec.volumes):
            with_local_data.append(pod.key)
        to_evict.append(pod)
    return to_evict, daemons, unmanaged, with_local_data


async def _evict(client: AsyncClient, pod: Pod, grace: int | None) -> None:
    eviction: dict[str, Any] = {
        "apiVersion": "policy/v1",
        "kind": "Eviction",
        "metadata": {"name": pod.name, "namespace": pod.namespace},
        "deleteOptions": {"preconditions": {"uid": pod.uid}},
    }
    if grace is not None:
        eviction["deleteOptions"]["gracePeriodSeconds"] = grace
    while True:
        request = client.create_request(eviction, pod.namespace, subresource="eviction", name=pod.name)
        try:
            await client.transport.unary("Objects", "Create", request)
            break
        except ApiError as error:
            if error.reason != "TooManyRequests" or not await client.pause(RETRY_S):
                raise


async def _is_replaced(client: AsyncClient, pod: Pod) -> bool:
    """Whether a pod is gone, or its name belongs to a new pod, which may be on another node."""
    current = await or_none(client.get(Pod, pod.name, pod.namespace))
    return current is None or current.uid != pod.uid


def _is_overdue(pod: Pod, seconds: int) -> bool:
    deadline = pod.metadata.deletion_timestamp
    return (
        seconds > 0 and deadline is not None and (SystemClock().now() - parse_time(deadline)).total_seconds() > seconds
    )


async def _wait_until_gone(client: AsyncClient, pod: Pod, skip_after: int) -> bool:
    """Return True when a pod is gone, or False when its deletion is overdue by `skip_after` seconds."""
    while True:
        try:
            await client.wait_for_deletion(Pod, pod.name, pod.namespace, uid=pod.uid, timeout=skip_after or None)
        except TimeoutError:
            current = await or_none(client.get(Pod, pod.name, pod.namespace))
            if current and _is_overdue(current, skip_after):
                return False
        else:
            return True
