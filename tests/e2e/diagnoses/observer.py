"""Observes harm without `steer why`: from the status of workloads, and with real requests from a pod."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from steersman import Client
from steersman.answers import Answer
from steersman.clock import parse_time
from steersman.document import Document
from tests.e2e.diagnoses.cases import POOL, WORKLOADS, Application
from tests.e2e.diagnoses.shorthand import manifest
from tests.e2e.raised import eventually

ANSWER_TIMEOUT_S: Final = 60
# Prints those of its arguments whose page works. A name under .example goes to the node's Ingress proxy.
REQUESTS: Final = """for host; do (
    case $host in *.example) address=$NODE ;; *) address=$host ;; esac
    case $(timeout 10 wget -qO- --header "Host: $host" http://$address/) in *"not answer"*) ;; Welcome*) echo $host ;; esac
) & done; wait"""


class Harm(NamedTuple):
    """The object that a user sees failing, and asks about."""

    kind: str
    name: str
    namespace: str

    @property
    def host(self) -> str:
        return f"{self.namespace}.example" if self.kind == "Ingress" else f"{self.name}.{self.namespace}"


class Observer:
    """A user with a pod in a namespace of its own."""

    def __init__(self, client: Client, namespace: str) -> None:
        self._client, self._namespace = client, namespace
        env = [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}}]
        pod = manifest("pod/visitor", {"sh": "sleep 9999; exit", "env": env, "pod": {"nodeSelector": {"pool": POOL}}})
        client.create(pod, namespace=namespace)
        eventually(lambda: client.run("visitor", ["true"], namespace=namespace), "the visitor runs", every=1)

    def harm(self, applications: Sequence[Application], since: float) -> dict[Application, Harm]:
        """Return the first workload that is not rolled out, or else the entry point whose request fails.

        A CronJob must have completed a Job that was created after `since`.
        """
        working = {
            Harm(kind, workload["metadata"]["name"], workload["metadata"]["namespace"])
            for kind in ("Deployment", "StatefulSet", "DaemonSet")
            for workload in self._client.list(kind).items
            if _is_rolled_out(workload)
        } | {
            Harm("CronJob", job["metadata"]["name"].rpartition("-")[0], job["metadata"]["namespace"])
            for job in self._client.list("Job").items
            if job["status"].get("succeeded") and parse_time(job["metadata"]["creationTimestamp"]).timestamp() > since
        }
        harms, entries = {}, {}
        for application in applications:
            parts = [Harm(d["kind"], d["metadata"]["name"], application.namespace) for d in application.documents()]
            if failing := [part for part in parts if part.kind in WORKLOADS and part not in working]:
                harms[application] = failing[0]
            elif exposed := [part for part in parts if part.kind in ("Ingress", "Service")]:
                entries[application] = exposed[0]
        command = ["sh", "-c", REQUESTS, "sh", *(entry.host for entry in entries.values())]
        answering = self._client.run("visitor", command, namespace=self._namespace).text.split()
        return harms | {application: entry for application, entry in entries.items() if entry.host not in answering}

    def ask(self, harm: Harm) -> Answer:
        if harm.kind == "Ingress":
            return self._client.why_url(f"http://{harm.host}/", harm.namespace, timeout=ANSWER_TIMEOUT_S)
        client = f"{self._namespace}/visitor" if harm.kind == "Service" else ""
        return self._client.why(*harm, client=client, timeout=ANSWER_TIMEOUT_S)


def _is_rolled_out(workload: Document) -> bool:
    status = workload.get("status", {})
    if workload["kind"] == "DaemonSet":
        desired, counts = status.get("desiredNumberScheduled"), ("numberReady", "updatedNumberScheduled")
    else:
        desired, counts = workload["spec"]["replicas"], ("replicas", "readyReplicas", "updatedReplicas")
    is_current = status.get("observedGeneration") == workload["metadata"]["generation"]
    return is_current and all(status.get(count, 0) == desired for count in counts)
