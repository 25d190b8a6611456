"""A patch is offered in every state that a fault passes through, and only if the evidence determines the new value."""

import copy

import pytest

from steersman.clock import rfc3339
from steersman_common.nodes.inspections import ListSockets, Socket, Sockets
from steersman_control.registry import REGISTRY, strategic
from tests.unit.control.insight.why.situations import RUNNING, WEB, service, site
from tests.unit.control.insight.why.world import START, Scene, node, pod, waiting

REFUSED = "dial tcp 10.0.0.1:8080: connect: connection refused"
KILLED = {"exitCode": 0, "reason": "Completed", "startedAt": rfc3339(START), "finishedAt": "2026-01-01T12:00:30Z"}
RESTARTED = {"lastState": {"terminated": KILLED}, "restartCount": 2}
STATES = {
    "terminated": {"state": {"terminated": KILLED}, "restartCount": 2},
    "back-off": waiting("CrashLoopBackOff") | RESTARTED,
    "running again": {"state": {"running": {"startedAt": KILLED["finishedAt"]}}} | RESTARTED,
}


def listening(*ports):
    return Sockets(tuple(Socket("TCP", "0.0.0.0", port) for port in ports))


def patched(world, answer):
    """Return the spec that an answer's patch leads to."""
    assert answer.patch, answer.answer
    if answer.patch.recreate:
        return answer.patch.body["spec"]
    resource = REGISTRY.find(kind=answer.patch.object.kind)
    document = world.get(resource, answer.patch.object.name, "default")
    return strategic.merge(resource.schema, document, answer.patch.body)["spec"]


def killed_by_probe(state, container, failure=REFUSED, *, was_ready=False):
    world = Scene()
    world.put(node())
    world.put(pod(state=RUNNING, ready=was_ready, container=container))
    world.later(30)
    world.event("Pod", "web", "Unhealthy", f"Liveness probe failed: {failure}", container="c")
    world.event("Pod", "web", "Killing", "Container c failed liveness probe, will be restarted", container="c")
    world.put(pod(state=STATES[state], container=container))
    world.agents.replies[ListSockets] = listening(80) if state == "running again" else Sockets()
    world.later(5)
    return world


@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("evidence", [{"ports": [{"containerPort": 80}]}, {"args": ["--port=80"]}])
def test_a_wrong_port_is_corrected_in_every_probe(state, evidence):
    probes = {"livenessProbe": {"httpGet": {"port": 8080}}, "readinessProbe": {"tcpSocket": {"port": 8080}}}
    world = killed_by_probe(state, probes | evidence)
    (container,) = patched(world, world.why("Pod", "web"))["containers"]
    assert container["livenessProbe"]["httpGet"]["port"] == container["readinessProbe"]["tcpSocket"]["port"] == 80


@pytest.mark.parametrize(
    "doubt",
    [
        {},
        {"ports": [{"containerPort": 80}, {"containerPort": 443}]},
        {"ports": [{"containerPort": 80}], "env": [{"name": "MANAGEMENT", "value": ":8080"}]},
    ],
)
def test_a_probe_port_is_not_guessed(doubt):
    world = killed_by_probe("back-off", {"livenessProbe": {"httpGet": {"port": 8080}}, **doubt})
    assert world.why("Pod", "web").patch is None


@pytest.mark.parametrize("state", STATES)
@pytest.mark.parametrize("was_ready", [True, False])
def test_a_wrong_path_is_replaced_only_by_one_that_has_passed(state, was_ready):
    probes = {
        "livenessProbe": {"httpGet": {"port": 80, "path": "/helth"}},
        "readinessProbe": {"httpGet": {"port": 80, "path": "/health"}},
    }
    world = killed_by_probe(state, probes, "HTTP probe failed with statuscode: 404", was_ready=was_ready)
    answer = world.why("Pod", "web")
    assert bool(answer.patch) is was_ready
    if was_ready:
        assert patched(world, answer)["containers"][0]["livenessProbe"]["httpGet"]["path"] == "/health"


def test_the_wrong_one_of_two_target_ports_is_corrected():
    world = Scene()
    world.put(pod(ready=True, labels=WEB))
    ports = [{"name": "http", "port": 80, "targetPort": 80}, {"name": "metrics", "port": 9090, "targetPort": 9090}]
    world.put(service(WEB, ports=ports))
    world.agents.replies[ListSockets] = listening(8080, 9090)
    assert [port["targetPort"] for port in patched(world, world.why("Service", "web"))["ports"]] == [8080, 9090]


