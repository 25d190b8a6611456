"""A restarted agent's first packet rules protect the running pods."""

import asyncio


async def test_the_first_view_has_the_pods_while_the_runtime_is_down(plane, host, until, monkeypatch):
    spec = {"nodeName": host.name, "containers": [{"name": "main", "image": "busybox"}]}
    await plane.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
    await until(host.running)
    await until((host.data / "objects/complete").exists)
    await host.kill()
    host.network.view = None
    monkeypatch.setattr(host.runtime, "start", asyncio.Event().wait)
    await host.start()
    await until(lambda: host.network.view)
    uid = host.network.view.policies.pods["default/web"].uid
    assert host.network.view.pod_addresses == {uid: (host.network.attached[uid],)}
