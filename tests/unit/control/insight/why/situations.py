"""Applications that several modules break in different ways."""

from __future__ import annotations

import datetime as dt
from typing import Any

from msgspec.structs import replace

from steersman.clock import rfc3339
from steersman.types.proxy import Backend, Route
from steersman_common.nodes.inspections import (
    Certificate,
    Connect,
    FindRoute,
    ListSockets,
    Lookup,
    MeasureNode,
    MeasurePaths,
    MeasurePod,
    Outcome,
    Resolution,
    Resolve,
    Response,
    Routing,
    SendRequest,
    Socket,
    Sockets,
)
from tests.unit.control.insight.why import world as objects
from tests.unit.control.insight.why.tls import tls_secret
from tests.unit.control.insight.why.world import START, Scene, crashed, node, pod

WEB = {"app": "web"}
OWNER = {"apiVersion": "apps/v1", "kind": "ReplicaSet"}
OK, LOST = Outcome.CONNECTED, Outcome.TIMED_OUT
LABELS = {"app": "web", "release": "one"}
RUNNING = {"state": {"running": {"startedAt": rfc3339(START)}}}
DAY = dt.timedelta(days=1)
CERTIFICATE = Certificate("default/tls", True, True, ("*.example",), START - 2 * DAY, START + DAY)
ROUTE = Route(name="ingress/default/shop", backends=(Backend(service="default/web", port="80"),))
ROUTING = Routing(has_port=True, tls=True, certificate=CERTIFICATE, route=ROUTE)


def service(selector: dict[str, str] | None = None, target: int | str = 80, **spec: Any) -> dict[str, Any]:
    ports = [{"port": 80, "targetPort": target, "protocol": "TCP"}]
    body = {"ports": ports, "type": "ClusterIP", **({"selector": selector} if selector else {}), **spec}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": body}


def spec(image: str = "nginx", replicas: int = 2, **more: Any) -> dict[str, Any]:
    template = {
        "metadata": {"labels": WEB},
        "spec": {"containers": [{"name": "c", "image": image}], "serviceAccountName": "robot"},
    }
    return {"replicas": replicas, "selector": {"matchLabels": WEB}, "template": template, **more}


def deployed(world: Scene, image: str = "nginx", replicas: int = 2, **more: Any) -> str:
    """A Deployment with its ReplicaSet; returns the uid of the latter."""
    world.put(
        {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "web", "uid": "uid-web"},
            "spec": spec(image, replicas, **more),
        }
    )
    owner = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "uid-web", "controller": True}
    metadata = {"name": "web-1", "uid": "uid-set", "ownerReferences": [owner]}
    world.put({"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": metadata, "spec": spec(image, replicas)})
    return "uid-set"


def resolution(lookup: Lookup, *addresses: str) -> Resolution:
    return Resolution(lookup, "web", "web.default.svc.cluster.local", "192.0.2.53", addresses)


def client_and_service(client: dict[str, Any] | None = None, **spec: Any) -> Scene:
    """A client on node-2 that reaches a Service with one pod on node-1."""
    world = Scene()
    world.put(pod("web-1", ready=True, labels=WEB, status={"podIP": "10.0.0.1"}))
    world.put(pod("shell", on="node-2", ready=True, status={"podIP": "10.0.1.2"}, **(client or {})))
    world.put(service(**{"selector": WEB, "clusterIP": "10.96.0.7", **spec}))
    world.agents.replies = {
        Resolve: resolution(Lookup.RESOLVED, "10.96.0.7"),
        ListSockets: Sockets((Socket("TCP", "0.0.0.0", 80),), {80: OK}),
        Connect: [OK, OK],
        MeasurePaths: {"node-1": None},
    }
    return world


def measured_application(
    *, container=(), service=(), data=(), neighbour=(), load=(), node=(), lookups=(), flaps=0, misplaced=()
):
    """`neighbour` has the labels of a pod on the second node."""
    world = Scene()
    world.put(objects.node())
    world.put(objects.node("node-2"))
    world.put({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "web"}, "data": dict(data)})
    volumes = [{"name": "files", "configMap": {"name": "web"}}]
    for ready in [True, *[False, True] * flaps]:
        world.put(pod("web", RUNNING, ready=ready, labels=LABELS, container=dict(container), volumes=volumes))
    world.put(pod("neighbour", on="node-2", ready=True, labels=dict(neighbour)))
    spec = {"selector": {"app": "web"}, "ports": [{"port": 80}], **dict(service)}
    world.put({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "labels": LABELS}, "spec": spec})
    measured = {"containers": {"c": dict(load)}, "failed_lookups": dict(lookups), "node": dict(node)}
    measured["misplaced"] = misplaced
    world.agents.replies = {MeasurePod: measured, MeasureNode: dict(node)}
    return world


def site(**service: Any) -> Scene:
    world = client_and_service(**service)
    world.put(tls_secret("tls", "shop.example", START + 60 * DAY))
    world.put("""
        apiVersion: networking.k8s.io/v1
        kind: Ingress
        metadata: {name: shop}
        spec:
          tls: [{hosts: [shop.example], secretName: tls}]
          rules:
          - host: shop.example
            http: {paths: [{path: /cart, pathType: Exact, backend: {service: {name: web, port: {number: 80}}}}]}
        status: {loadBalancer: {ingress: [{ip: 192.0.2.1}]}}
    """)
    world.agents.replies |= {FindRoute: ROUTING, SendRequest: Response(200)}
    return world


def with_certificate(**changes: Any) -> Routing:
    return replace(ROUTING, certificate=replace(CERTIFICATE, **changes))


OWNED = {"labels": WEB, "owner": {**OWNER, "name": "web-1", "uid": "uid-set"}}
SECRET = "{apiVersion: v1, kind: Secret, metadata: {name: db}, data: {PASSWORD: %s}}"


def running(password="YQ==", **spec):
    """A Deployment with one ready pod, which reads a Secret."""
    world = Scene()
    world.put(node())
    world.put(SECRET % password)
    deployed(world, replicas=1, **spec)
    world.change("Deployment", "web", status={"readyReplicas": 1})
    world.put(pod("web-1-a", ready=True, container={"envFrom": [{"secretRef": {"name": "db"}}]}, **OWNED))
    return world


OBJECTS = """
{apiVersion: v1, kind: ConfigMap, metadata: {name: files}, data: {app.yml: "a: 1"}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: env}, data: {DB_HOST: db}}
---
{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {selector: {app: db}, ports: [port: 5432]}}
"""
VOLUMES = [
    {"name": "files", "configMap": {"name": "files"}},
    {"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
    {"name": "scratch", "emptyDir": {}},
]


def env(**values):
    return {"env": [{"name": name, "value": value} for name, value in values.items()]}


def failing(log, container=(), state=None, **spec):
    """A pod with this log, beside a database."""
    world = Scene()
    world.put(OBJECTS)
    world.put(node())
    world.put(pod("db", ready=True, labels={"app": "db"}))
    container = dict(container)
    names = {entry["name"] for entry in container.get("volumeMounts", ())}
    spec.setdefault("volumes", [volume for volume in VOLUMES if volume["name"] in names])
    world.put(pod(state=state or crashed(1), container=container, **spec))
    world.logs["web"] = log.splitlines()
    return world
