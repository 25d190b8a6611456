"""Benchmarks API requests from a minimal client, from Helm, from a GitOps tool and from a starting controller."""

from __future__ import annotations

import asyncio
import json
import time
from contextlib import AsyncExitStack
from functools import partial
from statistics import median
from typing import Any, Final

import httpx
import uvloop

from bench.harness import CLOCK, timed
from bench.peers import images
from bench.peers.host import TIMEOUT_S, BenchError, run
from bench.peers.rows.row import Measure, Row, Size
from bench.peers.systems.kubernetes import BURST, QPS
from bench.peers.systems.kubernetes_api import KubernetesApi, deployment, service
from bench.peers.systems.system import VALUE, System
from bench.servers import CONNECTIONS, request_of, run_load

MANAGED_FIELDS_TICK_S: Final = 2.0  # managedFields count time in seconds, which hides a needless write at first
WATCHED: Final = {
    "api/v1": "configmaps endpoints events limitranges persistentvolumeclaims pods podtemplates replicationcontrollers "
    "resourcequotas secrets serviceaccounts services",
    "apis/apps/v1": "controllerrevisions daemonsets deployments replicasets statefulsets",
    "apis/autoscaling/v2": "horizontalpodautoscalers",
    "apis/batch/v1": "cronjobs jobs",
    "apis/coordination.k8s.io/v1": "leases",
    "apis/discovery.k8s.io/v1": "endpointslices",
    "apis/networking.k8s.io/v1": "ingresses networkpolicies",
    "apis/policy/v1": "poddisruptionbudgets",
    "apis/rbac.authorization.k8s.io/v1": "rolebindings roles",
    "apis/resource.k8s.io/v1": "resourceclaims resourceclaimtemplates",
    "apis/storage.k8s.io/v1": "csistoragecapacities",
}
WATCHED_PATHS: Final = [
    f"/{group}/namespaces/controller/{plural}" for group, plurals in WATCHED.items() for plural in plurals.split()
]


def _requests(system: System, size: Size) -> tuple[float, ...]:
    async def rates(prefix: str) -> tuple[float, float]:
        creates, _ = await run_load(
            system, size.requests, lambda number: system.create_request(f"{prefix}-{number}"), system.created_status
        )
        gets, _ = await run_load(system, size.requests, lambda number: system.get_request(f"{prefix}-{number}"), 200)
        return creates, gets

    rounds = [uvloop.run(rates(f"round-{number}")) for number in range(size.rounds)]
    return tuple(map(median, zip(*rounds, strict=True)))


