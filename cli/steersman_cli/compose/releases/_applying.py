"""The one procedure that brings a project to a release, for `up` and for rollbacks. It adds first, and deletes last.

1. Restrict the hosts. Add the networks beside the old ones, and the names of new services.
2. In dependency order, run each service's steps, add its names and ports, and replace its workload.
3. Wait for the services, and watch those on trial. Then schedule the jobs.
4. Move hosts and published ports. The release has now succeeded.
5. Delete the services and objects that the release lacks.

So a command that fails or is killed before step 4 has taken nothing away from the release that ran.

There are two exceptions to this order. A first release publishes each service as it starts. An orphan stops earlier if
a new service writes to its volume, or if both use the host's network.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress

from steersman.document import Document
from steersman.errors import ApiError
from steersman_cli.compose.conversion import scheduling
from steersman_cli.compose.releases import _schedules, _steps, _workloads
from steersman_cli.compose.releases._contents import Contents, Plan
from steersman_cli.compose.releases._routing import Routing
from steersman_cli.compose.releases._scope import Dependencies, Scope, Target
from steersman_cli.compose.releases._states import POLL_S, Service
from steersman_cli.compose.releases._trials import Trial
from steersman_cli.compose.releases._waiting import COMPLETED, HEALTHY, STARTED, StartError, Waiter


class Application:
    """One run of the procedure. Its methods raise StartError and ApiError.

    Attributes:
        existing: the project's services, as last seen.
        renewed: the services that have got new containers.
    """

    def __init__(self, target: Target, contents: Contents, scope: Scope, existing: dict[str, Service]) -> None:
        self.existing = existing
        self.renewed: set[str] = set()
        self.trials: dict[str, Trial] = {}
        self._contents = contents
        self._scope = scope
        self._target = target
        self._steps = _steps.Steps(target, contents.services, scope.started, scope.forced, existing)
        self._scheduled = [name for name in scope.started if contents.services[name].is_scheduled]
        self._started = [name for name in scope.started if name not in (*self._scheduled, *self._steps.idle)]
        self._recreated: list[str] = []  # the services that were replaced with another strategy than their own
        self._say = target.say
        self._remover = target.remover
        self._waiter = Waiter(target.remover, target.namespace, target.say)
        self._routing = Routing(
            target.client, target.objects, target.project, target.namespace, target.say, is_rollback=scope.is_rollback
        )
        self._workloads = _workloads.Workloads(
            target.client, target.objects, target.remover, target.namespace, target.say
        )

    async def add_networks(self) -> None:
        await self._routing.restrict(self._contents, self._scope.routed)
        await self._routing.add_networks(self._contents, self.existing)

    async def start(self, timeout_s: float) -> None:
        """Start the services, and schedule the jobs once the services have proved good."""
        try:
            await self._start_services(timeout_s)
        except (StartError, ApiError) as error:
            with suppress(StartError, ApiError):  # the first error says more
                await self._resume_stopped(timeout_s)
            if isinstance(error, StartError):
                self._steps.check_timeout(error.service, self.existing)
            raise
        scope, plans = self._scope, self._contents.services
        for name in self._recreated:  # this restores the strategy, and keeps the containers
            await self._workloads.replace(
                plans[name], self.existing.get(name), scope.annotations, force=False, keep=False, stopped=False
            )
        for name in self._scheduled:
            await self._schedule(name)

    async def _resume_stopped(self, timeout_s: float) -> None:
        names = await self._steps.resume_stopped()
        async with self._waiter.deadline(timeout_s):
            for name in names:
                while not self._waiter.meets(await self._remover.services(), name, STARTED):
                    await asyncio.sleep(POLL_S)

    async def _schedule(self, name: str) -> None:
        scope, plan, old = self._scope, self._contents.services[name], self.existing.get(name)
        if old is not None and name in scope.kept:
            await self._remover.resume(old)
            summary = "started"
        else:
            summary = await _schedules.write(self._target, plan, old, scope.annotations, stopped=name in scope.stopped)
        if not scope.quiet:
            self._say(f"job/{name} {summary}")

    async def _start_services(self, timeout_s: float) -> None:
        scope, plans, started = self._scope, self._contents.services, self._started
        dependencies = {name: plans[name].dependencies for name in started}
        awaited = [name for name in scope.awaited if name in started]
        conditions = {name: COMPLETED if plans[name].is_migration else HEALTHY for name in awaited}
        overlap_s = sum(_workloads.overlap_s(plans[name].workload) for name in started)
        for name in started:
            if name not in self.existing:
                await self._routing.add_names(plans[name])
        async with self._waiter.deadline(timeout_s + overlap_s + self._steps.timeouts_s()):
            await self._in_order(started, dependencies if scope.order is None else scope.order, self._start)
            if scope.order is not None:
                await self._in_order([name for name in started if not plans[name].is_job], dependencies, self._revive)
            await self._until(lambda: self._all_meet(conditions))
        if not self.trials:
            return
        for trial in self.trials.values():
            self._say(f"service/{trial.name} is healthy, and is watched for {trial.monitor_s:g} s")
        longest_s = max(trial.monitor_s for trial in self.trials.values())
        others = {name: condition for name, condition in conditions.items() if name not in self.trials}
        async with self._waiter.deadline(longest_s + timeout_s + longest_s):  # a lost container may be replaced
            await self._until(lambda: all([self._have_trials_passed(), self._all_meet(others)]))

    async def switch(self) -> None:
        await self._routing.switch(self._contents, self._scope.routed, self._scope.leaving)

    async def finish(self, timeout_s: float) -> None:
        """Delete what the release lacks, and wait until no old container of an awaited service can work any more."""
        if self._scope.leaving:
            async with self._waiter.deadline(timeout_s):
                await self._remover.remove(self._scope.leaving, None)
        awaited = [name for name in self._started if name in self._scope.awaited or self._scope.order is not None]
        for name in await self._waiter.lingering(self.existing, awaited, timeout_s):
            self._say(f"Warning: an old container of service {name} has not stopped yet: see `steer compose ps --all`")
        await self._routing.delete_rest(self._contents, self._scope.routed, self.existing)

    async def _until(self, is_done: Callable[[], bool]) -> None:
        while not is_done():
            await asyncio.sleep(POLL_S)
            await self._refresh()

    async def _refresh(self) -> None:
        self.existing = await self._remover.services()
        for trial in self.trials.values():
            trial.observe(self.existing)

    def _all_meet(self, conditions: Mapping[str, str]) -> bool:
        """Ask about each service, because any of them may have failed."""
        results = [self._waiter.meets(self.existing, name, condition) for name, condition in conditions.items()]
        return all(results)

    def _have_trials_passed(self) -> bool:
        self._all_meet(dict.fromkeys(self.trials, HEALTHY))
        return all(name in self.existing and trial.is_over(self.existing[name]) for name, trial in self.trials.items())

    async def _in_order(
        self, names: Sequence[str], dependencies: Dependencies, start: Callable[[str], Awaitable[bool]]
    ) -> None:
        """Call `start` for each service once its dependencies are met. It returns whether it has changed anything."""
        pending = list(names)  # they wait for their dependencies
        unconfirmed: set[str] = set()  # they wait for their containers to start
        while True:
            unconfirmed = {name for name in unconfirmed if not self._waiter.meets(self.existing, name, STARTED)}
            if not pending and not unconfirmed:
                return
            ready = [name for name in pending if self._may_start(name, dependencies[name], names, pending)]
            resumed = [name for name in ready if self._is_resumed(name)]
            changes = await asyncio.gather(*map(start, resumed))  # each waits for its agent
            changes += [await start(name) for name in ready if name not in resumed]
            pending = [name for name in pending if name not in ready]
            unconfirmed.update(ready)
            if any(changes) or not ready:
                await asyncio.sleep(POLL_S)
                await self._refresh()

    def _is_resumed(self, name: str) -> bool:
        """Whether a service only starts again, with the configuration that it has."""
        return name in self._scope.kept and name in self.existing and self.existing[name].kind != "jobs"

    def _may_start(
        self, name: str, dependencies: Mapping[str, Document], selected: Collection[str], pending: Collection[str]
    ) -> bool:
        """Whether a service's dependencies are met. Raises StartError if a required one has failed."""
        for other, dependency in dependencies.items():
            if other in pending:
                return False
            try:
                condition = dependency.get("condition", STARTED)
                if other in selected and not self._waiter.meets(self.existing, other, condition):
                    return False
            except StartError as error:
                if self._scope.ignores_failed_dependencies:
                    continue
                if self._steps.is_due(other):
                    raise
                if dependency.get("required", True):
                    raise StartError(
                        f"a dependency of {name} failed: {error}", service=error.service, advice=error.advice
                    ) from None
                self._say(f"service/{name}: an optional dependency failed: {error}")
        return name in self._scope.stopped or not self._steps.holds_back(name, self.existing)

    async def _start(self, name: str) -> bool:
        """Bring one service up to date. Returns whether its workload or its containers have changed."""
        scope, plan, old = self._scope, self._contents.services[name], self.existing.get(name)
        if self._steps.is_due(name):
            return await self._start_step(name)
        follows = any(each.get("restart") and other in self.renewed for other, each in plan.dependencies.items())
        if old is not None and self.renewed.intersection(plan.owners):
            await self._remover.halt(old, restarting=True)  # its container is in its owner's old namespaces
            old = (await self._remover.services()).get(name)
        if old is not None and self._is_resumed(name):
            outcome = await self._workloads.resume(plan, old)
        else:
            await self._make_room(name)
            if name not in scope.kept:
                await self._routing.add(plan, old, publishes=scope.is_first)
            outcome = await self._workloads.replace(
                self._replaceable(name, plan, old),
                old,
                scope.annotations,
                force=name in scope.forced or name in self._steps.changed,
                restart=follows,
                keep=name in scope.kept,
                stopped=name in scope.stopped,
            )
        await self._steps.close(name, self.existing)
        self._waiter.outdated |= outcome.outdated
        if outcome.is_renewed:
            self.renewed.add(name)
        if name in scope.on_trial and scope.order is None:
            self._begin_trial(name)
        if not scope.quiet:
            self._say(f"service/{name} {outcome.summary}")
        return outcome.has_written

    async def _start_step(self, name: str) -> bool:
        if is_new := await self._steps.run(name, self._scope.annotations, self.existing):
            self.renewed.add(name)
        if not self._scope.quiet:
            self._say(f"service/{name} {'started' if is_new else 'was started by an earlier command'}")
        return True

    def _replaceable(self, name: str, plan: Plan, old: Service | None) -> Plan:
        """Stop an old container first if its anti-affinity would keep the new one pending for good."""
        if old is None or old.kind != "deployments" or plan.workload["kind"] != "Deployment":
            return plan
        if name in self._scope.stopped or not scheduling.has_overlap(plan.workload):
            return plan
        pods = [each.pod.to_dict() for each in old.containers if not (each.is_leaving or each.pod.finished)]
        if not any(scheduling.excludes_successor(pod["spec"]) for pod in pods):
            return plan
        self._say(f"service/{name}: the old container stops first this once, because it was started without overlap")
        self._recreated.append(name)
        return plan.with_spec(strategy={"type": "Recreate"})

    async def _revive(self, name: str) -> bool:
        """Start the containers that have exited because a dependency was replaced after them."""
        has_exits = False
        if name not in self._scope.stopped:
            has_exits = await self._remover.rerun_exited(self.existing[name], also_restarting=True)
        if name in self._scope.on_trial:
            self._begin_trial(name)
        return has_exits

    def _begin_trial(self, name: str) -> None:
        self.trials[name] = Trial.of(name, self._contents.services[name].monitor_s, self.existing.get(name))
        self.trials[name].observe(self.existing)

    async def _make_room(self, name: str) -> None:
        """Stop the leaving services that have data or ports of the node which this service takes over."""
        for other in self._scope.leaving:
            service = self.existing.get(other)
            if service is None or service.is_halted or service.kind == "jobs":
                continue
            if _workloads.competes(service.workload, self._contents.services[name].workload):
                self._say(f"service/{other}: stopping, because {name} takes its place")
                await self._remover.halt(service, restarting=True)  # so a rollback knows that no user has stopped it
                await self._refresh()
