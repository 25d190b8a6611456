"""Removes a project's services, and deletes what they no longer need.

`down --volumes` keeps claims that the project did not create. With the name of a service, it deletes only the volumes
that no other service mounts, and the other services keep running.
"""

from __future__ import annotations

# Only `down` needs the client of the image registry.
__lazy_modules__ = ["steersman_cli.compose.releases"]

import asyncio
from collections.abc import Callable, Collection, Iterable
from typing import Final

from steersman.client import AsyncClient
from steersman.config import ClusterConfig
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_cli.compose.conversion import _binds, _ingresses
from steersman_cli.compose.conversion._claims import (
    MANAGED_BY,
    PROJECT,
    VOLUME,
    Claims,
    is_implicit,
    placement_claims,
    project_of,
    volumes_of,
)
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _claimdeletion, _images, _keptclaims, _ownership, _states
from steersman_cli.compose.releases._inspection import INSPECTS
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._stopping import Stopper, waves
from steersman_common.notfound import ignoring, or_none
from steersman_common.pods import composereleases
from steersman_common.pods.stopping import STOPPED_WORKLOAD
from steersman_common.text.shell import shell_command

MANAGER_NAME: Final = "steer-compose"  # the label MANAGED_BY of a namespace that a project created
IN_EVERY_NAMESPACE: Final = frozenset(("serviceaccount/default", "configmap/kube-root-ca.crt"))
VOLUMES: Final = "persistentvolumeclaims"
INGRESSES: Final = "ingresses"
FILES: Final = ("configmaps", "secrets")
PARTS: Final = (INGRESSES, "services", "networkpolicies")  # what a service has besides its workload
REVISIONS: Final = ("replicasets", "controllerrevisions")


class Remover(Stopper):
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
        super().__init__(client, project, namespace, say)
        self._cluster = cluster
        self._progress: Callable[[str], None] = (lambda _: None) if quiet else say

    async def labelled(self, kind: str) -> list[Document]:
        return list((await self._client.list(kind, self._namespace, labels=f"{PROJECT}={self._project}")).items)

    async def objects(self, kind: str) -> list[Document]:
        """Return the objects that `up` has made, of one of the kinds in PARTS and FILES."""
        with ignoring(*(["Forbidden"] if kind == INGRESSES else [])):  # earlier versions needed no such permission
            return list(filter(_ownership.is_own, await self.labelled(kind)))
        return []

    async def claims(self, services: dict[str, Service] | None = None) -> Claims:
        """Return the namespace's claims. Pass the project's `services` if you have them."""
        services = await self.services() if services is None else services
        mounted = claims_of(service.workload for service in services.values())
        return Claims(self._project, (await self._client.list(VOLUMES, self._namespace)).items, mounted)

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

    async def remove(self, names: Collection[str], project: Project | None, grace: int | None = None) -> list[Service]:
        """Stop Compose services, and delete their workloads and their other objects."""
        removed = await self.named(names)
        for wave in waves(removed, project):
            await asyncio.gather(*(self.halt(removed[name], grace) for name in wave))
        await asyncio.gather(*(self.delete(service.kind, service.name, wait=True) for service in removed.values()))
        for ingress in await self.objects(INGRESSES):
            await self._withdraw(_ownership.applied(ingress), names)
        for kind in PARTS:
            for document in await self.objects(kind):
                if _ownership.service_of(document) in names:  # also of a service whose containers `rm` has removed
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
            self._say(f"https://{_ingresses.host_of(ingress)} is no longer public")

    async def remove_containers(self, services: Collection[Service], project: Project, *, volumes: bool) -> None:
        """Delete the workloads of stopped services, and with `volumes` their anonymous volumes.

        The services keep their addresses, ports and hosts for their next containers.
        """
        known = await self.claims()
        names = {_states.service_of(service.workload) for service in services}
        for document in await self.objects("services"):
            if _ownership.service_of(document) in names:  # a Service without a workload would count as a fault
                mark = {"metadata": {"annotations": {STOPPED_WORKLOAD: "true"}}}
                await self._client.patch("services", document["metadata"]["name"], mark, self._namespace)
        await asyncio.gather(*(self.delete(service.kind, service.name, wait=True) for service in services))
        in_use = _used_claims(service.workload for service in (await self.services()).values())
        released = (_used_claims(service.workload for service in services) - in_use) & known.existing.keys()
        anonymous = [
            name for name in released if _binds.ANONYMOUS in known.existing[name]["metadata"].get("annotations", {})
        ]
        await self._delete_claims(known, anonymous, project, volumes=volumes)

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
            deletable = volumes and _binds.BIND_SOURCE not in annotations
            if not deletable and is_own and _binds.ANONYMOUS_OF in annotations:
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
        """Keep the claim of an anonymous volume, but give the next container a new one, as Docker does."""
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
        """Delete the namespace if Compose created it and it has nothing left, not even an image. Else say what stays."""
        if (namespace := await or_none(self._client.get("namespaces", self._namespace))) is None:
            return
        is_own = namespace["metadata"].get("labels", {}).get(MANAGED_BY) == MANAGER_NAME
        listed = await self._client.list(VOLUMES, self._namespace)
        claims = [claim for claim in listed if "deletionTimestamp" not in claim["metadata"]]
        kept = [claim for claim in claims if is_own or project_of(claim) == self._project]
        await _keptclaims.report(self._client, self._namespace, kept, self._say)
        if claims or not is_own:
            return
        if self._cluster is None or (await self._client.list(Pod, self._namespace, limit=1)).items:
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
