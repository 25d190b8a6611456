"""One simulated cluster for all tests. Its only node has a label and a taint."""

import itertools

import pytest

from steersman.clock import ManualClock
from steersman_control.api.simulations import Start
from steersman_control.ca.identity import MASTERS, Caller
from steersman_control.simulation.fresh import FreshSimulation
from steersman_control.simulation.loop import SimulatedLoop
from tests.sim.why.mistakes import TAINT, RegistryHost

NUMBERS = itertools.count()


@pytest.fixture(scope="module")
def simulate():
    """Return a function that runs `play(cluster, namespace)` in a new namespace."""
    clock = ManualClock()
    loop = SimulatedLoop(clock)

    async def start():
        simulation = FreshSimulation(Start(Caller("admin", frozenset((MASTERS,))), clock.now(), 0, nodes=1), clock)
        simulation.cluster.nodes.host = RegistryHost(simulation.cluster.context)
        await simulation.begin(iter(()))
        node = {"metadata": {"labels": {"disktype": "fast"}}, "spec": {"taints": [TAINT]}}
        await simulation.cluster.client.patch("nodes", "node-1", node)
        return simulation.cluster

    async def run(play):
        namespace = f"test-{next(NUMBERS)}"
        await cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}})
        await cluster.pause(1)
        try:
            await play(cluster, namespace)
        finally:
            await cluster.client.delete("namespaces", namespace)

    cluster = loop.run_until_complete(start())
    yield lambda play: loop.run_until_complete(run(play))
    loop.run_until_complete(cluster.stop())
    loop.close()