def application(count: int) -> list[dict[str, Any]]:
    """Objects of five kinds. The Deployments have no replicas, so that only the API is measured."""
    objects: list[dict[str, Any]] = []
    for name in (f"part-{number}" for number in range(count // 5)):
        base = {"apiVersion": "v1", "metadata": {"name": name}}
        objects += (
            {**base, "kind": "ServiceAccount"},
            {**base, "kind": "ConfigMap", "data": {"key": VALUE}},
            {**base, "kind": "Secret", "stringData": {"key": VALUE}},
            service(name, {"app": name}),
            deployment(name, 0, images.SMALL),
        )
    return objects


def _helm(system: KubernetesApi, size: Size) -> tuple[float, ...]:
    host = system.host
    chart = host.write("chart/Chart.yaml", "{apiVersion: v2, name: bench, version: 1.0.0}").parent
    host.write("chart/templates/objects.yaml", "\n---\n".join(map(json.dumps, application(size.chart_objects))))
    helm = (
        *("env", f"HOME={host.directory}", "helm"),
        f"--kubeconfig={system.kubeconfig}",
        f"--qps={QPS}",
        f"--burst-limit={BURST}",
    )
    durations = []
    for namespace in (f"helm-{number}" for number in range(size.rounds)):
        run(*system.kubectl, "create", "namespace", namespace)
        durations.append(timed(partial(run, *helm, f"--namespace={namespace}", "install", "bench", chart)))
    return (median(durations),)


def collection_of(document: dict[str, Any], namespace: str) -> str:
    group = "api" if document["apiVersion"] == "v1" else "apis"
    return f"/{group}/{document['apiVersion']}/namespaces/{namespace}/{document['kind'].lower()}s"


def _reapply(system: KubernetesApi, size: Size) -> tuple[float, ...]:
    """Apply unchanged objects again with server-side apply, as a GitOps tool does at each sync."""
    run(*system.kubectl, "create", "namespace", "gitops")
    objects = application(size.applied_objects)
    collections = {collection_of(document, "gitops") for document in objects}

    def request(number: int) -> bytes:
        document = objects[number]
        path = f"{collection_of(document, 'gitops')}/{document['metadata']['name']}?fieldManager=gitops&force=true"
        return request_of("PATCH", path, json.dumps(document).encode(), "application/apply-patch+yaml")

    def apply_all_s(status: int) -> float:
        rate, _ = uvloop.run(run_load(system, len(objects), request, status))
        return len(objects) / rate

    def deployments_are_available() -> bool:
        deployments = system.get("/apis/apps/v1/namespaces/gitops/deployments")["items"]
        return all("NewReplicaSetAvailable" in json.dumps(item["status"]) for item in deployments)

    def versions() -> set[tuple[str, str]]:
        items = [item for collection in collections for item in system.get(collection)["items"]]
        return {(item["metadata"]["uid"], item["metadata"]["resourceVersion"]) for item in items}

    apply_all_s(201)
    system.host.wait_for(deployments_are_available, "the controllers have finished")
    time.sleep(MANAGED_FIELDS_TICK_S)
    before = versions()
    duration_s = median(apply_all_s(200) for _ in range(3 * size.rounds))
    if written := versions() - before:
        raise BenchError(f"applying unchanged objects wrote {len(written)} of them")
    return (duration_s,)


def _kubectl_apply(system: KubernetesApi, size: Size) -> tuple[float, ...]:
    """Repeat a plain `kubectl apply` of unchanged objects. The first repetition fills kubectl's cache."""
    run(*system.kubectl, "create", "namespace", "repeated")
    manifest = system.host.write("repeated.yaml", "\n---\n".join(map(json.dumps, application(size.chart_objects))))
    apply = partial(run, *system.kubectl, "apply", "--namespace=repeated", f"--filename={manifest}")
    apply()
    apply()
    return (median(timed(apply) for _ in range(size.rounds)),)


async def _start_controller_s(system: KubernetesApi) -> float:
    """List and then watch every kind at once, as informers do. Like client-go, it uses HTTP/2 if the server does."""
    async with (
        httpx.AsyncClient(base_url=system.server, verify=system.new_tls(), http2=True, timeout=TIMEOUT_S) as client,
        AsyncExitStack() as watches,
    ):

        async def inform(path: str) -> None:
            listed = (await client.get(path, params={"limit": 500, "resourceVersion": 0})).raise_for_status()
            query = {"watch": "true", "resourceVersion": listed.json()["metadata"]["resourceVersion"]}
            (await watches.enter_async_context(client.stream("GET", path, params=query))).raise_for_status()

        began = CLOCK.monotonic()
        (await client.get("/version")).raise_for_status()
        await asyncio.gather(*map(inform, WATCHED_PATHS))
        return CLOCK.monotonic() - began


def _controller(system: KubernetesApi, size: Size) -> tuple[float, ...]:
    run(*system.kubectl, "create", "namespace", "controller")
    system.apply(*application(size.chart_objects), namespace="controller")
    return (median(uvloop.run(_start_controller_s(system)) for _ in range(3 * size.rounds)),)


REQUESTS = Row(
    "requests",
    _requests,
    (Measure(f"creates, {CONNECTIONS} connections", "/s", 3), Measure(f"gets, {CONNECTIONS} connections", "/s", 4)),
)
HELM = Row("helm", _helm, (Measure("helm install of {chart_objects} objects", "s"),), "kubernetes-api", "helm")
REAPPLY = Row("reapply", _reapply, (Measure("apply {applied_objects} unchanged objects", "s", 2),), "kubernetes-api")
KUBECTL_APPLY = Row(
    "kubectl-apply",
    _kubectl_apply,
    (Measure("kubectl apply of {chart_objects} unchanged objects", "s", 4),),
    "kubernetes-api",
)
CONTROLLER = Row(
    "controller", _controller, (Measure(f"list and watch {len(WATCHED_PATHS)} kinds", "s"),), "kubernetes-api"
)
