"""A cluster of three nodes, and a workload for it."""

from steersman.types import Node
from tests.sim.controllers.conftest import deployment

UNREACHABLE = {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute"}
SELECTOR = {"matchLabels": {"app": "web"}}


def web(strategy="RollingUpdate", labels=None, annotations=None, read_only=False, replicas=1, **pod_spec):
    document = deployment(replicas=replicas, strategy={"type": strategy})
    template = document["spec"]["template"]
    template["metadata"] = {"labels": {"app": "web", **(labels or {})}, "annotations": annotations or {}}
    template["spec"] |= pod_spec
    if "volumes" in pod_spec:
        mount = {"name": "data", "mountPath": "/data", "readOnly": read_only}
        template["spec"]["containers"][0]["volumeMounts"] = [mount]
    return document


async def start(world, *documents):
    for name in ("node-1", "node-2", "node-3"):
        await world.nodes.add(name)
        await world.client.patch(Node, name, {"metadata": {"labels": {"rack": "a"}}})
    await world.apply(*documents)
    await world.fixpoint()


def undeleted(world):
    return {pod.uid for pod in world.pods() if not pod.deleting}
