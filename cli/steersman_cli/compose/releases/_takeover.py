"""Finds out which release a project runs, also if an earlier version of `steer` has started it.

Such a service has no record. The first `up` records it as release 0, and replaces its container once: a running proxy
holds the addresses of pods, and the environment moves into Secrets.
"""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import Final

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman_cli.compose.conversion import _binds, _imagevolumes, _pods, cronjobs
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _contents, _overlap, _ownership, _pinning, _states, _unsaved
from steersman_cli.compose.releases._contents import RECORDED, Contents, Plan
from steersman_cli.compose.releases._objects import FILE_KINDS, PART_KINDS
from steersman_cli.compose.releases._pinning import key_of
from steersman_cli.compose.releases._records import History
from steersman_cli.compose.releases._scope import Dependencies, Target
from steersman_cli.compose.releases._states import STOPPED, Service
from steersman_cli.compose.releases._stopping import REPLICAS
from steersman_cli.compose.releases._waiting import COMPLETED, STARTED
from steersman_common.backups.savedobjects import controller_of
from steersman_common.notfound import ignoring
from steersman_common.pods import compose
from steersman_common.wellknown import RESTARTED_AT

EXPIRY_TIMEOUT_S: Final = 10.0  # a controller keeps a revision as long as a pod has it
_SPEC_FIELDS: Final = (
    "replicas",
    "selector",
    "strategy",
    "updateStrategy",
    "minReadySeconds",
    "template",
    *cronjobs.FIELDS,
)
_ANNOTATIONS: Final = (_binds.DATA_IN_CLAIMS, _imagevolumes.RECORD)


def is_unrecorded(service: Service) -> bool:
    """Whether an earlier version of `steer` has written a service's workload."""
    return RECORDED not in service.workload["metadata"].get("annotations", {})


def unrecorded(existing: Mapping[str, Service]) -> list[str]:
    """Return the services that must be taken over. A Job is replaced whenever it runs again."""
    return sorted(name for name, service in existing.items() if is_unrecorded(service) and service.kind != "jobs")


async def add_addresses(target: Target, conversion: Conversion, names: Collection[str]) -> None:
    """Give running services the addresses that their dependents will look up, and keep their published ports open."""
    for name in conversion.services.keys() & names:
        for part in conversion.services[name][:-1]:
            is_private = part["kind"] != "Ingress" and not _overlap.is_balancer(part)
            has_named_port = any(isinstance(port.get("targetPort"), str) for port in part["spec"].get("ports", ()))
            if is_private and not has_named_port and key_of(part) not in target.objects.live:
                await target.objects.put(part)


async def baseline(
    target: Target, history: History, conversion: Conversion, project: Project, existing: Mapping[str, Service]
) -> Contents:
    """Return the release that a failed `up` goes back to.

    That is the current one, with the services that it has no record of, and with those that were changed by hand, as
    by `rollout undo`. What unfinished releases have changed does not count.
    """
    current = history.current.contents if history.current else Contents()
    unfinished = [record.contents.services for record in history.unfinished]
    services = {}
    for name, service in existing.items():
        plan = current.services.get(name)
        attempts = [plans[name] for plans in unfinished if name in plans]
        if is_unrecorded(service) or (plan is None and not attempts):
            plan = await _found(target, conversion, project, service)
        elif plan is not None and not plan.is_job and service.workload["kind"] == plan.workload["kind"]:
            is_changed_by_hand = not any(each.is_run_by(service) for each in (plan, *attempts))
            plan = plan.with_template(template_of(service)) if is_changed_by_hand else plan
        if plan is not None:
            services[name] = plan
    if history.current is not None:
        return Contents(services=services, policies=current.policies, dns_groups=current.dns_groups)
    policies = [each for each in target.objects.own(["NetworkPolicy"]) if _ownership.service_of(each) is None]
    return Contents(
        services=services,
        policies=[_ownership.applied(policy) for policy in policies] if services else [],
        dns_groups=_contents.dns_groups(project),
    )


async def _found(target: Target, conversion: Conversion, project: Project, service: Service) -> Plan | None:
    """Describe a service as it runs. Immutable copies of its files and its environment are created."""
    live = service.workload
    name = _states.service_of(live)
    if service.kind == "jobs":  # the cluster has added its own labels to the live template
        spec = _ownership.applied(live).get("spec")
        if not spec:
            return None
    else:
        spec = {key: live["spec"][key] for key in _SPEC_FIELDS if key in live["spec"]}
        spec["template"] = template_of(service)
    annotations = live["metadata"].get("annotations", {})
    if spec.get("replicas") == 0:
        spec["replicas"] = int(annotations.get(REPLICAS, 1))
    metadata = {key: live["metadata"][key] for key in ("name", "namespace", "labels")}
    metadata["annotations"] = {key: annotations[key] for key in _ANNOTATIONS if key in annotations}
    workload = {"apiVersion": live["apiVersion"], "kind": live["kind"], "metadata": metadata, "spec": spec}
    if is_unrecorded(service):
        files = target.objects.own(FILE_KINDS)
        salt = _pinning.salt_of(files, SystemEntropy())
        digest = service.image_digest if _is_pinned(conversion, project, service) else None
        workload, versions = _pinning.pinned_service(workload, files, salt, digest)
        for version in versions:
            await target.objects.add_file(version)
    parts = [part for part in reversed(target.objects.own(PART_KINDS)) if _ownership.service_of(part) == name]
    return _contents.plan_of(project, name, workload, [_ownership.applied(part) for part in parts])


