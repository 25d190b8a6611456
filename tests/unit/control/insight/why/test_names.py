"""Names decide nothing: with other names of objects, containers, paths and ports, a fault has the same state and code.

The names are words that a rule might look for in a probe, an event or an error.
"""

import random
from typing import NamedTuple

import pytest

from steersman.clock import rfc3339
from tests.support import depth
from tests.unit.control.insight.why.world import START, Scene, node

WORDS = """
    leader standby lock primary sealed probe startup liveness readiness exec refused deadline timeout statuscode error failed
    denied waiting missing found volume secret quota memory space full killing backoff pulling ready healthy test canary
"""


class Names(NamedTuple):
    app: str = "shop"
    container: str = "server"
    path: str = "scores"
    port_name: str = "web"
    other: str = "settings"  # of the object that the fault is about
    port: int = 8080


def drawn(rng):
    return Names(*rng.sample(WORDS.split(), 5), port=rng.choice((22, 404, 443, 503, 5432, 9090)))


class Application:
    """A StatefulSet with two ready pods, behind a Service and an Ingress. Faults affect the second pod."""

    def __init__(self, names):
        self.names = names
        self.world = Scene()
        self.labels = {"app": names.app}
        probe = {"httpGet": {"path": f"/{names.path}/ok", "port": names.port_name}}
        ports = [{"name": names.port_name, "containerPort": names.port, "protocol": "TCP"}]
        self.container = {"name": names.container, "image": "app:1", "ports": ports, "readinessProbe": probe}
        self.url = f"http://10.0.0.2:{names.port}/{names.path}/ok"
        self.spec = {"containers": [self.container], "nodeName": "node-1"}
        self.status = {"ready": True, "state": {"running": {"startedAt": rfc3339(START)}}}
        self.port = {"port": 80, "targetPort": names.port_name, "protocol": "TCP"}
        self.selector = self.labels
        self.backend = {"name": names.app, "port": {"number": 80}}
        self.ingress = {"defaultBackend": {"service": self.backend}}
        self.events = []

    def fails_probe(self, failure):
        self.status["ready"] = False
        self.events.append(("Unhealthy", f"Readiness probe failed: {failure}"))

    def exits(self, code, reason="Error", message=""):
        run = {"exitCode": code, "reason": reason, "message": message, "startedAt": rfc3339(START)}
        self.waits("CrashLoopBackOff")
        self.status |= {"lastState": {"terminated": run | {"finishedAt": rfc3339(START)}}, "restartCount": 4}

    def waits(self, reason, message=""):
        self.status = {"ready": False, "state": {"waiting": {"reason": reason, "message": message}}}

    def put(self, api_version, kind, spec, status=None, **metadata):
        document = {"apiVersion": api_version, "kind": kind, "metadata": {"name": self.names.app, **metadata}}
        self.world.put(document | {"spec": spec, "status": status or {}})

    def verdicts(self):
        names = self.names
        self.world.put(node())
        template = {"metadata": {"labels": self.labels}, "spec": self.spec}
        workload = {"replicas": 2, "selector": {"matchLabels": self.labels}, "template": template}
        self.put("apps/v1", "StatefulSet", workload, {"readyReplicas": 1 + self.status["ready"]}, uid="set")
        owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": names.app, "uid": "set", "controller": True}
        for index, own in enumerate((Application(names).status, self.status)):
            status = {
                "phase": "Running",
                "conditions": [{"type": "Ready", "status": str(own["ready"])}],
                "containerStatuses": [{"name": names.container, **own}],
            }
            name = f"{names.app}-{index}"
            self.put("v1", "Pod", self.spec, status, name=name, labels=self.labels, ownerReferences=[owner])
        for reason, message in self.events:
            self.world.event("Pod", name, reason, message, container=names.container)
        self.put("v1", "Service", {"selector": self.selector, "ports": [self.port]})
        self.put("networking.k8s.io/v1", "Ingress", self.ingress, {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}})
        self.world.later(100)
        objects = ("Pod", name), ("StatefulSet", names.app), ("Service", names.app), ("Ingress", names.app)
        answers = [self.world.why(*obj) for obj in objects]
        return [(answer.state, answer.reason, answer.code) for answer in answers]


def killed_by_probe(app):
    app.container["livenessProbe"] = app.container["readinessProbe"]
    app.exits(137)
    app.events.append(("Unhealthy", "Liveness probe failed: HTTP probe failed with statuscode: 500"))
    app.events.append(("Killing", f"Container {app.names.container} failed liveness probe, will be restarted"))


def stopped_without_probe(app):
    app.exits(137)
    app.events.append(("Killing", f"Stopping container {app.names.container}"))


def missing_config_map(app):
    app.container["envFrom"] = [{"configMapRef": {"name": app.names.other}}]
    app.waits("CreateContainerConfigError", f'configmap "{app.names.other}" not found')


def missing_directory(app):
    app.container["workingDir"] = f"/{app.names.path}"
    app.exits(128, "StartError", f'chdir to cwd ("/{app.names.path}") set in config.json failed: not a directory')


FAULTS = {
    "none": lambda _: None,
    "status 503": lambda app: app.fails_probe("HTTP probe failed with statuscode: 503"),
    "status 404": lambda app: app.fails_probe("HTTP probe failed with statuscode: 404"),
    "closed port": lambda app: app.fails_probe(f'Get "{app.url}": dial tcp: connect: connection refused'),
    "no answer": lambda app: app.fails_probe(f'Get "{app.url}": context deadline exceeded'),
    "reset": lambda app: app.fails_probe(f'Get "{app.url}": EOF'),
    "crash": lambda app: app.exits(1),
    "out of memory": lambda app: app.exits(137, "OOMKilled"),
    "liveness": killed_by_probe,
    "signal": stopped_without_probe,
    "ConfigMap": missing_config_map,
    "directory": missing_directory,
    "target port": lambda app: app.port.update(targetPort=app.names.other),
    "selector": lambda app: setattr(app, "selector", {"app": app.names.other}),
    "backend": lambda app: app.backend.update(name=app.names.other),
    "backend port": lambda app: app.backend.update(port={"name": app.names.other}),
    "class": lambda app: app.ingress.update(ingressClassName=app.names.other),
    "TLS Secret": lambda app: app.ingress.update(tls=[{"secretName": app.names.other}]),
}
# Names that are close to the words of their fault.
KNOWN = {
    "status 503": Names(path="leader"),
    "reset": Names(path="deadline"),
    "liveness": Names(container="startup"),
    "signal": Names(container="probe"),
}


def verdicts(fault, names):
    app = Application(names)
    FAULTS[fault](app)
    return app.verdicts()


@pytest.mark.parametrize("fault", FAULTS)
def test_renaming_keeps_the_state_and_the_code(fault):
    expected = verdicts(fault, Names())
    assert any(state == "wrong" for state, _, _ in expected) == (fault != "none")
    rng = random.Random(f"{depth.seed()} {fault}")
    samples = [drawn(rng) for _ in range(depth.scaled(2))]
    for names in [*samples, KNOWN[fault]] if fault in KNOWN else samples:
        assert verdicts(fault, names) == expected, names
