"""Faults of the cluster's components, and a count of the applications' requests meanwhile.

Each node has a visitor that asks a Service by its DNS name, some twenty times a second. The faults are:

- nothing happens: what fails then is the machine's doing
- the control plane is away; meanwhile an agent and a containerd are killed, and a container ends and
  is started again
- the agents are killed, every few seconds
- containerd is killed on every node
- an agent stands still until its node counts as lost, and goes on
- the disk of a node is full
- the clock of a member jumps, back and forward; that of a node (Debian's libfaketime)
- a ConfigMap that pods of a node mount changes so that one of them cannot follow

Checked: no request fails, and no container is started again but the one that ended.
"""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from steersman.types import Pod
from steersman_lab import faults
from steersman_lab.drill import requests
from tests.e2e.raised import Lab, deployment, eventually, pod, service, uptime, visitor

AGENT, RUNTIME = "node", "containerd"
MORTAL = "sleep 4713000"  # one process that never forks: a child has its parent's command line until it runs its own
ROUNDS = 6  # of killing each agent
PAUSE_S = 3.0
PATIENCE_S = 30  # of a visitor for one request: a busy machine is no failure, and the longest wait is shown
# The frontend exits at once on SIGTERM. An agent that resumes stops its replaced pods while it updates its Services, so
# they must serve a little longer, as under Kubernetes.
PRE_STOP_S = 5

Fault = Callable[["Outages"], None]


