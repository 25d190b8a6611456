"""A restarted agent removes the pins that its predecessor left during a container's start."""

from steersman_node.volumes.pods.volumes import START_PINS


async def test_a_leftover_pin_of_a_running_pod_is_removed(plane, host, until):
    spec = {"nodeName": host.name, "containers": [{"name": "main", "image": "busybox"}]}
    pod = await plane.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
    await until(host.running)
    await host.kill()
    holder = host.data / START_PINS / pod["metadata"]["uid"] / "main-0"
    holder.mkdir(parents=True)
    await host.start()
    await until(lambda: not holder.exists())
    assert holder.parent.exists(), "the pod was torn down"
