"""The check of Compose projects before a rollback."""

from __future__ import annotations

from collections.abc import AsyncIterator

from steersman.client import AsyncClient
from steersman.types import DaemonSet, Deployment, Job, Pod, Service
from steersman_common.network.virtualaddresses import is_virtual
from steersman_common.pods import stopping
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.containeroptions import newer_options, valid_options_of
from steersman_common.text.shell import shell_command


async def virtual_addresses(client: AsyncClient) -> AsyncIterator[str]:
    """Yield the command that restarts each project whose containers may hold an address that 0.9.0 does not forward."""
    projects = set()
    for service in await client.list(Service):
        if is_virtual(service) and COMPOSE_PROJECT in service.metadata.labels:
            projects.add((service.namespace, service.metadata.labels[COMPOSE_PROJECT]))
    for namespace, project in sorted(projects):
        yield shell_command("steer -n {} compose -p {} restart", namespace, project)


async def container_options(client: AsyncClient) -> AsyncIterator[str]:
    """Yield each pod whose containers an agent of 0.9.0 would not start again."""
    for pod in await client.list(Pod):
        if not pod.finished and (keys := newer_options(valid_options_of(pod))):
            yield f"Pod {pod.key} has {' and '.join(keys)}"


async def stopped_services(client: AsyncClient) -> AsyncIterator[str]:
    """Yield the command that removes the containers of each service that 0.9.0 would start, although it is stopped."""
    for deployment in await client.list(Deployment):
        if stopping.is_workload_stopped(deployment.metadata.annotations) and deployment.spec.replicas:
            yield shell_command("steer -n {} scale deployment/{} --replicas 0", deployment.namespace, deployment.name)
    for workload in (*await client.list(DaemonSet), *await client.list(Job)):
        if stopping.is_workload_stopped(workload.metadata.annotations):
            yield shell_command("steer -n {} delete {}/{}", workload.namespace, workload.KIND.lower(), workload.name)
