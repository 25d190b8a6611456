"""A healthy application in a simulated cluster, and the mistakes that a user can make in its manifests."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from steersman_control.simulation.pods.checkinghost import CheckingHost
from steersman_control.simulation.pods.host import Behavior
from tests.e2e.diagnoses.shorthand import manifest

IMAGE = "shop/frontend:latest"
TAINT = {"key": "dedicated", "value": "shop", "effect": "NoSchedule"}
SETTLE_S = 20


class RegistryHost(CheckingHost):
    """Has only one image. A container crashes if its command says so."""

    def behavior(self, pod, container, run):
        if container.image != IMAGE:
            return Behavior(pull_error=True)
        return Behavior(run_s=1, exit_code=3) if "crash" in container.command else Behavior()


class Application:
    """The manifests of a workload with two containers, which uses one object of each kind."""

    def __init__(self, short, namespace):
        self.namespace = namespace
        main = {
            "image": IMAGE,
            "ports": [{"name": "http", "containerPort": 8080}],
            "envFrom": [{"configMapRef": {"name": "settings"}}],
            "mount": {
                "/data": {"persistentVolumeClaim": {"claimName": "uploads"}},
                "/tls": {"secret": {"secretName": "certificate"}},
            },
            "beside": {"agent": "sleep 9999"},
            "pod": {
                "serviceAccountName": "storefront",
                "nodeSelector": {"disktype": "fast"},
                "tolerations": [dict(TAINT)],
            },
        }
        self.workload = manifest(f"{short}/web", main)
        self.pod = self.workload["spec"] if short == "pod" else self.workload["spec"]["template"]["spec"]
        self.main, self.agent = self.pod["containers"]
        self.key = {"name": "login", "key": "password"}
        self.agent |= {"image": IMAGE, "env": [{"name": "PASSWORD", "valueFrom": {"secretKeyRef": self.key}}]}
        self.claim = manifest("pvc/uploads", {"storageClassName": "manual"})
        self.port = {"port": 80, "targetPort": "http"}
        self.service = manifest("svc/web", {"spec": {"selector": {"app": "web"}, "ports": [self.port]}})
        self.backend = {"name": "web", "port": {"number": 80}}
        self.ingress = manifest("ingress/web", {"spec": {"defaultBackend": {"service": self.backend}}})
        self.policies = []

    def documents(self):
        volume = {
            "storageClassName": "manual",
            "accessModes": ["ReadWriteOnce"],
            "capacity": {"storage": "1Gi"},
            "hostPath": {"path": "/uploads"},
        }
        namespaced = [
            {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "storefront"}},
            manifest("cm/settings", {}),
            manifest("secret/certificate", {}),
            manifest("secret/login", {"stringData": {"password": "a"}}),
            manifest("pod/neighbour", {"image": IMAGE, "pod": {"tolerations": [TAINT]}}),
            *self.policies,
            self.claim,
            self.workload,
            self.service,
            self.ingress,
        ]
        for document in namespaced:
            document["metadata"]["namespace"] = self.namespace
        storage_class = manifest("sc/manual", {"provisioner": "kubernetes.io/no-provisioner"})
        return [storage_class, manifest(f"pv/{self.namespace}", {"spec": volume}), *namespaced]


@dataclass(frozen=True)
class Mistake:
    """`sign` is a text by which an answer shows that it knows the mistake. `shown_by` is the kind that it breaks."""

    sign: str
    make: Callable[[Application], None]
    shown_by: str = "workload"


def _volume(app, source):
    return next(volume[source] for volume in app.pod["volumes"] if source in volume)


# One change is clearly right for each of these.
TYPOS = {
    "config-map": Mistake("setings", lambda app: app.main["envFrom"][0]["configMapRef"].update(name="setings")),
    "secret-volume": Mistake("certficate", lambda app: _volume(app, "secret").update(secretName="certficate")),
    "key": Mistake("PASSWORD", lambda app: app.key.update(key="PASSWORD")),
    "claim": Mistake("upload ", lambda app: _volume(app, "persistentVolumeClaim").update(claimName="upload")),
    "storage-class": Mistake("manaul", lambda app: app.claim["spec"].update(storageClassName="manaul")),
    "account": Mistake("store-front", lambda app: app.pod.update(serviceAccountName="store-front")),
    "image": Mistake("shop/frontned", lambda app: app.main.update(image="shop/frontned")),
    "image-case": Mistake("shop/Frontend", lambda app: app.agent.update(image="shop/Frontend")),
    "node-label": Mistake("disktype=fsat", lambda app: app.pod.update(nodeSelector={"disktype": "fsat"})),
    "node-label-key": Mistake("disk-type=fast", lambda app: app.pod.update(nodeSelector={"disk-type": "fast"})),
    "toleration": Mistake("taint dedicated", lambda app: app.pod["tolerations"][0].update(effect="NoExecute")),
    "scheduler": Mistake("default-schedular", lambda app: app.pod.update(schedulerName="default-schedular")),
    "selector": Mistake("app=wbe", lambda app: app.service["spec"].update(selector={"app": "wbe"}), "Service"),
    "selector-key": Mistake("run=web", lambda app: app.service["spec"].update(selector={"run": "web"}), "Service"),
    "target-port": Mistake("targetPort htpp", lambda app: app.port.update(targetPort="htpp"), "Service"),
    "backend": Mistake("Service webb", lambda app: app.backend.update(name="webb"), "Ingress"),
    "backend-port": Mistake("no port 8080", lambda app: app.backend.update(port={"number": 8080}), "Ingress"),
}
# These need the user's decision.
OTHERS = {
    "crash": Mistake("code 3", lambda app: app.main.update(command=["crash"])),
    "no-secret": Mistake("Secret database", lambda app: app.key.update(name="database")),
    "too-large": Mistake("requests 999 cpu", lambda app: app.main.update(resources={"requests": {"cpu": "999"}})),
    "other-label": Mistake("disktype=slow", lambda app: app.pod.update(nodeSelector={"disktype": "slow"})),
    "no-toleration": Mistake("taint dedicated", lambda app: app.pod.update(tolerations=[])),
    "other-class": Mistake("gp2", lambda app: app.claim["spec"].update(storageClassName="gp2")),
    "other-selector": Mistake(
        "app=db", lambda app: app.service["spec"].update(selector={"app": "db", "tier": "data"}), "Service"
    ),
}


def _policy(kind, spec):
    def add(app):
        app.policies.append({"apiVersion": "v1", "kind": kind, "metadata": {"name": "budget"}, "spec": spec})

    return add


def _above_limit_range(app):
    _policy("LimitRange", {"limits": [{"type": "Container", "max": {"cpu": "1"}}]})(app)
    app.main["resources"] = {"limits": {"cpu": "2"}}


# Admission refuses the pod, which hides every other mistake in it.
REFUSALS = {
    "quota-without-request": Mistake("requests.cpu", _policy("ResourceQuota", {"hard": {"requests.cpu": "1"}})),
    "quota-full": Mistake("no room", _policy("ResourceQuota", {"hard": {"pods": "1"}})),
    "limit-range": Mistake("LimitRange", _above_limit_range),
    "priority-class": Mistake("PriorityClass", lambda app: app.pod.update(priorityClassName="urgent")),
}


async def install(cluster, app):
    await cluster.apply(*app.documents())
    await cluster.pause(SETTLE_S)