class Outages:
    """One run on a raised lab."""

    def __init__(self, lab: Lab, away_s: float, namespace: str = "default", pause_s: float = requests.PAUSE_S) -> None:
        self.lab = lab
        self.pause_s = pause_s  # of a visitor between its requests, each of which starts half a dozen processes
        self.namespace = namespace
        self.away_s = away_s

    def prepare(self) -> None:
        """What runs throughout: the Service, its visitors, and a container that will be killed."""
        lab = self.lab
        config = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "conf"}, "data": {"greeting": "hello"}}
        web = deployment("web", 2 * len(lab.nodes), terminationGracePeriodSeconds=2 * PRE_STOP_S)
        (frontend,) = web["spec"]["template"]["spec"]["containers"]
        frontend["lifecycle"] = {"preStop": {"sleep": {"seconds": PRE_STOP_S}}}
        self.apply(config, web, service("web"))
        lab.wait_count(self.namespace, "app=web", 2 * len(lab.nodes))
        for node in lab.nodes:
            script = visitor("http://web/", PATIENCE_S, pause_s=self.pause_s)
            self.apply(pod(f"visitor-{node}", script, node=node, labels={"app": "visitor"}))
        greeting = {"name": "GREETING", "valueFrom": {"configMapKeyRef": {"name": "conf", "key": "greeting"}}}
        mortal = f"echo $GREETING; exec {MORTAL}"
        self.apply(pod("mortal", mortal, node=lab.nodes[0], container={"env": [greeting]}))
        lab.wait_ready(self.namespace, "mortal", *(f"visitor-{node}" for node in lab.nodes))

    def assert_unnoticed(self, fault: Fault) -> None:
        """Cause a fault. No request may fail, and no container may restart."""
        lab = self.lab
        pods = [one for one in lab.pods(self.namespace) if one.name != "mortal" and not one.name.startswith("odd")]
        before, began = lab.incarnations(pods), uptime()
        fault(self)
        lab.settle()
        time.sleep(PAUSE_S)  # what the end of the fault may still bring
        # The pods of a node that was silent for long enough are replaced.
        left = {one.uid for one in lab.pods(self.namespace) if not one.deleting}
        after = lab.incarnations(one for one in pods if one.uid in left)
        found = self.requests(began)
        print(found)
        assert found["ok"] > 0, found
        assert found["failed"] == 0, found
        restarted = sorted(key for key in after if before[key] != after[key])
        assert not restarted, f"containers have restarted: {restarted}"

    def requests(self, since: float) -> dict[str, Any]:
        """How many requests the visitors made, and what became of those that failed."""
        sent, failed, longest, failures = 0, 0, 0.0, []
        for node in self.lab.nodes:
            found = requests.since(self.lab.log(self.namespace, f"visitor-{node}"), since)
            assert found, f"the visitor on {node} tells nothing"
            sent, failed, longest = sent + found.sent, failed + found.failed, max(longest, found.longest_s)
            failures += [f"{node} {answer.ended - since:.1f} s: {answer.words}" for answer in found.failures]
        return {
            "seconds": round(uptime() - since, 1),
            "ok": sent - failed,
            "failed": failed,
            "first": failures[:3],
            "longest": round(longest, 1),
        }

    def apply(self, *documents: dict[str, Any]) -> None:
        self.lab.apply(*documents, namespace=self.namespace)

    # --- the faults ---

    def nothing_happens(self) -> None:
        time.sleep(10 * PAUSE_S)

    def control_plane_away(self) -> None:
        lab, first = self.lab, self.lab.nodes[0]
        starts = lab.log(self.namespace, "mortal").count("hello")
        for member in lab.members:
            lab.command("kill", member)
        ends = time.monotonic() + self.away_s
        time.sleep(self.away_s / 4)
        for node in (lab.nodes[-1], first):
            lab.kill_process(node, AGENT)
        lab.kill_process(lab.nodes[1 % len(lab.nodes)], RUNTIME)
        (mortal,) = (pid for pid, line in lab.processes(first).items() if MORTAL in line)
        os.kill(mortal, 9)
        eventually(
            lambda: [pid for pid, line in lab.processes(first).items() if MORTAL in line and pid != mortal],
            "a container that ended is started again without a control plane",
        )
        time.sleep(max(0.0, ends - time.monotonic()))
        for member in lab.members:
            lab.command("start", member)
        lab.settle()
        assert lab.log(self.namespace, "mortal").count("hello") <= starts + 1

    def agents_killed(self) -> None:
        for _ in range(ROUNDS):
            for node in self.lab.nodes:
                self.lab.kill_process(node, AGENT)
            time.sleep(PAUSE_S)

    def containerd_killed(self) -> None:
        for node in self.lab.nodes:
            self.lab.kill_process(node, RUNTIME)
            time.sleep(PAUSE_S)

    def agent_hangs(self) -> None:
        """For longer than its lease: its pods are replaced, and it stops the old ones when it goes on."""
        agent = self.lab.pid(self.lab.nodes[0], AGENT)
        os.kill(agent, signal.SIGSTOP)
        try:
            time.sleep(10 * PAUSE_S)
        finally:
            os.kill(agent, signal.SIGCONT)

    def member_clock_jumps(self) -> None:
        self.clock_jumps(self.lab.members[0], "control")

    def node_clock_jumps(self) -> None:
        self.clock_jumps(self.lab.nodes[0], AGENT)

    def clock_jumps(self, host: str, service: str) -> None:
        """All hosts of a lab share the machine's clock. This service gets one of its own, and is started once at a wrong time."""
        with faults.own_clock(self.lab.topology, self.lab.topology.host(host), service) as set_clock:
            self.lab.settle()
            assert "libfaketime" in Path(f"/proc/{self.lab.pid(host, service)}/maps").read_text()
            for wrong in ("-2h", "+2h"):
                set_clock(wrong)
                time.sleep(3 * PAUSE_S)
                self.lab.kill_process(host, service)
                time.sleep(3 * PAUSE_S)
                set_clock("+0")
                self.lab.settle()

    def disk_full(self) -> None:
        topology, node = self.lab.topology, self.lab.nodes[-1]
        with faults.filled(topology.host_directory(topology.host(node)) / "state"):
            time.sleep(5 * PAUSE_S)
            self.lab.kill_process(node, AGENT)
            time.sleep(5 * PAUSE_S)

    def volume_cannot_follow(self) -> None:
        """A subPath names a key that comes later, and another volume shows a file where it needs a directory."""
        lab = self.lab
        mount = {"name": "conf", "mountPath": "/conf", "subPath": "later"}
        odd = pod(
            "odd",
            node=lab.nodes[0],
            volumes=[{"name": "conf", "configMap": {"name": "conf"}}],
            container={"volumeMounts": [mount]},
        )
        items = [{"key": "greeting", "path": "x"}, {"key": "greeting", "path": "x/y"}]
        odder = pod(
            "odder",
            node=lab.nodes[0],
            volumes=[{"name": "conf", "configMap": {"name": "conf", "items": items}}],
            container={"volumeMounts": [{"name": "conf", "mountPath": "/conf"}]},
        )
        self.apply(odd, odder)
        lab.wait_ready(self.namespace, "odd")
        for number in range(3):
            lab.client.patch("configmaps", "conf", {"data": {"later": str(number)}}, self.namespace)
            time.sleep(PAUSE_S / 3)
        events = eventually(lambda: self.events("odder", "FailedMount"), "what is wrong is reported")
        assert "'x' is a file" in events[0], events
        lab.client.delete(Pod, "odd", self.namespace, grace=0)
        lab.client.delete(Pod, "odder", self.namespace, grace=0)

    def events(self, about: str, reason: str) -> list[str]:
        return [
            event["message"]
            for event in self.lab.client.list("events", self.namespace).items
            if event["involvedObject"]["name"] == about and event["reason"] == reason
        ]


FAULTS: tuple[Fault, ...] = (
    Outages.nothing_happens,
    Outages.control_plane_away,
    Outages.agents_killed,
    Outages.containerd_killed,
    Outages.agent_hangs,
    Outages.disk_full,
    Outages.member_clock_jumps,
    Outages.node_clock_jumps,
    Outages.volume_cannot_follow,
)
