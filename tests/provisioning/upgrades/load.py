"""The applications and the load of an upgrade's trial. Call these from the hosts' network."""

from __future__ import annotations

import base64
import threading
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from steersman import ApiError, Client
from steersman.document import Document
from steersman.types import Pod
from steersman_lab.drill.applications import deployment, pod, service
from steersman_lab.topology import Host
from tests.e2e.raised import eventually
from tests.provisioning.plays import WEBSITE, Site
from tests.support.patience import PATIENCE_S

NAMESPACE, NODE_PORT = "default", 30080
HOST_PORT = 8088
PAUSE_S = 0.25
OBSERVE_S = 15.0  # of load after each step: longer than the agent's periodic clean-ups and repairs
# One query per attempt and no retry, so that a single lost packet counts. The volume gets a copy of the log.
CLIENT = """
while true; do
  nslookup -type=a -retry=1 -timeout=10 web.default.svc.cluster.local >/tmp/out 2>&1 && grep -q ^Name: /tmp/out \\
    && echo dns ok || echo dns FAILED $(date +%T) $(cat /tmp/out)
  timeout 10 wget -q -O /dev/null http://web/ 2>/tmp/out && echo http ok || echo http FAILED $(date +%T) $(cat /tmp/out)
  sleep 0.5
done | tee /data/$(hostname)
"""


def _object(api_version: str, kind: str, name: str, **fields: Any) -> Document:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def _ingress(host: str) -> Document:
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": "web", "port": {"number": 80}}}}
    return _object("networking.k8s.io/v1", "Ingress", host, spec={"rules": [{"host": host, "http": {"paths": [path]}}]})


