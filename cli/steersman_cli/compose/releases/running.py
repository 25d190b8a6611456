"""Starts a converted project in dependency order, waits for it, and removes it."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.compose.conversion import _binds, _claims, _imagevolumes, _sharing, networking
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import (
    _legacy,
    _namespace,
    _publication,
    _removal,
    _replacements,
    _rollback,
    _states,
    _unsaved,
    _waiting,
)
from steersman_cli.compose.releases._removal import VOLUMES
from steersman_cli.compose.releases._states import POLL_S
from steersman_cli.compose.releases._waiting import StartError
from steersman_common import notfound
from steersman_common.annotations import DNS_GROUP
from steersman_common.backups import savedobjects
from steersman_common.pods import compose, exits
from steersman_common.settings import STRICT_COMPOSE
from steersman_common.text import shell

Say = Callable[[str], None]

# Kinds that a project may have, besides its volumes.
KINDS: Final = (*_states.WORKLOADS, "services", "networkpolicies", "configmaps", "secrets")
FAILURE_REASONS: Final = (*_states.CANNOT_START, "CrashLoopBackOff")
START_TIMEOUT_S: Final = 300.0  # for commands without --wait-timeout; it includes pulling images


@dataclass(frozen=True, slots=True)
class UpOptions:
    """The flags of `docker compose up`.

    Attributes:
        wait: return only when the services are healthy, not as soon as they have started.
        only_dependencies: start what the named services depend on, but not these services.
        quiet: do not report each service that starts.
    """

    wait: bool = True
    no_deps: bool = False
    force_recreate: bool = False
    no_recreate: bool = False
    renew_anonymous_volumes: bool = False
    remove_orphans: bool = False
    only_dependencies: bool = False
    quiet: bool = False


class ProjectRunner:
    """Starts and removes one Compose project in one namespace."""

    def __init__(self, client: AsyncClient, project: str, namespace: str, say: Say) -> None:
        self._client = client
        self._project = project
        self._namespace = namespace
        self._say = say
        self._remover = _removal.Remover(client, project, namespace, say)
        self._waiter = _waiting.Waiter(self._remover, namespace, say)

    async def up(
        self,
        conversion: Conversion,
        project: Project,
        wanted: Sequence[str],
        timeout_s: float,
        options: UpOptions = UpOptions(),
    ) -> None:
        """Create everything, each service once its dependencies are met. Raises ApiError, StartError."""
        named = wanted or conversion.order
        order = [name for name in project.with_dependencies(named) if name in named or not options.no_deps]
        existing = await self._remover.services()
        if problem := _sharing.missing_owner(project, order, _states.not_stopped(existing)):
            raise StartError(problem)
        legacy = [
            name
            for name in order
            if name in existing
            and _states.config_hash(existing[name].workload) is None
            and not (options.only_dependencies and name in named)
        ]
        retained = {name for name in legacy if await self._keeps_legacy(conversion, name, existing[name], options)}
        started = [name for name in order if not (options.only_dependencies and name in named)]
        await self._check_unsaved(conversion, project, started, named, existing, options)
        if not options.no_recreate:
            for name in legacy:
                if _legacy.loses_restarts(existing[name].workload, project.services[name]):
                    self._say(
                        f"Warning: service {name} is no longer restarted when it exits, as with Docker. "
                        "Add `restart: unless-stopped` to keep restarting it"
                    )
        await self._check_owners(
            [*conversion.shared, *(item for name in order for item in conversion.services[name])], existing
        )
        await _namespace.ensure(self._client, self._namespace, self._project)
        await self._release_external_claims(project)
        await self._join_shared_networks(project)
        await self._handle_orphans(existing.keys() - project.all_services.keys(), remove=options.remove_orphans)
        if options.renew_anonymous_volumes:
            await self._drop_anonymous_volumes(conversion, named)
            existing = await self._remover.services()
        await self._keep_ports_open(conversion, existing)
        await self._apply(_with_confirmation(document, conversion) for document in conversion.shared)
        await self._remover.prune([None], conversion.shared)
        release = _rollback.Release(self._client, self._remover, self._waiter, self._namespace, self._say)
        if not options.no_recreate:
            await release.begin({name: project.services[name] for name in started}, existing)
        try:
            async with self._waiter.deadline(timeout_s):
                await self._start_in_order(release, conversion, project, order, named, retained, existing, options)
                awaited = order if options.wait else release.trials
                await self._waiter.wait(
                    {name: _waiting.COMPLETED if _is_awaited(project, name) else _waiting.HEALTHY for name in awaited}
                )
            await release.monitor(timeout_s)
        except (StartError, ApiError) as error:
            if lines := await release.fail(error, timeout_s):
                raise StartError("\n".join(lines)) from None
            raise
        except asyncio.CancelledError:
            for name in release.trials:
                self._say(f"Warning: the new release of service {name} stays unchecked. Repeat `up` to check it")
            raise
        await release.accept()
        if not wanted and not options.no_recreate:
            await self._remover.prune_files(conversion.shared)

    async def _start_in_order(
        self,
        release: _rollback.Release,
        conversion: Conversion,
        project: Project,
        order: Sequence[str],
        named: Sequence[str],
        retained: set[str],
        existing: dict[str, _states.Service],
        options: UpOptions,
    ) -> None:
        """Start each service once its dependencies are met. `retained` services keep their containers."""
        # `pending` services wait for their dependencies, and `unconfirmed` services for their containers to start.
        # `replaced` services got new containers.
        pending, unconfirmed, replaced = list(order), set[str](), set[str]()
        while pending or unconfirmed:
            unconfirmed = {name for name in unconfirmed if not self._waiter.meets(existing, name, _waiting.STARTED)}
            for name in [name for name in pending if self._may_start(project, name, order, pending, existing)]:
                pending.remove(name)
                if options.only_dependencies and name in named:
                    continue
                if name in retained:
                    self._report_legacy(name)
                    continue
                if name in existing and replaced.intersection(project.owners(name).values()):
                    # Its container is in its owner's old namespaces.
                    await self._remover.halt(existing[name], restarting=True)
                    existing = await self._remover.services()
                restart = any(
                    dependency.get("restart") and other in replaced
                    for other, dependency in project.dependencies(name).items()
                )
                force = restart or (options.force_recreate and name in named)
                if await self._start(
                    release, conversion, project, name, existing.get(name), force=force, options=options
                ):
                    replaced.add(name)
                unconfirmed.add(name)
            await asyncio.sleep(POLL_S if pending or unconfirmed else 0)
            existing = await self._remover.services()

    async def _check_unsaved(
        self,
        conversion: Conversion,
        project: Project,
        order: Sequence[str],
        named: Sequence[str],
        existing: dict[str, _states.Service],
        options: UpOptions,
    ) -> None:
        """Raises StartError if a container would be replaced that has the only copy of the files in a VOLUME."""
        renewed = set(named) if options.renew_anonymous_volumes else set()  # the user gives up their files
        forced = named if options.force_recreate else renewed
        names = _replacements.replaced(
            conversion, project, order, existing, forced=forced, no_recreate=options.no_recreate
        )
        if risks := await _unsaved.at_risk(self._client, {name: existing[name] for name in names - renewed}):
            raise _refusal(risks)

    async def _check_owners(self, documents: Sequence[Document], existing: dict[str, _states.Service]) -> None:
        """Raises StartError if applying the documents would overwrite an object of another project.

        Earlier versions allowed that, so an alias or a file of a service that already exists only causes a warning.
        Projects share the policies of networks that have the same name.
        """
        new = {(document["kind"], document["metadata"]["name"]): document for document in documents}
        volumes = [service.workload["spec"]["template"]["spec"].get("volumes") for service in existing.values()]
        mounted = {name for field in ("name", "secretName") for name in savedobjects.field_values(volumes, field)}
        hosts = [_removal.INGRESSES] if any(kind == "Ingress" for kind, _ in new) else []
        for kind in (kind for kind in (*KINDS, *hosts) if kind != "networkpolicies"):
            for other in (await self._client.list(kind, self._namespace, labels=PROJECT)).items:
                name, owner = other["metadata"]["name"], _claims.project_of(other)
                own = new.get((other["kind"], name)) if owner != self._project else None
                if not own or all(own.get(field) == other.get(field) for field in ("spec", "data", "binaryData")):
                    continue
                clash = f"{savedobjects.display_name(other)} belongs to the project {owner}"
                remedy = "Rename it in one of the projects, or choose another namespace with -n"
                if not (own["spec"].get("selector", {}).get(SERVICE) in existing if "spec" in own else name in mounted):
                    raise StartError(f"{clash}, so nothing was changed. {remedy}")
                self._say(f"Warning: {clash} too, and is overwritten. {remedy}")

    async def _keep_ports_open(self, conversion: Conversion, existing: Iterable[str]) -> None:
        """Before a project is first isolated, admit traffic to the published ports of the services that already run."""
        documents = [document for name in existing for document in conversion.services.get(name, ())]
        if policies := [document for document in documents if document["kind"] == "NetworkPolicy"]:
            present = {policy["metadata"]["name"] for policy in await self._remover.objects("networkpolicies")}
            if missing := [policy for policy in policies if policy["metadata"]["name"] not in present]:
                await self._apply(missing)

    async def _release_external_claims(self, project: Project) -> None:
        """Give up the claims that are now external, so that no `down` deletes them, whichever file it reads."""
        known = await self._remover.claims()
        for name in _removal.external_claims(known, project) & known.existing.keys():
            if _claims.project_of(known.existing[name]) == self._project:
                await self._client.patch(VOLUMES, name, {"metadata": {"labels": {PROJECT: None}}}, self._namespace)

    async def _keeps_legacy(self, conversion: Conversion, name: str, old: _states.Service, options: UpOptions) -> bool:
        """Whether a service that 0.2.0 started keeps its containers. Raises StartError if replacing them loses data."""
        if old.is_stopped or all(container.state == "exited" or container.start_error for container in old.current):
            return False
        if options.no_recreate:
            return True
        if paths := await _legacy.paths_at_risk(self._client, old, conversion, name):
            raise _refusal({name: paths})
        return False

    def _report_legacy(self, name: str) -> None:
        self._say(
            f"Warning: service {name} keeps the container that an earlier version of steer started. Keys that the "
            "earlier version ignored, such as user names and hooks, and changed configs take effect after "
            f"`{shell.shell_command('steer compose up {}', name)}`"
        )

    def _may_start(
        self,
        project: Project,
        name: str,
        selected: Sequence[str],
        pending: Sequence[str],
        existing: dict[str, _states.Service],
    ) -> bool:
        """Whether a service's dependencies are met. Raises StartError if a required one has failed."""
        for other, dependency in project.dependencies(name).items():
            try:
                if other in pending or (
                    other in selected
                    and not self._waiter.meets(existing, other, dependency.get("condition", _waiting.STARTED))
                ):
                    return False
            except StartError as error:
                if dependency.get("required", True):
                    raise StartError(
                        f"a dependency of {name} failed: {error}", service=error.service, advice=error.advice
                    ) from None
                self._say(f"service/{name}: an optional dependency failed: {error}")
        return True

    async def _start(
        self,
        release: _rollback.Release,
        conversion: Conversion,
        project: Project,
        name: str,
        old: _states.Service | None,
        *,
        force: bool,
        options: UpOptions,
    ) -> bool:
        """Bring one service's objects up to date. Returns whether it gets new containers."""
        *others, workload = conversion.services[name]
        keep = options.no_recreate
        if keep and old is not None and old.kind != "jobs":
            await self._remover.rerun_exited(old)
            await self._resume(old, workload["spec"].get("replicas"), keep=True)
            if not options.quiet:
                self._say(f"service/{name} started")
            return old.is_stopped
        await self.check_mounts(conversion, name)
        changed = old is None or (not keep and _states.config_hash(old.workload) != _states.config_hash(workload))
        changed |= (
            old is not None and not keep and _digest_of(old.workload) != _digest_of(workload) and old.kind != "jobs"
        )
        if old is not None and "jobs" in (old.kind, f"{workload['kind'].lower()}s"):
            # A Job is immutable. A finished Job runs again, as an exited container does with Docker.
            runs = old.kind == "jobs" and old.current and all(container.state == "running" for container in old.current)
            changed = (
                changed
                or force
                or not runs
                or old.workload["spec"]["parallelism"] != workload["spec"].get("parallelism")
            )
        recorded = await release.add(name, project.services[name], workload, old)
        if old is not None and changed and not keep:
            await self._report_dropped_volumes(name, old, workload)
        if old is not None and (old.workload["kind"] != workload["kind"] or (old.kind == "jobs" and changed)):
            await self._remover.delete(old.kind, old.name, wait=True)
            old, changed = None, True
        if old is not None and force:
            await self._remover.halt(old, restarting=True)
            await self._remover.forget_exits(old)
        elif old is not None and not changed:
            changed = await self._remover.rerun_exited(old)
        await self._remover.prune([name], others)
        recorded[_states.FILES] = ",".join(str(file.absolute()) for file in project.files)
        recorded[exits.KEEP_EXITED] = "true"
        if name in conversion.image_volumes:
            recorded[_imagevolumes.RECORD] = _imagevolumes.record(conversion.image_volumes[name])
        # Serves 0.9.0: for a user who may not read kube-system, its `steer` would otherwise drop the confinement.
        recorded[STRICT_COMPOSE] = "true"
        annotated = _with_confirmation(_annotated(workload, recorded), conversion)
        await self._apply([*others, annotated] if old is None or old.kind != "jobs" else others)
        if old is not None:
            await self._resume(old, workload["spec"].get("replicas"), keep=False)
        fresh = changed or force or old is None or old.is_stopped
        replicas = workload["spec"].get("replicas")
        scaled = old is not None and old.workload["spec"].get("replicas") != replicas
        if not options.quiet:
            outcome = "started" if fresh else f"scaled to {replicas}" if scaled else "is up to date"
            self._say(f"service/{name} {outcome}")
        return fresh

    async def _report_dropped_volumes(self, name: str, old: _states.Service, new: Document) -> None:
        """Say where the data of an anonymous volume stays if the new container no longer mounts it."""
        for claim in sorted(_removal.claims_of([old.workload]) - _removal.claims_of([new])):
            document = await notfound.or_none(self._client.get(VOLUMES, claim, self._namespace))
            if document and (path := document["metadata"].get("annotations", {}).get(_binds.ANONYMOUS)):
                self._say(
                    f"Warning: service {name} no longer mounts its anonymous volume at {path}. "
                    f"The data stays in the claim {claim}"
                )

    async def _resume(self, service: _states.Service, replicas: int | None, *, keep: bool) -> None:
        """Undo `stop`. With `keep`, a Deployment gets back the replicas that it had, and otherwise the file's."""
        if service.kind == "daemonsets" or (service.kind == "deployments" and keep and service.is_stopped):
            await self._remover.resume(service, replicas)

    async def check_mounts(self, conversion: Conversion, name: str) -> None:
        """Create the missing directories of a service's bind mounts. Raises StartError if a mount is impossible."""
        if name in conversion.obstacles:
            raise StartError(f"service {name} cannot start: {conversion.obstacles[name]}")
        await asyncio.to_thread(_prepare_sources, name, conversion.sources.get(name, {}))
        shared_names = {document["metadata"]["name"] for document in conversion.shared}
        references = (
            ("persistentVolumeClaim", "claimName", VOLUMES),
            ("configMap", "name", "configmaps"),
            ("secret", "secretName", "secrets"),
        )
        for volume in conversion.services[name][-1]["spec"]["template"]["spec"].get("volumes", ()):
            for source, key, kind in references:
                if source not in volume or (external := volume[source][key]) in shared_names:
                    continue
                if not (await self._client.list(kind, self._namespace, fields=f"metadata.name={external}")).items:
                    raise StartError(
                        f"service {name} mounts the external {source} {external}, which does not exist: "
                        f"create it in the namespace {self._namespace}"
                    )

    async def _handle_orphans(self, orphans: set[str], *, remove: bool) -> None:
        if orphans and remove:
            await self._remover.remove(orphans, None)
        elif orphans:
            self._say(
                f"Warning: found orphan services that are no longer in the file: {', '.join(sorted(orphans))}. "
                "Remove them with --remove-orphans"
            )

    async def _drop_anonymous_volumes(self, conversion: Conversion, names: Sequence[str]) -> None:
        claims = {claim for name in names for claim in _binds.anonymous_claims(conversion.shared, name)}
        users = [
            name
            for name, service in (await self._remover.services()).items()
            if claims & _removal.claims_of([service.workload])
        ]
        if others := sorted(set(users) - set(names)):
            raise StartError(f"cannot renew anonymous volumes that other services use: also name {', '.join(others)}")
        await self._remover.remove(names, None)  # as with Docker, renewing implies new containers
        for claim in claims:
            await self._remover.delete(VOLUMES, claim, wait=True)

    async def _join_shared_networks(self, project: Project) -> None:
        """Add the namespace to the DNS groups of the project's shared networks."""
        networks = {key for service in project.all_services.values() for key in service.get("networks") or ()}
        groups = {DNS_GROUP + group for group in networking.dns_groups(project.document, networks).values()}
        labels = (await self._client.get("namespaces", self._namespace))["metadata"].get("labels", {})
        changes: dict[str, str | None] = dict.fromkeys(sorted(groups - labels.keys()), "true")
        if labels.get(PROJECT) == self._project:  # in anyone else's namespace, other projects may need the label
            changes |= {
                key: None for key in labels.keys() - groups if key.startswith(DNS_GROUP + networking.GROUP_PREFIX)
            }
        if not changes:
            return
        try:
            await self._client.patch("namespaces", self._namespace, {"metadata": {"labels": changes}})
        except ApiError as error:
            if error.reason != "Forbidden":
                raise
            arguments = [f"{key}={value}" if value else f"{key}-" for key, value in changes.items()]
            self._say(
                "Warning: you may not change which projects share their names with this one. Use SERVICE.PROJECT, or ask "
                f"an administrator to run `{shell.shell_command('steer label namespace {} {}', self._namespace, arguments)}`"
            )

    async def _apply(self, documents: Iterable[Document]) -> None:
        await _publication.apply(self._client, documents, self._namespace, self._say)

    # --- waiting ---

    async def ready(self, services: Sequence[str], timeout_s: float, *, ended: bool = False) -> None:
        """Wait until services are running and healthy, or with `ended` until they complete. Raises StartError."""
        async with self._waiter.deadline(timeout_s):
            await self._waiter.wait(dict.fromkeys(services, _waiting.COMPLETED if ended else _waiting.HEALTHY))

    # --- down ---

    async def down(self, *, volumes: bool) -> bool:
        """Remove the whole project, with its data if requested; return whether there was anything."""
        return await self._remover.down(await self._remover.services(), None, volumes=volumes, whole=True, grace=None)


