"""The API of one member with its store in memory, without sockets or controllers."""

from __future__ import annotations

from steersman import AsyncClient
from steersman.clock import ManualClock, SeededEntropy
from steersman_control.api.context import ApiContext
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.ca.identity import member
from steersman_control.member import bootstrap
from steersman_control.store.local import LocalStore


def new_cluster() -> tuple[LocalStore, AsyncClient]:
    store = LocalStore(ManualClock())
    context = ApiContext(store, Leadership("a", alone=True), ManualClock(), SeededEntropy(1), dynamic_admission=tuple)
    return store, AsyncClient(LocalTransport(Handlers(context), member("a")))


async def bootstrapped(old_settings=None, **options):
    _, client = new_cluster()
    if old_settings is not None:
        metadata = {"name": "kube-system", "annotations": old_settings}
        await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10", **options)
    return client


async def add_k3s_objects(client):
    backend = {"defaultBackend": {"service": {"name": "lb", "port": {"number": 80}}}}
    for name, spec in {"guarded": backend, "classy": backend | {"ingressClassName": "traefik"}}.items():
        metadata = {
            "name": name,
            "namespace": "kube-public",
            "annotations": {"traefik.ingress.kubernetes.io/router.middlewares": "auth"},
        }
        await client.create(
            {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}
        )
    metadata = {"name": "lb", "annotations": {"metallb.io/loadBalancerIPs": "192.0.2.9"}}
    spec = {"type": "LoadBalancer", "ports": [{"port": 80}]}
    await client.create({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
    status = {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}
    await client.patch("services", "lb", {"status": status}, subresource="status")