class Applications:
    """A web server and its clients on each node, behind a node port, an Ingress and a NetworkPolicy."""

    def __init__(self, site: Site, client: Client, nodes: Sequence[Host]) -> None:
        self.site, self.client, self.nodes = site, client, nodes

    def create(self) -> None:
        web = service("web")
        web["spec"]["type"], web["spec"]["ports"][0]["nodePort"] = "NodePort", NODE_PORT
        servers = deployment("web", 0) | {"kind": "DaemonSet"}
        del servers["spec"]["replicas"]
        servers["spec"]["template"]["spec"]["containers"][0]["ports"][0]["hostPort"] = HOST_PORT
        idle = [
            deployment(f"idle-{node.name}", 1, "sleep 100000", nodeSelector={"kubernetes.io/hostname": node.name})
            for node in self.nodes
        ]
        policy = {"podSelector": {"matchLabels": {"app": "web"}}, "ingress": [{"ports": [{"port": 8080}]}]}
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}}
        objects = [
            web,
            servers,
            *idle,
            _ingress(WEBSITE),
            _object("networking.k8s.io/v1", "NetworkPolicy", "web", spec=policy),
            _object("v1", "Secret", "password", stringData={"password": "secret\n"}),
            *(_object("v1", "PersistentVolumeClaim", node.name, spec=claim) for node in self.nodes),
        ]
        self.client.apply(objects, check=True)
        self._await_pods("app", 2 * len(self.nodes))
        self._await_ingress(WEBSITE)
        self._start_clients("first")
        self._start_clients("second")

    def _await_pods(self, labels: str, count: int) -> None:
        def ready() -> bool:
            return [item.ready for item in self.client.list(Pod, NAMESPACE, labels=labels)] == [True] * count

        eventually(ready, f"{count} pods with {labels} are ready", every=1)

    def _add_ingress(self, host: str) -> None:
        """Create an Ingress, and wait until every node serves it."""
        self.client.create(_ingress(host))
        self._await_ingress(host)

    def _await_ingress(self, host: str) -> None:
        for node in self.nodes:
            curl = ("curl", "-fm5", "--noproxy", "*", "-H", f"Host: {host}", node.address)
            eventually(lambda curl=curl: self.site.run(*curl).returncode == 0, f"{node.name} serves {host}", every=1)

    def _start_clients(self, generation: str) -> None:
        for node in self.nodes:
            volumes = [
                {"name": "data", "persistentVolumeClaim": {"claimName": node.name}},
                {"name": "secret", "secret": {"secretName": "password"}},
                {"name": "settings", "configMap": {"name": "kube-root-ca.crt"}},
                {"name": "memory", "emptyDir": {"medium": "Memory"}},
            ]
            mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
            container = {
                "volumeMounts": [*mounts, {"name": "data", "mountPath": "/part", "subPath": "part"}],
                "resources": {"limits": {"memory": "64Mi"}},
            }
            name, labels = f"{generation}-{node.name}", {"client": generation}
            self.client.create(pod(name, CLIENT, node=node.name, labels=labels, volumes=volumes, container=container))
        self._await_pods(f"client={generation}", len(self.nodes))

    def replace_pods(self) -> None:
        """Delete all pods. They must leave no mount, and their replacements must get the host port."""
        uids = {item.uid for item in self.client.list(Pod, NAMESPACE)}

        def mounted(node: Host) -> set[str]:
            mounts = self.site.on(node, "cat /proc/self/mountinfo")
            return {uid for uid in uids if uid in mounts}

        assert all(map(mounted, self.nodes))
        self.site.steer("delete", "pods", "--all", "-n", NAMESPACE)
        self._await_pods("app", 2 * len(self.nodes))
        for node in self.nodes:
            eventually(lambda node=node: not mounted(node), f"{node.name} has no mount of a deleted pod", every=1)
            curl = ("curl", "-fm5", "--noproxy", "*", f"{node.address}:{HOST_PORT}")
            eventually(lambda curl=curl: self.site.run(*curl).returncode == 0, f"{node.name}'s host port", every=1)

    def _containers(self) -> dict[str, object]:
        return {
            item.name: [(status.container_id, status.restart_count) for status in item.status.container_statuses]
            for item in self.client.list(Pod, NAMESPACE)
        }

    def _requests_of_pods(self) -> list[str]:
        """Read each client's results from its volume, and compare them with its log."""
        results = []
        for item in self.client.list(Pod, NAMESPACE, labels="client"):
            script = (
                f"test -s /settings/ca.crt -a -s /data/first-{item.spec.node_name} && cat /secret/* /data/{item.name}"
            )
            password, *lines = self.client.run(item.name, ["sh", "-c", script], check=True).text.splitlines()
            assert password == "secret"
            eventually(
                lambda name=item.name, lines=lines: list(self.client.logs(name))[: len(lines)] == lines,
                f"the log of {item.name} is complete",
                every=1,
            )
            results += [f"{item.name}: {line}" for line in lines]
        return results

    def _write(self, generation: str, stop: threading.Event, failures: list[str], cancels_calls: bool) -> set[str]:
        """Create Secrets, which are encrypted at rest. Return the names that were acknowledged."""
        written: set[str] = set()
        cancelled: set[str] = set()  # each message names a member
        while not stop.wait(PAUSE_S):
            name = f"{generation}-{len(written) + len(cancelled) + len(failures)}"
            try:
                self.client.create(_object("v1", "Secret", name, stringData={"name": name}))
                written.add(name)
            except ApiError as error:
                if cancels_calls and "(CANCELLED)" in error.message and error.message not in cancelled:
                    print(f"    not acknowledged: {error}")
                    cancelled.add(error.message)
                else:
                    failures.append(f"{time.strftime('%X')} write: {error}")
        return written

    def _stored(self) -> set[str]:
        secrets = self.client.list("secrets", NAMESPACE, timeout=PATIENCE_S)
        return {base64.b64decode(secret["data"].get("name", "")).decode() for secret in secrets}

    @contextmanager
    def undisturbed(self, *, cancels_calls: bool = False) -> Iterator[None]:
        """Fail if a request fails, a write is lost or a container restarts.

        Afterwards, the cluster must start pods, serve a new Ingress, and delete the pods of the previous step.
        With `cancels_calls`, each member may cancel one write, as those of 0.5.0 and older do when they stop.
        """
        containers, stored, earlier = self._containers(), self._stored(), self._requests_of_pods()
        generation, stop, failures = f"at{time.time():.0f}", threading.Event(), list[str]()
        writer = ThreadPoolExecutor().submit(self._write, generation, stop, failures, cancels_calls)
        try:
            with (
                self.site.load(NODE_PORT, self.nodes, pause_s=PAUSE_S, path="/") as direct,
                self.site.load(80, self.nodes, pause_s=PAUSE_S, path="/") as proxied,
            ):
                yield
                stop.wait(OBSERVE_S)
                self._start_clients(generation)
                self._add_ingress(f"{generation}.example")
        finally:
            stop.set()
        written, requests, after = writer.result(), self._requests_of_pods(), self._containers()
        failures += [f"node port: {line}" for line in direct.refused] + [f"Ingress: {line}" for line in proxied.refused]
        failures += [line for line in requests if "FAILED" in line and line not in earlier]
        failures += [f"the Secret {name} is lost" for name in (stored | written) - self._stored()]
        for name, before in containers.items():
            if after.get(name) != before:
                events = self.client.list("events", NAMESPACE, fields=f"involvedObject.name={name}", timeout=PATIENCE_S)
                messages = [event.get("message") for event in events]
                failures.append(f"{name} was restarted: {before} became {after.get(name)}. Its events: {messages}")
        counts = (len(written), direct.answered.total(), proxied.answered.total(), len(requests) - len(earlier))
        print("    {} writes; requests: {} to node ports, {} to Ingresses, {} from pods".format(*counts))
        for item in self.client.list(Pod, NAMESPACE, labels=f"client,client notin (first,{generation})"):
            self.client.delete(Pod, item.name, NAMESPACE)
        self._await_pods("client", 2 * len(self.nodes))
        assert not failures, "\n".join(failures)
        assert all(counts)
