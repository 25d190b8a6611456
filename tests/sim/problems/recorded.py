"""A simulated cluster whose problems are recorded. A container does what its image says."""

from __future__ import annotations

import asyncio
import functools
import inspect
from contextlib import asynccontextmanager

from steersman.client import AsyncClient
from steersman.clock import ManualClock
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.local import LocalTransport
from steersman_control.api.simulations import Start
from steersman_control.ca.identity import MASTERS, Caller
from steersman_control.insight.health.cache import HealthCache
from steersman_control.insight.problems.record import PREFIX
from steersman_control.insight.problems.recorder import CAUSE, Recorder
from steersman_control.simulation.fresh import FreshSimulation
from tests.sim.health.applications import Application, ImageHost, run


class Recorded:
    def __init__(self, cluster):
        self.cluster = cluster
        self.store = cluster.store
        self.pause = cluster.pause
        self.admin = self.user("alice", MASTERS)
        self.health_cache = HealthCache()
        self._task = None

    def user(self, name, *groups):
        return AsyncClient(LocalTransport(self.cluster.handlers, Caller(name, frozenset(groups))), lossless=False)

    def start_recorder(self):
        cluster = self.cluster
        recorder = Recorder(
            cluster.store, cluster.store.history, cluster.context.registry, cluster.clock, self.health_cache
        )
        self._task = asyncio.create_task(recorder.run())

    async def stop_recorder(self):
        assert not self._task.done(), self._task.exception()
        await cancel_all(self._task)

    async def apply(self, *documents, user=None):
        for result in await (user or self.admin).apply(list(documents), force=True):
            assert result.error is None, result.error

    async def deploy(self, name, image="healthy", kind="Deployment", *, namespace="default", replicas=2, user=None):
        """Apply a workload. One that serves gets a Service."""
        documents = list(Application(name, kind, image, replicas, kind in ("Deployment", "StatefulSet")).documents())
        for document in documents:
            document["metadata"]["namespace"] = namespace
        await self.apply(*documents, user=user)

    async def namespace(self, name):
        await self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})

    async def warn(self, obj, reason, message=""):
        about = {"kind": obj["kind"], **{name: obj["metadata"][name] for name in ("namespace", "name", "uid")}}
        metadata = {"generateName": "event-", "namespace": about["namespace"]}
        event = {"involvedObject": about, "type": "Warning", "reason": reason, "message": message}
        await self.admin.create({"apiVersion": "v1", "kind": "Event", "metadata": metadata, **event})

    async def grant(self, user, namespace, verbs, *resources):
        """Give a user more permissions, and return its client."""
        metadata = {"name": f"{user}-{'-'.join((*verbs, *resources))}", "namespace": namespace}
        rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": metadata}
        rule = {"apiGroups": ["*"], "resources": list(resources), "verbs": list(verbs)}
        role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": metadata["name"]}
        binding = {**rbac, "kind": "RoleBinding", "roleRef": role, "subjects": [{"kind": "User", "name": user}]}
        await self.apply({**rbac, "kind": "Role", "rules": [rule]}, binding)
        return self.user(user)

    async def records(self, namespace="", **options):
        return (await self.admin.problem_records(namespace, **options)).records

    def stored(self):
        return self.store.present(PREFIX).kvs

    def writes(self):
        """Count the recorder's transactions."""
        return len(self.store.history.search(0, 10**9, lambda _, cause: cause == CAUSE)[1])


@asynccontextmanager
async def recorded(clock):
    simulation = FreshSimulation(Start(Caller("admin", frozenset((MASTERS,))), clock.now(), 0, nodes=2), clock)
    cluster = simulation.cluster
    cluster.nodes.host = ImageHost(cluster.context)
    world = Recorded(cluster)
    world.start_recorder()
    await simulation.begin(iter(()))
    try:
        yield world
    finally:
        await world.stop_recorder()
        await cluster.stop()


def simulated(test):
    """Run an async test in simulated time. Its first argument is a `Recorded`."""

    @functools.wraps(test)
    def run_test(**arguments):
        async def play():
            async with recorded(clock) as world:
                await test(world, **arguments)

        clock = ManualClock()
        run(play(), clock)

    signature = inspect.signature(test)
    run_test.__signature__ = signature.replace(parameters=list(signature.parameters.values())[1:])
    return run_test
