"""`scale`: set the number of replicas. Also finds the label selector of a workload's pods."""

from __future__ import annotations

from typing import Any

import click

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import DaemonSet, Deployment, Job, ReplicaSet, StatefulSet
from steersman_cli.commands.objects.selection import select_objects, selection_options
from steersman_cli.commands.objects.writes import WriteOptions, run_all, send_write, write_options
from steersman_cli.framework.session import Session, Target


@click.command()
@click.argument("what", nargs=-1, metavar="TYPE NAME… | TYPE/NAME…")
@selection_options
@click.option("--replicas", type=int, required=True, help="The new number of replicas.")
@click.option(
    "--current-replicas", type=int, default=-1, help="Scale only if the current number of replicas matches this value."
)
@write_options("steer-scale", client=False)
@click.pass_obj
def scale(
    session: Session, /, what: tuple[str, ...], replicas: int, current_replicas: int, how: WriteOptions, **options: Any
) -> int:
    """Set the number of replicas of a workload.

    \b
    Examples:
      steer scale deploy/web --replicas 10
    """
    if replicas < 0:
        raise click.ClickException(
            "The --replicas=COUNT flag is required, and COUNT must be greater than or equal to 0"
        )

    async def handle_object(client: AsyncClient, target: Target, namespace: str) -> None:
        (name,) = target.names
        patch: dict[str, Any] = {"spec": {"replicas": replicas}}
        if current_replicas >= 0:
            document = await client.get(target.key, name, namespace)
            now = document["spec"].get("replicas", 1)
            if now != current_replicas:
                raise click.ClickException(f"Expected replicas to be {current_replicas}, was {now}")
            patch["metadata"] = {"resourceVersion": document["metadata"]["resourceVersion"]}
        request = client.patch_request(target.key, name, patch, namespace, subresource="scale")
        request.options.CopyFrom(how.options(client))
        await send_write(session, client, "Patch", request)
        place = {"apiVersion": target.info.api_version, "kind": target.info.kind, "metadata": {"name": name}}
        how.print_result(
            place if how.output in (None, "name") else await client.get(target.key, name, namespace), "scaled"
        )

    async def work(client: AsyncClient) -> int:
        meant = await select_objects(session, client, what, options)
        return await run_all(("", handle_object(client, *single)) for single in meant)

    return session.run(work)


async def pod_template_owner(client: AsyncClient, kind: str, name: str, namespace: str) -> str:
    """The label selector of a workload's pods. Raises ApiError, click.ClickException for kinds without pods."""
    from steersman import selectors  # noqa: PLC0415

    views: dict[str, Any] = {view.KIND: view for view in (Deployment, ReplicaSet, StatefulSet, DaemonSet, Job)}
    if kind in views:
        workload = await client.get(views[kind], name, namespace)
        return str(selectors.from_label_selector(workload.spec.selector))
    document = await client.get(kind, name, namespace)
    selector = document.get("spec", {}).get("selector")
    if not selector:
        raise ApiError("BadRequest", f"{kind} {name!r} selects no pods: specify a pod instead")
    return ",".join(f"{key}={value}" for key, value in selector.items())
