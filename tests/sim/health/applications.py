"""Generates applications of each workload kind, each with at most one planted fault."""

from __future__ import annotations

from contextlib import asynccontextmanager
from dataclasses import dataclass

from steersman_control.api.simulations import Start
from steersman_control.ca.identity import MASTERS, Caller
from steersman_control.simulation.fresh import FreshSimulation
from steersman_control.simulation.loop import SimulatedLoop
from steersman_control.simulation.pods.checkinghost import CheckingHost
from steersman_control.simulation.pods.host import Behavior

APPLICATIONS = 6
KINDS = ("Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob", "Pod")
# A simulated container does what its image says.
BEHAVIORS = {
    "crashes": Behavior(run_s=2, exit_code=1),
    "out-of-memory": Behavior(run_s=2, exit_code=137, reason="OOMKilled"),
    "not-in-registry": Behavior(pull_error=True),
    "never-ready": Behavior(ready=False),
}
FAULTS = (*BEHAVIORS, "no-secret", "no-volume", "no-account", "too-large")
CHOICES = ("healthy", "stopped")


class ImageHost(CheckingHost):
    def behavior(self, pod, container, run):
        return BEHAVIORS.get(container.image) or Behavior(run_s=5 if pod.spec.restart_policy != "Always" else 1e9)


@dataclass(frozen=True)
class Application:
    name: str
    kind: str
    fault: str
    replicas: int
    has_service: bool

    @classmethod
    def generate(cls, name, rng):
        kind = rng.choice(KINDS)
        fault = rng.choice(rng.choice([FAULTS, FAULTS, CHOICES]))
        is_task = kind in ("Job", "CronJob")
        is_impossible = (kind, fault) in (("Pod", "no-account"), ("Pod", "stopped")) or (
            is_task and fault == "never-ready"
        )
        has_service = not is_task and rng.random() < 0.6
        return cls(name, kind, "healthy" if is_impossible else fault, rng.randint(1, 3), has_service)

    @property
    def is_broken(self):
        return self.fault in FAULTS

    def documents(self):
        labels = {"app": self.name}
        metadata = {"name": self.name, "namespace": "default", "labels": labels}
        template = {"metadata": {"labels": labels}, "spec": self._pod_spec()}
        is_stopped = self.fault == "stopped"
        selected = {"selector": {"matchLabels": labels}, "template": template}
        job = {"template": template, "backoffLimit": 1}
        api_version, spec = {
            "Deployment": ("apps/v1", {**selected, "replicas": 0 if is_stopped else self.replicas}),
            "StatefulSet": ("apps/v1", {**selected, "replicas": 0 if is_stopped else self.replicas}),
            "DaemonSet": ("apps/v1", selected),
            "Job": ("batch/v1", {**job, "suspend": is_stopped}),
            "CronJob": ("batch/v1", {"schedule": "*/2 * * * *", "jobTemplate": {"spec": job}, "suspend": is_stopped}),
            "Pod": ("v1", template["spec"]),
        }[self.kind]
        yield {"apiVersion": api_version, "kind": self.kind, "metadata": metadata, "spec": spec}
        if self.has_service:
            service = {"selector": labels, "ports": [{"port": 80}]}
            yield {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": service}

    def _pod_spec(self):
        container = {"name": "main", "image": self.fault, "readinessProbe": {"exec": {"command": ["check"]}}}
        spec = {"containers": [container], "restartPolicy": "Never" if self.kind in ("Job", "CronJob") else "Always"}
        match self.fault:
            case "no-secret":
                container["envFrom"] = [{"secretRef": {"name": f"{self.name}-login"}}]
            case "no-volume":
                spec["volumes"] = [{"name": "settings", "configMap": {"name": f"{self.name}-settings"}}]
                container["volumeMounts"] = [{"name": "settings", "mountPath": "/etc/settings"}]
            case "no-account":
                spec["serviceAccountName"] = f"{self.name}-account"
            case "too-large":
                container["resources"] = {"requests": {"cpu": "64"}}
            case "stopped" if self.kind == "DaemonSet":
                spec["nodeSelector"] = {"enabled": "true"}
        return spec


@asynccontextmanager
async def running_applications(rng, clock):
    """Yield a simulated cluster with two nodes, and the applications that were just created in it."""
    simulation = FreshSimulation(Start(Caller("admin", frozenset((MASTERS,))), clock.now(), 0, nodes=2), clock)
    cluster = simulation.cluster
    cluster.nodes.host = ImageHost(cluster.context)
    await simulation.begin(iter(()))
    try:
        applications = [Application.generate(f"app-{number}", rng) for number in range(APPLICATIONS)]
        for application in applications:
            await cluster.apply(*application.documents())
        yield cluster, applications
    finally:
        await cluster.stop()


def run(coroutine, clock):
    """Run a coroutine in simulated time."""
    loop = SimulatedLoop(clock)
    try:
        return loop.run_until_complete(coroutine)
    finally:
        loop.close()