@pytest.mark.parametrize(
    ("selector", "port", "meant"),
    [
        ({"app": "website"}, 80, WEB),
        ({"name": "web"}, 81, WEB),
        ({"app": "website"}, 81, None),
        ({"app": "web", "role": "primary"}, 80, None),
    ],
)
def test_a_selector_is_changed_only_to_the_pods_of_its_own_application(selector, port, meant):
    world = Scene()
    world.put(pod(ready=True, labels=WEB | {"role": "replica"}))
    world.put(service(selector))
    world.agents.replies[ListSockets] = listening(port)
    answer = world.why("Service", "web")
    assert (answer.patch and patched(world, answer)["selector"]) == meant


def test_a_request_in_millibytes_is_corrected_with_its_limit():
    world = Scene()
    resources = {"limits": {"memory": "128m"}, "requests": {"memory": "64m"}}
    world.put(pod(state=waiting("ContainerCreating"), container={"resources": resources}))
    (container,) = patched(world, world.why("Pod", "web"))["containers"]
    assert container["resources"] == {"limits": {"memory": "128Mi"}, "requests": {"memory": "64Mi"}}


def test_a_misspelled_pull_secret_is_corrected():
    world = Scene()
    world.put("{apiVersion: v1, kind: Secret, metadata: {name: registry}}")
    world.put(pod(state=waiting("ImagePullBackOff"), imagePullSecrets=[{"name": "regsitry"}]))
    world.event("Pod", "web", "Failed", "", container="c", cause="DENIED")
    assert patched(world, world.why("Pod", "web"))["imagePullSecrets"] == [{"name": "registry"}]


def test_a_claim_of_another_workload_is_not_offered():
    world = Scene()
    world.put(node())
    world.put("{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: orders}, spec: {}}")
    for name, claim, on in (("db", "orders", "node-1"), ("web", "order", "")):
        world.put(pod(name, on=on, volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]))
    answer = world.why("Pod", "web")
    assert (answer.code, answer.patch) == ("not-found", None)


@pytest.mark.parametrize(
    "backend",
    [
        {"name": "wbe", "port": {"number": 80}},
        {"name": "web", "port": {"number": 8080}},
        {"name": "web", "port": {"name": "http"}},
    ],
)
def test_the_backend_of_an_ingress_rule_is_corrected(backend):
    world = site()
    right = world.view().get("Ingress", "default", "shop")["spec"]
    mistaken = copy.deepcopy(right)
    mistaken["rules"][0]["http"]["paths"][0]["backend"]["service"] = backend
    world.change("Ingress", "shop", spec=mistaken)
    assert patched(world, world.why("Ingress", "shop")) == right


def test_a_misspelled_ingress_class_is_corrected():
    world = site()
    world.change(
        "Ingress", "shop", spec=world.view().get("Ingress", "default", "shop")["spec"] | {"ingressClassName": "ngnix"}
    )
    assert patched(world, world.why("Ingress", "shop"))["ingressClassName"] == "nginx"


def test_a_pod_that_selects_dedicated_nodes_gets_their_toleration():
    world = Scene()
    taint = {"key": "pool", "value": "gpu", "effect": "NoSchedule"}
    world.put(node(labels={"pool": "gpu"}, taints=[taint]))
    world.put(pod(on="", nodeSelector={"pool": "gpu"}))
    assert patched(world, world.why("Pod", "web"))["tolerations"] == [taint | {"operator": "Equal"}]


@pytest.mark.parametrize(
    ("action", "failure", "corrected"),
    [
        ({"port": 80, "scheme": "HTTPS"}, "server gave HTTP response to HTTPS client", {"port": 80, "scheme": "HTTP"}),
        ({"port": 80, "host": "localhost"}, "connection refused", {"port": 80}),
        ({"port": 80, "host": "db.example"}, "connection refused", None),
        ({"port": "htp"}, "no such port", {"port": "http"}),
        ({"port": "main"}, "no such port", {"port": 80}),
    ],
)
def test_the_scheme_host_or_port_name_is_corrected_in_every_probe(action, failure, corrected):
    probes = {"livenessProbe": {"httpGet": action}, "readinessProbe": {"httpGet": action}}
    world = killed_by_probe("back-off", probes | {"ports": [{"name": "http", "containerPort": 80}]}, failure)
    answer = world.why("Pod", "web")
    if corrected is None:
        assert answer.patch is None
    else:
        (container,) = patched(world, answer)["containers"]
        assert container["livenessProbe"]["httpGet"] == container["readinessProbe"]["httpGet"] == corrected
