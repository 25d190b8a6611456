"""Records what one `up` replaces, and takes back the services with `failure_action: rollback` if the release fails.

Such a service is on trial from its update until it has been healthy for `update_config.monitor`. Its workload records
the last release that passed, so that an `up` after an interrupted one still knows where to go back to.

If all new containers are lost during the trial, as with their node, its time starts again. An `up` that is killed
leaves the image tags at the new images.
"""

from __future__ import annotations

import asyncio
import copy
import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from steersman._client.rollouts import WORKLOADS
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli import revisions, sleeping
from steersman_cli.compose.conversion.scheduling import rolls_back
from steersman_cli.compose.releases import _ownership, _publication, _states
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._states import POLL_S, Service
from steersman_cli.compose.releases._waiting import HEALTHY, StartError, Waiter
from steersman_common.changes import LAST_APPLIED
from steersman_common.notfound import ignoring
from steersman_common.pods import compose
from steersman_common.text.durations import parse_duration
from steersman_common.text.shell import shell_command
from steersman_common.text.terminal import printable
from steersman_common.wellknown import DEPLOYMENT_REVISION, RESTARTED_AT
from steersman_storage.errors import OperationError
from steersman_storage.updates import update_object

ACCEPTED: Final = "compose.steersman.io/accepted"  # annotation of a workload: the config hash of that release
# Annotation of a workload on trial: the manifests of that release's Services, policies and Ingresses, as JSON.
ACCEPTED_PARTS: Final = "compose.steersman.io/accepted-parts"
DEFAULT_MONITOR: Final = "10s"
LOG_LINES: Final = 40
_NO_RELEASE: Final = "none"


@dataclass(frozen=True, slots=True)
class Trial:
    """A service's new release.

    Attributes:
        workload: as `up` applies it.
        previous: the workload to go back to, if there is one.
        earlier_restarts: by UID, the restarts of the pods that ran before this `up`. They are no failure.
    """

    workload: Document
    monitor_s: float
    previous: Document | None
    earlier_restarts: dict[str, int]


