"""Runs the steps of `x-pre_deploy` and `pre_start` once for each change of their service, also if `up` is killed.

The steps are *due* if the service's template differs from the one that runs, if they have changed themselves, or if the
user forces new containers. Each then runs as a Job, whose annotation RUN_FOR names that change. The annotation is
removed once the service has got its new template. A successful Job that still has it is therefore the work of an `up`
that did not get that far, and is not repeated. After a step has failed, all steps run again, as with Docker.

Each run of a step or a job gets new anonymous volumes, which are deleted with its pod. A step shares those of its
service, and `volumes_from` keeps a job's. `convert` prints a Job for each step, and warns that the service does not
wait for it.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from steersman.types.meta import ObjectMeta
from steersman_cli.compose.conversion import scheduling
from steersman_cli.compose.conversion._gpus import GPU
from steersman_cli.compose.conversion._services import written_volumes
from steersman_cli.compose.releases import _jobs, _states
from steersman_cli.compose.releases._contents import STEP_OF, STEPS, Plan
from steersman_cli.compose.releases._scope import Target
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common import scaledtozero
from steersman_common.notfound import ignoring

RUN_FOR: Final = "compose.steersman.io/run-for"


class Steps:
    """The steps of the services that one command starts.

    Attributes:
        idle: the steps that are not due.
        changed: the services that need new containers only because their steps have changed.
    """

    def __init__(
        self,
        target: Target,
        plans: Mapping[str, Plan],
        started: Collection[str],
        forced: Collection[str],
        existing: Mapping[str, Service],
    ) -> None:
        self.idle: set[str] = set()
        self.changed: set[str] = set()
        self._target = target
        self._plans = plans
        self._due: dict[str, str] = {}  # the service of each step that is due
        self._stopped: set[str] = set()  # the services that wait for their steps without a container
        self._held_back: set[str] = set()
        for name in started:
            plan, old = plans[name], existing.get(name)
            steps = [step for step in plan.steps if step in started]
            if not steps:
                continue
            if old is not None and plan.is_run_by(old):
                if _annotation(old, STEPS) != plan.workload["metadata"]["annotations"][STEPS]:
                    self.changed.add(name)
                elif name not in forced:
                    self.idle.update(steps)
                    continue
            self._due |= dict.fromkeys(steps, name)

    def is_due(self, name: str) -> bool:
        return name in self._due

    def holds_back(self, name: str, existing: Mapping[str, Service]) -> bool:
        """Whether a stopped service must wait for a step that still runs. That is reported once."""
        running = _blocking(name, existing)
        if running and not self.is_due(running[0]) and name not in self._held_back:
            self._held_back.add(name)
            self._target.say(f"service/{name}: waiting for {running[0]}, which an earlier command has started")
        return bool(running)

    def timeouts_s(self) -> float:
        """Return how long the due steps may take by their own timeouts."""
        return float(sum(self._plans[name].workload["spec"].get("activeDeadlineSeconds", 0) for name in self._due))

    async def run(self, name: str, annotations: Mapping[str, str], existing: Mapping[str, Service]) -> bool:
        """Start a step that is due, unless an earlier command has. Returns whether it has started now."""
        owner, target = self._due[name], self._target
        service = self._plans[owner]
        change = f"{_states.config_hash(service.workload)}.{service.workload['metadata']['annotations'][STEPS]}"
        jobs = {step: existing[step] for step in service.steps if step in existing}
        own = [job for job in jobs.values() if _annotation(job, RUN_FOR) == change]
        if owner in existing and _must_stop(self._plans[name], service, existing[owner]):
            await self._stop(owner, existing[owner], name)
        if jobs.get(name) in own and not any(map(_has_failed, own)):
            return False
        # The later steps go first. Their results must not count after this one has run again.
        for step in reversed(service.steps[service.steps.index(name) :]):
            if step in jobs:
                await target.remover.delete(jobs[step].kind, jobs[step].name, wait=True)
        await target.objects.write(self._plans[name].workload, None, {**annotations, RUN_FOR: change})
        return True

    async def _stop(self, name: str, service: Service, step: str) -> None:
        metadata = ObjectMeta.from_dict(service.workload["metadata"])
        should_run = not service.is_stopped or scaledtozero.is_restarting(metadata)  # a killed `up` may have stopped it
        if should_run:
            self._stopped.add(name)
        if not service.is_stopped:
            self._target.say(f"service/{name}: stopping, because {step} must not run beside it")
        if _needs_gpu(self._plans[step]):  # a stopped pod keeps its GPU
            await self._target.remover.halt(service, restarting=should_run)
        elif not service.is_stopped:
            await self._target.remover.stop([name], None, restarting=True)

    async def close(self, name: str, existing: Mapping[str, Service]) -> None:
        """Take note that a service has its release's template. A failure of its steps is no longer of interest."""
        self._stopped.discard(name)
        for step in self._plans[name].steps:
            job = existing.get(step)
            if job is None or not (step in self.idle or step in self._due):
                continue
            if _has_failed(job):
                await self._target.remover.delete(job.kind, job.name)
            elif _annotation(job, RUN_FOR) is not None:
                with ignoring("NotFound"):
                    patch = {"metadata": {"annotations": {RUN_FOR: None}}}
                    await self._target.client.patch(job.kind, job.name, patch, self._target.namespace)

    def check_timeout(self, name: str, existing: Mapping[str, Service]) -> None:
        """Raises StartError if a service is a step that the cluster has ended for its `timeout`."""
        job = existing[name].workload if name in self._due and name in existing else {}
        if any(each.get("reason") == "DeadlineExceeded" for each in job.get("status", {}).get("conditions") or ()):
            seconds = job["spec"]["activeDeadlineSeconds"]
            problem = f"service {name} was ended after {seconds} s. If it needs longer, raise its `timeout`"
            raise StartError(problem, service=name) from None

    async def resume_stopped(self) -> list[str]:
        """After a failure, start the old containers that were stopped for a step. Returns their services."""
        existing = await self._target.remover.services() if self._stopped else {}
        resumed = []
        for name in sorted(self._stopped.intersection(existing)):
            if running := _blocking(name, existing):
                self._target.say(f"Warning: service {name} stays stopped, because {running[0]} is still running")
            elif existing[name].is_stopped:
                self._target.say(f"service/{name}: starting its previous container again")
                await self._target.remover.resume(existing[name])
                resumed.append(name)
        return resumed


