"""Stops and removes a project's services, and deletes what they no longer need.

`down --volumes` keeps claims that the project did not create. With the name of a service, it deletes only the volumes
that no other service mounts, and the other services keep running.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator
from functools import partial
from typing import Any, Final

from steersman.client import AsyncClient
from steersman.config import ClusterConfig
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_cli import sleeping
from steersman_cli.compose.conversion import _binds, _hosts, _ingresses
from steersman_cli.compose.conversion._claims import (
    MANAGED_BY,
    PROJECT,
    SERVICE,
    VOLUME,
    Claims,
    is_implicit,
    project_of,
    volumes_of,
)
from steersman_cli.compose.conversion._colocation import placement_claims
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _claimdeletion, _images, _ownership, _states
from steersman_cli.compose.releases._inspection import INSPECTS
from steersman_cli.compose.releases._states import POLL_S, STOPPED, Service
from steersman_common import scaledtozero
from steersman_common.notfound import ignoring, or_none
from steersman_common.pods import composereleases, exits
from steersman_common.text.shell import shell_command
from steersman_storage.updates import update_object

MANAGER_NAME: Final = "steer-compose"  # the label MANAGED_BY of a namespace that a project created
IN_EVERY_NAMESPACE: Final = frozenset(("serviceaccount/default", "configmap/kube-root-ca.crt"))
VOLUMES: Final = "persistentvolumeclaims"
INGRESSES: Final = "ingresses"
FILES: Final = ("configmaps", "secrets")
PARTS: Final = (INGRESSES, "services", "networkpolicies")  # what a service has besides its workload
REVISIONS: Final = ("replicasets", "controllerrevisions")
REPLICAS: Final = "compose.steersman.io/replicas"  # annotation of a stopped Deployment: the replicas to restore


class Remover:
    """Stops and removes the services of one Compose project in one namespace.

    `say` gets warnings and notes. Unless `quiet` is set, it also gets a line for each removed service and claim.
    `cluster` leads to the registry. Without it, the namespace's images are unknown, so the namespace is never deleted.
    """

    def __init__(
        self,
        client: AsyncClient,
        project: str,
        namespace: str,
        say: Callable[[str], None],
        *,
        quiet: bool = False,
        cluster: ClusterConfig | None = None,
    ) -> None:
        self._client = client
        self._project = project
        self._namespace = namespace
        self._say = say
        self._cluster = cluster
        self._progress: Callable[[str], None] = (lambda _: None) if quiet else say

    async def labelled(self, kind: str) -> list[Document]:
        return list((await self._client.list(kind, self._namespace, labels=f"{PROJECT}={self._project}")).items)

    async def objects(self, kind: str) -> list[Document]:
        """Return the objects that `up` has made, of one of the kinds in PARTS and FILES."""
        with ignoring(*(["Forbidden"] if kind == INGRESSES else [])):  # earlier versions needed no such permission
            return list(filter(_ownership.is_own, await self.labelled(kind)))
        return []

    async def services(self) -> dict[str, Service]:
        return await _states.services(self._client, self._namespace, self._project)

    async def claims(self, services: dict[str, Service] | None = None) -> Claims:
        """Return the namespace's claims. Pass the project's `services` if you have them."""
        services = await self.services() if services is None else services
        mounted = claims_of(service.workload for service in services.values())
        return Claims(self._project, (await self._client.list(VOLUMES, self._namespace)).items, mounted)

    async def delete(self, kind: str, name: str, *, wait: bool = False, grace: int | None = None) -> None:
        """Delete an object if it exists. With `wait`, return when it and its pods are gone."""
        with ignoring("NotFound"):
            propagation: Any = "Foreground" if wait else "Background"
            result = await self._client.delete(kind, name, self._namespace, propagation=propagation, grace=grace)
            for warning in result.warnings:
                self._say(f"Warning: {warning}")
        if wait:
            await self._await_deletion(kind, name)

    async def _await_deletion(self, kind: str, name: str) -> None:
        while (await self._client.list(kind, self._namespace, fields=f"metadata.name={name}")).items:
            if not await self._client.pause(POLL_S):
                return  # in a simulation, nothing changes any more

    async def halt(self, service: Service, grace: int | None = None, *, restarting: bool = False) -> None:
        """Stop a service's containers, and wait until they are gone. `grace` replaces `stop_grace_period`.

        If the service is `restarting`, requests keep waiting for it.
        """
        if service.kind == "jobs" and all(container.pod.finished for container in service.containers):
            return
        patches: dict[str, Document] = {
            "jobs": {"spec": {"suspend": True}},
            "daemonsets": {"spec": {"template": {"spec": {"nodeSelector": {STOPPED: "true"}}}}},
        }
        if service.kind == "deployments":
            change = partial(_scale_to_zero, restarting=restarting)
            await update_object(self._client, service.kind, service.name, self._namespace, change)
        elif not service.is_stopped:
            await self._client.patch(service.kind, service.name, patches[service.kind], self._namespace)
        labels = f"{PROJECT}={self._project},{SERVICE}={_states.service_of(service.workload)}"
        while pods := [
            pod for pod in (await self._client.list(Pod, self._namespace, labels=labels)).items if not pod.finished
        ]:
            if grace is not None:
                for pod in pods:
                    # A grace period of 0 would remove the pod before its container has stopped.
                    if pod.deleting and (pod.metadata.deletion_grace_period_seconds or 0) > max(1, grace or 0):
                        await self.delete("pods", pod.name, grace=max(1, grace or 0))
            if not await self._client.pause(POLL_S):
                return  # in a simulation, nothing changes any more

    async def resume(self, service: Service, replicas: int | None = 1) -> None:
        """Undo `halt`. `replicas` is for a Deployment that was scaled to zero in another way."""
        await self.forget_exits(service)
        before = service.workload["metadata"].get("annotations", {}).get(REPLICAS)
        specs: dict[str, Document] = {
            "deployments": {"replicas": int(before) if before else replicas},
            "jobs": {"suspend": False},
            "daemonsets": {"template": {"spec": {"nodeSelector": None}}},
        }
        await self._client.patch(service.kind, service.name, {"spec": specs[service.kind]}, self._namespace)

    async def rerun_exited(self, service: Service) -> bool:
        """Replace the containers that have exited or cannot start. Return whether there were any."""
        stuck = [container for container in service.current if container.state == "exited" or container.start_error]
        await asyncio.gather(*(self.delete("pods", container.pod.name, wait=True) for container in stuck))
        if stuck or service.exited:
            await self.forget_exits(service)
        return bool(stuck or service.exited)

    async def forget_exits(self, service: Service) -> None:
        """Let a Deployment replace the pods whose containers had exited. Delete those pods first."""
        for replica_set in await _states.sets_with_exits(self._client, self._namespace, self._project):
            if _states.service_of(replica_set) == _states.service_of(service.workload):
                with ignoring("NotFound"):
                    await self._client.patch(
                        "replicasets", replica_set["metadata"]["name"], exits.patch({}), self._namespace
                    )

    async def delete_revisions(self, services: Iterable[Service], is_obsolete: Callable[[Document], bool]) -> None:
        """Delete some of the earlier pod templates of services. One that should still have pods stays."""
        owners = {service.workload["metadata"]["uid"] for service in services}
        for kind in REVISIONS:
            with ignoring("Forbidden"):
                for revision in await self.labelled(kind):
                    metadata = revision["metadata"]
                    is_owned = any(owner["uid"] in owners for owner in metadata.get("ownerReferences", ()))
                    if is_owned and not revision.get("spec", {}).get("replicas") and is_obsolete(revision):
                        await self.delete(kind, metadata["name"])

    async def stop(
        self, names: Collection[str], project: Project | None, grace: int | None = None, *, restarting: bool = False
    ) -> dict[str, Service]:
        """Stop services, each before its dependencies. Return the services that exist."""
        existing = await self._existing(names)
        if not restarting:
            for service in existing.values():
                if service.kind == "deployments":
                    await sleeping.prevent_wake(self._client, "Deployment", service.name, self._namespace, self._say)
        for wave in _waves(existing, project):
            await asyncio.gather(*(self.halt(existing[name], grace, restarting=restarting) for name in wave))
        return existing

    async def _existing(self, names: Collection[str]) -> dict[str, Service]:
        return {name: service for name, service in (await self.services()).items() if name in names}

    async def remove(self, names: Collection[str], project: Project | None, grace: int | None = None) -> list[Service]:
        """Stop Compose services, and delete their workloads and their other objects."""
        removed = await self._existing(names)
        for wave in _waves(removed, project):
            await asyncio.gather(*(self.halt(removed[name], grace) for name in wave))
        await asyncio.gather(*(self.delete(service.kind, service.name, wait=True) for service in removed.values()))
        for ingress in await self.objects(INGRESSES):
            await self._withdraw(_ownership.applied(ingress), removed)
        for kind in PARTS:
            for document in await self.objects(kind):
                if _ownership.service_of(document) in removed:
                    await self.delete(kind, document["metadata"]["name"])
        for service in removed.values():
            self._progress(f"{service.workload['kind'].lower()}/{service.name} removed")
        return list(removed.values())

    async def _withdraw(self, ingress: Document, services: Collection[str]) -> None:
        """Take some services' paths out of a host. Its other paths stay, with all its restrictions."""
        routes = _ingresses.routes(ingress)
        kept = [(service, path) for service, path in routes if service not in services]
        if rest := _ingresses.with_routes(ingress, kept):
            if kept != routes:
                await self._client.apply([rest], namespace=self._namespace, check=True)
        elif routes:
            await self.delete(INGRESSES, ingress["metadata"]["name"])
            self._say(f"https://{_hosts.host_of(ingress)} is no longer public")

    async def down(
        self, names: Collection[str], project: Project | None, *, volumes: bool, whole: bool, grace: int | None
    ) -> bool:
        """Remove services, and with `whole` the project's shared objects. Return whether a service or claim was
        deleted.
        """
        known = await self.claims()
        removed = await self.remove(names, project, grace)
        for container in await _states.containers(self._client, self._namespace, self._project):
            if whole and container.is_one_off:
                await self.delete("pods", container.pod.name, wait=True)
        if whole:  # an interrupted `up` may have left such a pod
            for pod in (await self._client.list(Pod, self._namespace, labels=f"{INSPECTS}={self._project}")).items:
                await self.delete("pods", pod.name, wait=True)
        remaining = list((await self.services()).values())
        released = _used_claims(service.workload for service in removed) | _named_claims(known, project, names)
        candidates = {name for name in known.existing if whole or name in released}
        in_use = _used_claims(service.workload for service in remaining)
        if volumes:
            for name in sorted(candidates & in_use):
                self._say(f"the claim {name} was kept, because another service mounts it")
        deleted = await self._delete_claims(known, candidates - in_use, project, volumes=volumes)
        if whole and not remaining:
            for kind in (*PARTS, *FILES):
                for document in await self.objects(kind):
                    await self.delete(kind, document["metadata"]["name"])
            await self._delete_records()
            await self._drop_namespace()
        return bool(removed) or deleted

    async def _delete_records(self) -> None:
        """Delete the records of the releases, whose files are gone, and the tags that keep their images."""
        labels = composereleases.selector(self._project)
        records = (await self._client.list("configmaps", self._namespace, labels=labels)).items
        if records and self._cluster is not None:
            await asyncio.to_thread(_images.prune, self._cluster, self._project, [])
        for record in records:
            await self.delete("configmaps", record["metadata"]["name"])

    async def _delete_claims(
        self, known: Claims, candidates: Collection[str], project: Project | None, *, volumes: bool
    ) -> bool:
        """Delete those of the candidates that belong to this project alone. Return whether there were any."""
        declared = (project.document.get("volumes") or {}) if project else {}
        in_file = {known.of_volume(key, volume) for key, volume in declared.items()}
        deleted = False
        for name in sorted(set(candidates) - external_claims(known, project)):
            claim = known.existing[name]
            annotations, is_own = claim["metadata"].get("annotations", {}), project_of(claim) == self._project
            # Docker never deletes the directory of a bind mount, and never reuses a removed container's anonymous volume.
            deletable = (volumes and _binds.BIND_SOURCE not in annotations) or _binds.DISPOSABLE in annotations
            if not deletable and is_own and _binds.OF_IMAGE in annotations:
                await self._retire(claim)
            if not deletable or not (is_own or name in in_file):
                continue
            if not is_own:
                reason = "this project did not create it"
            elif project and name not in in_file and not is_implicit(claim):
                reason = "no enabled service in the file mounts it"
            else:
                reason = await self._other_use(claim)
            if reason:
                command = shell_command("steer delete pvc {}", name, namespace=self._namespace)
                self._say(f"Warning: the claim {name} was kept, because {reason}. `{command}` deletes it")
            else:
                await self._delete_claim(claim)
                deleted = True
        return deleted

    async def _delete_claim(self, claim: Document) -> None:
        name = claim["metadata"]["name"]
        await self.delete(VOLUMES, name)
        await _claimdeletion.release(self._client, claim)
        await self._await_deletion(VOLUMES, name)
        if name in claims_of(service.workload for service in (await self.services()).values()):
            await self._client.create(_claimdeletion.empty_copy(claim), namespace=self._namespace)
            self._progress(f"persistentvolumeclaim/{name} removed, and created again without data")
        else:
            self._progress(f"persistentvolumeclaim/{name} removed")

    async def _retire(self, claim: Document) -> None:
        """Keep the claim of an image's VOLUME, but give the next container a new one, as Docker does."""
        metadata = claim["metadata"]
        name, path = metadata["name"], metadata["annotations"][_binds.ANONYMOUS]
        annotations = {VOLUME: metadata["uid"], _binds.OF_IMAGE: None, _binds.ANONYMOUS_OF: None}
        await self._client.patch(VOLUMES, name, {"metadata": {"annotations": annotations}}, self._namespace)
        self._say(
            f"the claim {name} keeps the data of {path}. As with Docker, the next `up` starts without it: to use it "
            f"again, mount a volume with `external: true` and `name: {name}`"
        )

    async def _other_use(self, claim: Document) -> str:
        """Say who else needs a claim, or return ""."""
        name = claim["metadata"]["name"]
        for kind in _states.WORKLOADS:
            for workload in await self._client.list(kind, self._namespace):
                if name in _used_claims([workload]):
                    return f"{workload['kind'].lower()}/{workload['metadata']['name']} uses it"
        for pod in await self._client.list(Pod, self._namespace):
            if _claimdeletion.is_user(pod, name) and not pod.deleting:
                return f"pod/{pod.name} uses it"
        return "another project shares it" if len(volumes_of(claim)) > 1 else ""

    async def _drop_namespace(self) -> None:
        """Delete the namespace if Compose created it and it has nothing left, not even an image."""
        if (namespace := await or_none(self._client.get("namespaces", self._namespace))) is None:
            return
        labels = namespace["metadata"].get("labels", {})
        if labels.get(MANAGED_BY) != MANAGER_NAME:
            return
        claims = [claim["metadata"] for claim in (await self._client.list(VOLUMES, self._namespace)).items]
        claims = [claim for claim in claims if "deletionTimestamp" not in claim]
        binds = [claim["name"] for claim in claims if _binds.BIND_SOURCE in claim.get("annotations", {})]
        if volume_claims := [claim["name"] for claim in claims if claim["name"] not in binds]:
            self._say(f"volumes were kept: {', '.join(volume_claims)}; `down --volumes` deletes the project's own")
        if binds:
            self._say(
                f"the data of bind mounts was kept; "
                f"`{shell_command('steer delete pvc {}', binds, namespace=self._namespace)}` deletes it"
            )
        if claims or self._cluster is None or (await self._client.list(Pod, self._namespace, limit=1)).items:
            return
        try:
            others = await self._other_objects()
            images = await asyncio.to_thread(_images.names, self._cluster)
        except ApiError as error:
            self._say(f"namespace/{self._namespace} was kept, because its objects cannot be listed: {error.message}")
            return
        if others:
            self._say(f"namespace/{self._namespace} was kept, because it has other objects: {', '.join(others)}")
        elif images:
            delete = shell_command("steer delete namespace {}", self._namespace)
            self._say(
                f"namespace/{self._namespace} was kept with its images: {', '.join(images)}; `{delete}` deletes them"
            )
        else:
            await self._client.delete("namespaces", self._namespace)

    async def _other_objects(self) -> list[str]:
        """Return the names of the objects that are left in the namespace, except those of controllers."""
        names = set()
        for kind in await self._client.kinds():
            if (
                kind.namespaced
                and not kind.stored_as
                and kind.kind != "Event"
                and {"list", "create"} <= set(kind.verbs)
            ):
                # Endpoints have their Service's labels and no owner, and are deleted a moment after it.
                labels = f"{PROJECT}!={self._project}" if kind.kind == "Endpoints" else ""
                documents = await self._client.list(f"{kind.api_version}/{kind.kind}", self._namespace, labels=labels)
                for metadata in (document["metadata"] for document in documents):
                    if not metadata.get("ownerReferences") and "deletionTimestamp" not in metadata:
                        names.add(f"{kind.kind.lower()}/{metadata['name']}")
        return sorted(names - IN_EVERY_NAMESPACE - {f"lease/{composereleases.lock_name(self._project)}"})