@dataclass(slots=True)
class Release:
    """The changes of one `up`.

    Attributes:
        trials: by service.
        parts: the manifests of the Services, policies and Ingresses to go back to, by service.
        replaced: the other workloads that have a new revision, as KIND/NAME.
        jobs: the services that were started to run once.
    """

    client: AsyncClient
    remover: Remover
    waiter: Waiter
    namespace: str
    say: Callable[[str], None]
    trials: dict[str, Trial] = field(default_factory=dict)
    parts: dict[str, list[Document]] = field(default_factory=dict)
    replaced: list[str] = field(default_factory=list)
    jobs: list[str] = field(default_factory=list)

    async def begin(self, definitions: Mapping[str, Document], existing: Mapping[str, Service]) -> None:
        """Record the parts of these services before any changes, because a host can move to another service."""
        names = [name for name in definitions if name in existing and rolls_back(definitions[name])]
        documents = await self.remover.parts_of(names) if names else []
        for name in names:
            own = [_ownership.applied(document) for document in documents if _ownership.service_of(document) == name]
            self.parts[name] = _ownership.only_parts(own)

    async def add(self, name: str, definition: Document, workload: Document, old: Service | None) -> dict[str, str]:
        """Record that a workload is about to be applied. Return the annotations to apply with it."""
        new_hash = _states.config_hash(workload)
        if old is not None and old.workload["kind"] != workload["kind"]:
            old = None
        if workload["kind"] == "Job":
            self.jobs.append(name)
            return {}
        if not rolls_back(definition):
            if old is not None and _states.config_hash(old.workload) != new_hash:
                self.replaced.append(_label(workload))
            return {}
        monitor_s = parse_duration(
            definition["deploy"]["update_config"].get("monitor") or DEFAULT_MONITOR, default_unit="s"
        )
        if old is None:
            self.trials[name] = Trial(workload, monitor_s, None, {})
            return {ACCEPTED: _NO_RELEASE}
        accepted = _accepted(old, new_hash)
        if accepted == new_hash:
            return {ACCEPTED: accepted}
        if accepted != _states.config_hash(old.workload):
            with suppress(KeyError, ValueError):
                recorded = json.loads(old.workload["metadata"]["annotations"][ACCEPTED_PARTS])
                self.parts[name] = _ownership.only_parts(recorded)
        restarts = {container.pod.uid: container.status.restart_count for container in old.containers}
        self.trials[name] = Trial(workload, monitor_s, await self._previous(old, accepted, workload), restarts)
        return {ACCEPTED: accepted, ACCEPTED_PARTS: json.dumps(self.parts.setdefault(name, []))}

    async def _previous(self, old: Service, accepted: str, new: Document) -> Document | None:
        """Return the workload as it was in the accepted release."""
        previous = copy.deepcopy(old.workload)
        kind, namespace = old.workload["kind"], old.workload["metadata"]["namespace"]
        if old.is_stopped and await sleeping.waking_autoscaler(self.client, kind, old.name, namespace):
            previous["spec"]["replicas"] = 1  # its autoscaler would take a return to zero for a stop
        digest = old.image_digest
        if accepted != (_states.config_hash(previous) or ""):
            matches = await self._revisions(previous, accepted)
            if not matches:
                return None
            manifest = _ownership.applied(previous)
            revisions.restore(previous, matches[-1])
            template = copy.deepcopy(previous["spec"]["template"])
            template["metadata"]["annotations"].pop(RESTARTED_AT, None)
            manifest.setdefault("spec", {})["template"] = template  # the next `up` removes only what it finds here
            previous["metadata"].setdefault("annotations", {})[LAST_APPLIED] = json.dumps(manifest)
            digest = template["metadata"]["annotations"].get(compose.IMAGE_DIGEST, "")
        before, after = previous["spec"]["template"], new["spec"]["template"]
        has_tag_moved = digest != after["metadata"]["annotations"].get(compose.IMAGE_DIGEST, digest)
        if digest and has_tag_moved and compose.image_of(before) == (compose.image_of(after)[0], ""):
            compose.pin(before, digest)
        return previous

    async def _revisions(self, workload: Document, config_hash: str | None) -> list[revisions.Revision]:
        history = await revisions.revisions(self.client, WORKLOADS[workload["kind"]].from_dict(workload))
        hashes = {number: each.template["metadata"].get("annotations", {}) for number, each in history.items()}
        return [history[number] for number in history if hashes[number].get(compose.CONFIG_HASH) == config_hash]

    async def monitor(self, timeout_s: float) -> None:
        """Watch each service on trial until one of its pods has been ready for its `monitor` period. Raises StartError.

        Pods may come and go meanwhile, with their nodes or by an autoscaler. A replacement may take `timeout_s`.
        """
        for name, trial in self.trials.items():
            self.say(f"service/{name} is healthy, and is watched for {trial.monitor_s:g} s")
        longest_s = max((trial.monitor_s for trial in self.trials.values()), default=0)
        ready_since: dict[str, dict[str, float]] = {name: {} for name in self.trials}
        remaining = list(self.trials)
        async with self.waiter.deadline(longest_s + timeout_s + longest_s):
            while remaining:
                existing = await self.remover.services()
                remaining = [name for name in remaining if not self._has_passed(existing, name, ready_since[name])]
                await asyncio.sleep(POLL_S if remaining else 0)

    def _has_passed(self, existing: dict[str, Service], name: str, ready_since: dict[str, float]) -> bool:
        """Whether a service's trial is over. Updates `ready_since`, which is by pod UID. Raises StartError."""
        self.waiter.meets(existing, name, HEALTHY)
        if name not in existing:
            return False
        trial, service, now = self.trials[name], existing[name], asyncio.get_running_loop().time()
        for container in service.current:
            earlier = trial.earlier_restarts.get(container.pod.uid, 0)
            if container.status.restart_count > earlier and container.exit_code is not None:
                raise StartError(f"service {name} exited with code {container.exit_code}", service=name)
        ready = {each.pod.uid: ready_since.get(each.pod.uid, now) for each in service.current if each.pod.ready}
        ready_since.clear()
        ready_since.update(ready)
        if not service.current and service.is_complete:  # it is asleep or stopped, or no node should run it
            return True
        return any(now - since >= trial.monitor_s for since in ready.values())

    async def fail(self, error: StartError | ApiError, timeout_s: float) -> list[str]:
        """After a failure, restore the previous release of the services on trial.

        Returns the error with what else the user must know, or nothing if the error says it all.
        """
        failed = error.service if isinstance(error, StartError) else ""
        outcome = []
        if self.trials or self.parts:
            existing = await self.remover.services()
            for name in existing.keys() & ([failed] if failed else self.trials):
                await self._print_log(existing[name])
        obstacles = {name: await self._take_back(name) for name in self.trials}
        for name in self.parts.keys() - self.trials.keys():
            try:
                await self._restore_parts(name)
            except ApiError as refusal:
                outcome.append(f"The ports and hosts of service {name} were not rolled back: {refusal.message}")
        for name, obstacle in obstacles.items():
            if obstacle:
                outcome.append(f"Service {name} was not rolled back: {obstacle}")
                continue
            try:
                async with self.waiter.deadline(timeout_s):
                    await self.waiter.wait({name: HEALTHY})
            except StartError as second:
                outcome.append(f"Service {name} was rolled back, but its previous release fails too: {second}")
                continue
            await self._forget(name)
            if not await self.waiter.wait_for_old_containers(name):  # open connections still reach them
                outcome.append(f"An old container of service {name} has not stopped yet: see `steer compose ps --all`")
            is_stopped = Service(self.trials[name].previous or {}, ()).is_stopped
            state = "is stopped again, with its previous release" if is_stopped else "runs its previous release again"
            outcome.append(f"Service {name} {state}")
            if failed in (name, ""):
                outcome.append(f"The failed release's log stays readable: `{self._log_command(name)}`")
        if self.replaced:
            outcome.append(f"To go back to the previous release, run `{self._undo_command()}`")
        if self.replaced or "" in obstacles.values():
            outcome += [f"What service {name} has done is not undone" for name in self.jobs]
        problem = error.message if isinstance(error, ApiError) else str(error)
        if isinstance(error, StartError) and obstacles.get(failed) == "":
            problem = problem.removesuffix(f": {error.advice}")  # the failed container is gone
        return [problem, *outcome] if outcome else []

    async def accept(self) -> None:
        """End the trials, which have all passed."""
        for trial in self.trials.values():
            patch = {"metadata": {"annotations": {ACCEPTED: _states.config_hash(trial.workload), ACCEPTED_PARTS: None}}}
            await self.client.patch(_kind(trial.workload), trial.workload["metadata"]["name"], patch, self.namespace)

    async def _print_log(self, service: Service) -> None:
        """Print the end of the log of a service's failed container, before that is removed."""
        started = [each for each in service.current if each.status.state.running or each.exit_code is not None]
        for container in sorted(started, key=lambda each: (each.exit_code is None, each.pod.ready))[:1]:
            is_restarted = container.status.state.running is not None and container.exit_code is not None
            self.say(f"service/{container.service}: the end of the log of {container.pod.name}:")
            try:
                async for line in self.client.logs(container.pod, tail=LOG_LINES, previous=is_restarted):
                    self.say(f"  {printable(line)}")
                if container.health == "unhealthy":
                    fields = f"involvedObject.uid={container.pod.uid},reason=Unhealthy"
                    for event in (await self.client.list("events", self.namespace, fields=fields)).items[-1:]:
                        self.say(f"service/{container.service}: {printable(event['message'].strip())}")
            except ApiError as error:
                self.say(f"Warning: cannot read the log: {error.message}")

    async def _take_back(self, name: str) -> str:
        """Restore a service's previous release. Return why that is impossible, or ""."""
        trial = self.trials[name]
        if (previous := trial.previous) is None:
            return "it has no earlier release"
        hashes = (_states.config_hash(trial.workload), _states.config_hash(previous))

        def restore(workload: Document) -> None:
            if _states.config_hash(workload) not in hashes:
                raise OperationError("someone else has changed it meanwhile")
            number = workload["metadata"].get("annotations", {}).get(DEPLOYMENT_REVISION)
            annotations = previous["metadata"].get("annotations", {}) | (
                {DEPLOYMENT_REVISION: number} if number else {}
            )
            workload["metadata"]["annotations"] = annotations
            workload["spec"] = copy.deepcopy(previous["spec"])

        self.say(f"service/{name}: going back to the previous release")
        metadata = previous["metadata"]
        try:
            await update_object(
                self.client, _kind(previous), metadata["name"], self.namespace, restore, uid=metadata["uid"]
            )
            await self._restore_parts(name)
        except (ApiError, OperationError) as error:
            return error.message
        return ""

    async def _restore_parts(self, name: str) -> None:
        await self.remover.prune([name], self.parts[name])
        await _publication.apply(self.client, self.parts[name], self.namespace, self.say)

    async def _forget(self, name: str) -> None:
        """Delete the revision of a release that was taken back, so that no `rollout undo` starts it."""
        trial = self.trials[name]
        assert trial.previous is not None
        with ignoring("Forbidden"):
            for revision in await self._revisions(trial.previous, _states.config_hash(trial.workload)):
                await self.remover.delete(_kind(revision.source), revision.source["metadata"]["name"])

    def _log_command(self, name: str) -> str:
        return shell_command("steer logs {} --deleted", _label(self.trials[name].workload), namespace=self.namespace)

    def _undo_command(self) -> str:
        """Return the command that takes back the replaced services that were not on trial."""
        return shell_command("steer rollout undo {}", self.replaced, namespace=self.namespace)


def _accepted(old: Service, new_hash: str | None) -> str:
    """Return the config hash of a service's last good release.

    An unchecked release that runs well is good enough to go back to. An `up` that repeats it checks it instead.
    Without a health check, a container that has ever exited may be between two crashes.
    """
    running = _states.config_hash(old.workload) or ""
    with suppress(_states.UnmetError):
        is_steady = all(container.health or container.exit_code is None for container in old.current)
        if running != new_hash and is_steady and _states.meets(old, HEALTHY) and not old.is_stopped:
            return running
    return str(old.workload["metadata"].get("annotations", {}).get(ACCEPTED, running))


def _kind(document: Document) -> str:
    return f"{document['kind'].lower()}s"


def _label(workload: Document) -> str:
    return f"{workload['kind'].lower()}/{workload['metadata']['name']}"