def _blocking(name: str, existing: Mapping[str, Service]) -> list[str]:
    """Return the running steps for which a stopped service must wait, also in a rollback."""
    if name not in existing or not existing[name].is_stopped:
        return []
    return _jobs.running(existing, of_services([name], existing))


def of_services(names: Collection[str], existing: Mapping[str, Service]) -> list[str]:
    """Return the steps that some services have in the cluster."""
    return [step for step, job in existing.items() if _annotation(job, STEP_OF) in names]


def _must_stop(step: Plan, service: Plan, old: Service) -> bool:
    """Whether the old container has a volume or a GPU that it would not share with its successor either."""
    if not step.is_pre_start or scheduling.has_overlap(service.workload):
        return False
    return _needs_gpu(step) or bool(written_volumes(old.workload["spec"]["template"]))


def _needs_gpu(plan: Plan) -> bool:
    return GPU in plan.template["spec"]["containers"][0].get("resources", {}).get("limits", {})


def _has_failed(job: Service) -> bool:
    """A Job that `stop` has ended counts too. Its conditions follow its container's exit only after a moment."""
    if job.has_succeeded:
        return False
    is_broken = any(container.exit_code or container.start_error for container in job.current)
    return is_broken or bool(job.is_stopped) or job.has_condition("Failed")


def _annotation(service: Service, key: str) -> str | None:
    value: str | None = service.workload["metadata"].get("annotations", {}).get(key)
    return value
