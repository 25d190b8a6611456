"""Decides what one `up` releases, and applies it.

The release is the previous one with the selected services replaced. If nothing differs, no record is written.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace

from steersman.errors import ApiError
from steersman_cli.compose.conversion import _binds, _claims, _sharing
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.intake.intake import Intake
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import (
    _adoption,
    _agents,
    _checks,
    _classes,
    _closingports,
    _contents,
    _existingdata,
    _failure,
    _namespace,
    _podsecurity,
    _publication,
    _records,
    _removal,
    _replacements,
    _rollback,
    _schedules,
    _states,
    _steps,
    _takeover,
    _unsaved,
)
from steersman_cli.compose.releases._applying import Application
from steersman_cli.compose.releases._contents import Contents
from steersman_cli.compose.releases._objects import FILE_KINDS
from steersman_cli.compose.releases._pinning import key_of
from steersman_cli.compose.releases._records import Record
from steersman_cli.compose.releases._releasing import Releaser, images_of
from steersman_cli.compose.releases._removal import VOLUMES
from steersman_cli.compose.releases._scope import Scope
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError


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


class Up:
    """One `up`, `start` or `restart`, or the start of the dependencies of `run`."""

    def __init__(
        self,
        releaser: Releaser,
        conversion: Conversion,
        project: Project,
        wanted: Sequence[str],
        options: UpOptions,
        existing: dict[str, Service],
    ) -> None:
        self._releaser = releaser
        self._target = releaser.target
        self._history = releaser.history
        self._conversion = conversion
        self._project = project
        self._options = options
        self._existing = existing
        self._named = project.with_steps(wanted) or conversion.order
        self._order = [
            name for name in project.with_dependencies(self._named) if name in self._named or not options.no_deps
        ]
        self._unrecorded = _takeover.unrecorded(existing)
        # `run` takes no project over, because that would replace all its containers.
        self._keeps = options.no_recreate or (options.only_dependencies and bool(self._unrecorded))
        started = [name for name in self._order if not (options.only_dependencies and name in self._named)]
        unneeded = {step for name in existing if self._keeps for step in project.steps(name)}
        self._started = [name for name in started if name not in unneeded]
        self._kept = [name for name in self._started if self._keeps and name in existing]
        self._released = [name for name in self._started if name not in self._kept]
        gone = existing.keys() - project.all_services.keys()
        dropped_steps = gone.intersection(_steps.of_services(self._released, existing))
        self._orphans = sorted(gone - set(_steps.of_services(project.all_services, existing)))
        self._leaving = sorted(gone if options.remove_orphans else dropped_steps)
        self._intake = Intake(self._target.client, project, conversion, self._target.say)

    async def run(self, timeout_s: float) -> None:
        """Raises StartError and ApiError."""
        await self._check()
        taken_over = await self._announce_takeover()
        await self._add_storage()
        if self._orphans and not self._options.remove_orphans:
            self._target.say(
                f"Warning: found orphan services that are no longer in the file: {', '.join(self._orphans)}. "
                "Remove them with --remove-orphans"
            )
        if self._released or self._leaving or self._options.only_dependencies:
            await _takeover.add_addresses(self._target, self._conversion, self._unrecorded)
        if self._released or self._leaving:
            await self._release(taken_over, timeout_s)
            return
        contents = self._with_kept(_contents.of_conversion(self._conversion, self._project, self._kept))
        application = Application(self._target, contents, self._scope(), self._existing)
        if self._options.only_dependencies:  # the container of `run` may be the first on a network
            await application.add_networks()
        await application.start(timeout_s)

    async def _check(self) -> None:
        target, conversion, options, existing = self._target, self._conversion, self._options, self._existing
        if problem := _sharing.missing_owner(self._project, self._order, _states.not_stopped(existing)):
            raise StartError(problem)
        if options.only_dependencies:
            _schedules.check_run(self._project, self._named)
        renewed = self._named if options.renew_anonymous_volumes else ()
        forced = {*(self._named if options.force_recreate else renewed), *self._unrecorded}
        names = _replacements.replaced(
            conversion, self._project, self._started, existing, forced=forced, no_recreate=self._keeps
        )
        await _checks.unsaved_data(target.client, conversion, {name: existing[name] for name in names}, renewed)
        documents = [document for name in self._order for document in reversed(conversion.services[name])]
        _checks.owners(target, documents, existing)
        await _schedules.check(target, [conversion.services[name][-1] for name in self._released], existing)
        await _classes.check(target, conversion.shared)
        await _adoption.check(target, conversion)
        await _agents.check(target.client, conversion, self._released)
        await _podsecurity.check(
            target.client, conversion, [name for name in self._started if name in names or name not in existing]
        )
        await _closingports.check(target.client, conversion, self._released, target.objects.live, existing)
        await _existingdata.check(self._intake, conversion, self._order, existing)
        conversion = replace(conversion, shared=(*conversion.shared, *self._intake.external_claims))
        mounting = [name for name in self._started if name not in self._kept or existing[name].kind == "jobs"]
        for name in mounting:
            await _checks.mounts(target.client, conversion, name, target.namespace)
        await _checks.create_sources(conversion, mounting)

    async def _announce_takeover(self) -> list[str]:
        """Return the services of an earlier version whose containers are replaced now."""
        if self._keeps or not self._unrecorded:
            return []
        say = self._target.say
        others = {
            name: self._existing[name] for name in self._unrecorded if name not in (*self._started, *self._leaving)
        }
        risks = await _unsaved.at_risk(self._target.client, others)
        for name, paths in risks.items():
            say(f"Warning: {_unsaved.warning(others[name], paths)}")
        # Only the file says where the containers of 0.2.0 have data.
        unknown = [name for name, service in others.items() if _states.config_hash(service.workload) is None]
        names = [name for name in self._unrecorded if name not in (*risks, *unknown, *self._leaving)]
        if names:
            say(
                f"An earlier version of steer has started project {self._project.name}. This `up` replaces each "
                f"container once, and keeps the data in volumes: {', '.join(names)}"
            )
        for name in set(names).intersection(self._started):
            if _takeover.loses_restarts(self._existing[name], self._project.services[name]):
                say(
                    f"Warning: service {name} is no longer restarted when it exits, as with Docker. "
                    "Add `restart: unless-stopped` to keep restarting it"
                )
        return names

    async def _release(self, taken_over: Sequence[str], timeout_s: float) -> None:
        target, history = self._target, self._history
        before = await _takeover.baseline(target, history, self._conversion, self._project, self._existing)
        is_recorded = history.current is not None and before.is_same(history.current.contents)
        if before.services and not is_recorded and (self._unrecorded or history.current is None):
            await self._releaser.record_found(before, self._existing)
        destination = None
        if history.current is not None and before.services:
            stopped = await _rollback.stopped_services(target, self._existing)
            destination = _rollback.Destination(history.current, before, stopped)
        contents = _contents.of_conversion(self._conversion, self._project, self._released)
        contents = contents.with_others(before, before.services.keys() - {*self._released, *self._leaving})
        scope = self._release_scope(contents, before, taken_over)
        if self._options.renew_anonymous_volumes:
            await self._renew_anonymous_volumes()
        self._report_left_overs(before)
        record = await self._record(contents)
        application = Application(target, self._with_kept(contents), scope, self._existing)
        try:
            await self._releaser.apply(record, application, timeout_s)
        except (StartError, ApiError) as error:
            if record is None:
                raise
            lines = await _failure.handle(self._releaser, record, application, destination, error, timeout_s)
            raise StartError("\n".join(lines)) from None
        except asyncio.CancelledError:
            if record is not None and destination is not None:
                target.say(
                    f"Warning: release {record.number} stays unchecked, and may run in part. Repeat `up`, or go back "
                    f"with `{_rollback.command(target)}`"
                )
            raise
        if record is not None:
            await self._releaser.point_tags({name: record.summary.images[name] for name in self._released})
        await self._releaser.finish(application, timeout_s)
        if record is not None:
            await self._releaser.tidy(needed=set(map(key_of, self._conversion.shared)))
        if not self._keeps:  # at every `up`, because the one that took the project over may have been killed
            await _takeover.delete_remains(target, application.existing)

    def _report_left_overs(self, before: Contents) -> None:
        """Name the services that an unfinished release has changed, and that this `up` leaves alone."""
        for name, service in sorted(self._existing.items()):
            if name in (*self._released, *self._leaving) or service.kind == "jobs":
                continue
            if name in before.services and before.services[name].is_run_by(service):
                continue
            for record in reversed(self._history.unfinished):
                if name in record.contents.services and record.contents.services[name].is_run_by(service):
                    self._target.say(
                        f"Warning: service {name} still runs release {record.number}, which has not succeeded. "
                        "Run `up` without the names of services to release it too"
                    )
                    break

    def _scope(self) -> Scope:
        annotations = {_states.FILES: ",".join(str(file.absolute()) for file in self._project.files)}
        return Scope(
            started=self._started,
            kept=self._kept,
            forced=self._named if self._options.force_recreate else (),
            awaited=self._started if self._options.wait else (),
            routed=self._released,
            leaving=self._leaving,
            annotations=annotations | self._confirmation(),
            quiet=self._options.quiet,
        )

    def _release_scope(self, contents: Contents, before: Contents, taken_over: Sequence[str]) -> Scope:
        plans, existing = contents.services, self._existing
        watched = [name for name in self._released if plans[name].rolls_back and self._is_new(name, contents, before)]
        scope = self._scope()
        scope = replace(
            scope,
            on_trial=[name for name in watched if not plans[name].is_job],
            awaited=list(dict.fromkeys((*scope.awaited, *watched))),
            is_first=not before.services,
        )
        if not taken_over:
            return scope
        others = [name for name in taken_over if name not in self._started]
        started = [*self._started, *others]
        running = [name for name in taken_over if _unsaved.running_pods(existing[name])]
        return replace(
            scope,
            started=started,
            stopped=[name for name in others if existing[name].is_stopped],
            order=_takeover.dependents_first(contents, started, running),
        )

    def _is_new(self, name: str, contents: Contents, before: Contents) -> bool:
        """Whether a service gets a configuration that has not proved good yet."""
        old = before.services.get(name)
        if old is None or name in self._unrecorded:
            return True
        return _states.config_hash(old.workload) != _states.config_hash(contents.services[name].workload)

    def _with_kept(self, contents: Contents) -> Contents:
        """Add the services that keep their configuration. A Job runs again as the current release has it."""
        converted = _contents.of_conversion(self._conversion, self._project, self._kept).services
        recorded = self._history.current.contents.services if self._history.current else {}
        plans = dict(contents.services)
        for name in self._kept:
            is_recorded = (
                name in recorded and recorded[name].is_job and not _takeover.is_unrecorded(self._existing[name])
            )
            plans[name] = recorded[name] if is_recorded else converted[name]
        return Contents(services=plans, policies=contents.policies, dns_groups=contents.dns_groups)

    async def _record(self, contents: Contents) -> Record | None:
        """Write the release as pending, unless it is the current one, and runs."""
        current, existing = self._history.current, self._existing
        if current is not None and not self._history.unfinished and contents.is_same(current.contents):
            plans = {name: contents.services[name] for name in self._released if not self._project.is_step(name)}
            is_running = all(name in existing and plan.is_run_by(existing[name]) for name, plan in plans.items())
            if is_running and not set(self._unrecorded).intersection(plans):
                return None
        files = self._project.files
        commit = await asyncio.to_thread(_records.commit_of, files[0].absolute().parent) if files else {}
        record = await self._releaser.begin(contents, images_of(contents, existing), **commit)
        if not self._options.quiet:
            self._target.say(f"Starting {record}{f', in place of {current}' if current else ''}")
        return record

    def _confirmation(self) -> dict[str, str]:
        """Return the annotation by which workloads and claims record that their project may publish hosts."""
        return {_publication.CONFIRMED: "true"} if self._conversion.publish else {}

    async def _add_storage(self) -> None:
        """Create the namespace, the files and the claims."""
        target = self._target
        if not self._existing:
            await _namespace.ensure(target.client, target.namespace, target.project)
        await _existingdata.bring(self._intake)
        # Give up the claims that are now external, so that no `down` deletes them, whichever file it reads.
        if any((volume or {}).get("external") for volume in (self._project.document.get("volumes") or {}).values()):
            known = await target.remover.claims(self._existing)
            for name in _removal.external_claims(known, self._project) & known.existing.keys():
                if _claims.project_of(known.existing[name]) == target.project:
                    patch = {"metadata": {"labels": {_claims.PROJECT: None}}}
                    await target.client.patch(VOLUMES, name, patch, target.namespace)
        await _adoption.adopt(target, self._conversion, self._confirmation())
        for document in self._conversion.shared:
            if document["kind"] in FILE_KINDS:
                await target.objects.add_file(document)
            elif document["kind"] != "NetworkPolicy":
                await target.objects.add_claim(_contents.annotated(document, self._confirmation()))

    async def _renew_anonymous_volumes(self) -> None:
        target, names = self._target, self._named
        claims = {claim for name in names for claim in _binds.anonymous_claims(self._conversion.shared, name)}
        users = {name for name, service in self._existing.items() if claims & _removal.claims_of([service.workload])}
        if others := sorted(users - set(names)):
            raise StartError(f"cannot renew anonymous volumes that other services use: also name {', '.join(others)}")
        # As with Docker, renewing implies new containers. The services keep their addresses.
        for service in (await target.remover.stop(names, None, restarting=True)).values():
            await target.remover.delete(service.kind, service.name, wait=True)
        for claim in claims:
            await target.remover.delete(VOLUMES, claim, wait=True)
            target.objects.live.pop(("PersistentVolumeClaim", claim), None)
        await self._add_storage()
        self._existing = await target.remover.services()