def external_claims(known: Claims, project: Project | None) -> set[str]:
    declared = (project.document.get("volumes") or {}) if project else {}
    return {known.of_volume(key, volume) for key, volume in declared.items() if (volume or {}).get("external")}


def claims_of(workloads: Iterable[Document]) -> set[str]:
    """Return the claims that the workloads name, also if only for their placement."""
    volumes = (volume for workload in workloads for volume in workload["spec"]["template"]["spec"].get("volumes", ()))
    return {volume["persistentVolumeClaim"]["claimName"] for volume in volumes if "persistentVolumeClaim" in volume}


def _used_claims(workloads: Iterable[Document]) -> set[str]:
    used = set()
    for workload in workloads:
        used |= claims_of([workload]) - placement_claims(workload["spec"]["template"]["spec"])
    return used


def _named_claims(known: Claims, project: Project | None, services: Iterable[str]) -> set[str]:
    """Return the claims of the named volumes that the file gives to services, which may have been removed earlier."""
    if project is None:
        return set()
    declared = project.document.get("volumes") or {}
    claims = set()
    for name in services:
        for mount in project.services.get(name, {}).get("volumes") or ():
            if mount["type"] == "volume" and mount.get("source") in declared:
                claims.add(known.of_volume(mount["source"], declared[mount["source"]]))
    return claims


def _waves(names: Iterable[str], project: Project | None) -> Iterator[list[str]]:
    """Groups of services that can stop together, because none of the remaining services depends on them."""
    remaining = set(names)
    while remaining:
        needed = {other for name in remaining for other in project.dependencies(name)} if project else set()
        yield sorted(remaining - needed)
        remaining &= needed


def _scale_to_zero(deployment: Document, *, restarting: bool) -> None:
    """Stop a Deployment, and record its replicas for `resume`."""
    metadata = deployment["metadata"]
    if not restarting:
        metadata.get("annotations", {}).pop(scaledtozero.RESTARTING, None)
    if replicas := deployment["spec"].get("replicas"):
        annotations = metadata.setdefault("annotations", {})
        annotations[REPLICAS] = str(replicas)
        if restarting:
            annotations[scaledtozero.RESTARTING] = str(metadata.get("generation", 0) + 1)
        deployment["spec"]["replicas"] = 0
