"""Keeps the user of `steer user add --namespace` inside that namespace, or refuses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.pods import confinement
from steersman_common.pods.securitystandards import BASELINE, PRIVILEGED
from steersman_common.wellknown import POD_SECURITY_ENFORCE

WORKLOADS_SHOWN: Final = 10


async def confine(client: AsyncClient, name: str, roles: Sequence[Document]) -> None:
    """Enforce `baseline` in a namespace, if the roles need it and no level applies. Raises click.ClickException."""
    if not any(map(confinement.can_run_pods, roles)):
        return
    namespace = await client.get("namespaces", name)
    level = confinement.level_of(namespace)
    if level == PRIVILEGED:
        return
    for role in filter(confinement.can_label_namespace, roles):
        problem = f"the role {role['metadata']['name']} can change the namespace's Pod Security level"
        raise _refusal(name, problem, "Choose another role, such as admin")
    if level is not None or await _is_enforced(client, name):
        return
    workloads = [workload for kind in confinement.WORKLOADS for workload in await client.list(kind, name)]
    if violators := confinement.baseline_violations(workloads):
        listed = "".join(f"\n  {violator}" for violator in violators[:WORKLOADS_SHOWN])
        if len(violators) > WORKLOADS_SHOWN:
            listed += f"\n  and {len(violators) - WORKLOADS_SHOWN} more"
        problem = f"that takes Pod Security's level {BASELINE}, which would refuse the pods of:{listed}"
        raise _refusal(name, problem, "Change these workloads, or choose another namespace")
    await _label(client, namespace)


async def _label(client: AsyncClient, namespace: Document) -> None:
    name = namespace["metadata"]["name"]
    # The version makes sure that no level that was set meanwhile is replaced.
    metadata = {"resourceVersion": namespace["metadata"]["resourceVersion"], "labels": {POD_SECURITY_ENFORCE: BASELINE}}
    await client.patch("namespaces", name, {"metadata": metadata})
    if not await _is_enforced(client, name):
        await client.patch("namespaces", name, {"metadata": {"labels": {POD_SECURITY_ENFORCE: None}}})
        problem = "Pod Security is turned off for this namespace, or for you"
        raise _refusal(name, problem, "Choose another namespace")
    click.echo(
        f"namespace/{name} now enforces Pod Security's level {BASELINE}, so its pods cannot use the host", err=True
    )


async def _is_enforced(client: AsyncClient, name: str) -> bool:
    try:
        return await confinement.is_enforced(client, name)
    except ApiError as error:
        problem = f"a dry run did not show which Pod Security level applies: {error.message}"
        raise _refusal(name, problem, f"Set a level with `{confinement.label_command(name, BASELINE)}`") from None


def _refusal(name: str, problem: str, fix: str) -> click.ClickException:
    return click.ClickException(
        f"cannot keep the user inside the namespace {name}: {problem}\n"
        f"{fix}. To trust its users with root on the nodes instead, run this first:\n"
        f"  {confinement.label_command(name, PRIVILEGED)}"
    )