def _refusal(risks: Mapping[str, Sequence[str]]) -> StartError:
    return StartError(
        f"{_unsaved.refusal(risks, 'Replacing')}. To start only the other services, use `up --no-recreate`"
    )


def _annotated(document: Document, annotations: Mapping[str, str]) -> Document:
    metadata = document["metadata"]
    return document | {"metadata": metadata | {"annotations": {**metadata.get("annotations", {}), **annotations}}}


def _with_confirmation(document: Document, conversion: Conversion) -> Document:
    """Record on a workload or a claim that its project may publish hosts."""
    is_marked = conversion.publish and document["kind"] in ("Deployment", "DaemonSet", "Job", "PersistentVolumeClaim")
    return _annotated(document, {_publication.CONFIRMED: "true"}) if is_marked else document


def _digest_of(workload: Document) -> str:
    return compose.image_of(workload["spec"]["template"])[1]


def _is_awaited(project: Project, name: str) -> bool:
    """Whether another service waits for this one to complete."""
    return any(
        project.dependencies(other).get(name, {}).get("condition") == _waiting.COMPLETED for other in project.services
    )


def _prepare_sources(service: str, sources: dict[str, bool]) -> None:
    """Create the missing source directories of bind mounts as the user. The node would create them as root."""
    for source, create in sources.items():
        try:
            if create and not Path(source).exists():
                Path(source).mkdir(parents=True)
            Path(source).stat()
        except PermissionError:
            continue  # the node may have the permission that this user lacks
        except OSError as error:
            raise StartError(f"service {service} cannot mount {source}: {error.strerror}") from None