def template_of(service: Service) -> Document:
    """Return a service's pod template without the marks of a stop or a restart."""
    template: Document = copy.deepcopy(service.workload["spec"]["template"])
    template["metadata"].setdefault("annotations", {}).pop(RESTARTED_AT, None)
    if STOPPED in template["spec"].get("nodeSelector", {}):
        del template["spec"]["nodeSelector"]
    return template


def _is_pinned(conversion: Conversion, project: Project, service: Service) -> bool:
    """Whether a release names a service's image by its digest. It does not for a lab's stand-in."""
    name, _ = compose.image_of(service.workload["spec"]["template"])
    converted = (compose.image_of(documents[-1]["spec"]["template"]) for documents in conversion.services.values())
    return name in _pinning.built_images(project) or any(name == other and digest for other, digest in converted)


async def delete_remains(target: Target, existing: Mapping[str, Service]) -> None:
    """Delete the revisions, exited Jobs and one-off containers of an earlier version. They show the variables' values."""
    recorded = [service for service in existing.values() if not is_unrecorded(service)]
    await target.remover.delete_revisions(recorded, _is_earlier)
    for service in recorded:
        if service.kind == "daemonsets":
            await _expire_revisions(target, service)
    for service in existing.values():
        if service.kind == "jobs" and is_unrecorded(service) and all(each.pod.finished for each in service.containers):
            await target.remover.delete(service.kind, service.name)
    for container in await _states.containers(target.client, target.namespace, target.project):
        has_values = any(variable.value for variable in container.pod.spec.containers[0].env)
        if container.is_one_off and container.pod.finished and has_values:
            await target.remover.delete("pods", container.pod.name)


def _is_earlier(revision: Document) -> bool:
    return RECORDED not in revision["metadata"].get("annotations", {})


async def _expire_revisions(target: Target, service: Service) -> None:
    """Make a DaemonSet's controller delete the revisions of an earlier version, because the role `edit` may not."""
    uid = service.workload["metadata"]["uid"]

    async def has_earlier() -> bool:
        with ignoring("Forbidden"):
            revisions = await target.remover.labelled("controllerrevisions")
            return any(_is_earlier(each) and controller_of(each).get("uid") == uid for each in revisions)
        return False

    async def set_limit(limit: int | None) -> None:
        patch = {"spec": {"revisionHistoryLimit": limit}}
        await target.client.patch(service.kind, service.name, patch, target.namespace)

    if not await has_earlier():
        return
    await set_limit(0)
    with suppress(TimeoutError):  # the next `up` tries again
        async with asyncio.timeout(EXPIRY_TIMEOUT_S):
            while await has_earlier():
                await asyncio.sleep(_states.POLL_S)
    await set_limit(service.workload["spec"].get("revisionHistoryLimit"))


def dependents_first(contents: Contents, names: Sequence[str], running: Collection[str]) -> Dependencies:
    """Order a takeover so that no proxy is left with the address of a pod that is gone.

    A service that is `running` already meets its dependents' needs, so it waits for them instead. All others keep their
    place, such as a migration, and so do services that share namespaces. These never wait for a running service, so
    the result has no cycle.
    """
    plans = contents.services
    sharing = {each for name in names for owner in plans[name].owners for each in (name, owner)}
    order: dict[str, dict[str, Document]] = {name: {} for name in names}
    migrations = [name for name in names if plans[name].is_migration and name not in running]
    for name in (set(running) - sharing).intersection(names):  # a failed migration then leaves every container alone
        order[name] |= {migration: {"condition": COMPLETED} for migration in migrations}
    for name in names:
        for other, dependency in plans[name].dependencies.items():
            if other in running and other in order and other not in sharing:
                order[other][name] = {"condition": COMPLETED if plans[name].is_migration else STARTED}
            else:
                order[name][other] = dependency
    return order


def loses_restarts(old: Service, definition: Document) -> bool:
    """Whether a service is restarted only because 0.2.0 did so by default. That version wrote no config hash."""
    is_oldest = _states.config_hash(old.workload) is None
    return is_oldest and old.kind == "deployments" and not _pods.restart_policy(definition)[0]


async def paths_at_risk(client: AsyncClient, old: Service, conversion: Conversion, name: str) -> list[str]:
    """Return the bind mounts and anonymous volumes whose data 0.2.0 has kept inside a service's running containers."""
    if _states.config_hash(old.workload) is not None or old.is_stopped:
        return []
    if all(container.state == "exited" or container.start_error for container in old.current):
        return []
    new = conversion.services[name][-1]
    paths = _binds.unsaved_paths(old.workload, new, conversion.shared)
    emptied = _binds.emptied_paths(old.workload, new)
    return await _unsaved.with_files(client, old, dict.fromkeys((*paths, *emptied)))
